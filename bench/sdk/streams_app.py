"""A step that writes the time as a chunk, at a fixed rate."""

import asyncio
import random
import time

import holdfast

app = holdfast.App(slots=1000)  # all streams are written at once


async def write(rate: int, seconds: int) -> None:
    start = time.monotonic() + random.random() / rate
    for n in range(rate * seconds):
        await asyncio.sleep(start + n / rate - time.monotonic())
        holdfast.write_chunk({"text": " token", "ns": time.monotonic_ns()})


@app.task(max_in_flight=1000)
async def tokens(ctx: holdfast.Context, load: dict[str, int]) -> None:
    await ctx.signal("go")
    await ctx.step("write", write, load["rate"], load["seconds"])
