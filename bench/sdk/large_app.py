"""The tasks of bench/run large-values."""

import asyncio
import base64
import os
import time

import holdfast

app = holdfast.App()
PHOTO = base64.b64encode(os.urandom((10 << 20) // 4 * 3)).decode()
entered: set[str] = set()


@app.tool()
async def mirror(op: holdfast.Operation, text: str) -> str:
    return text


async def together(ctx: holdfast.Context, runs: int, result: str) -> str:
    entered.add(ctx.task_id)
    deadline = time.monotonic() + 30  # a run that is repeated waits alone
    while len(entered) < runs and time.monotonic() < deadline:
        await asyncio.sleep(0.1)
    return result


@app.task()
async def step(ctx: holdfast.Context, input: dict[str, int]) -> int:
    return len(await ctx.step("make", together, ctx, input["runs"], PHOTO))


@app.task()
async def call(ctx: holdfast.Context, input: dict[str, int]) -> int:
    await ctx.step("wait", together, ctx, input["runs"], "")
    return len(await ctx.call("mirror", mirror, text=PHOTO))


@app.task()
async def upload(ctx: holdfast.Context, input: dict[str, str]) -> str:
    return input["text"]
