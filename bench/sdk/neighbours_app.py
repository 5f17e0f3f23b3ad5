"""The probe and the fan-outs of bench/neighbours.py. OTHER_HANDLERS is the number of idle handlers beside them."""

import asyncio
import os
from typing import Any

import holdfast

app = holdfast.App()
Given = dict[str, Any]
KINDS: list[Given] = [{}, {"max_concurrency": 5}, {"key_by": "/k", "ordered": True}]
WINDOW = 50


async def respond(_op: holdfast.Operation, given: Given) -> int:
    await asyncio.sleep(given.get("seconds", 0))
    return 1


async def work(ctx: holdfast.Context, given: Given) -> int:
    if "seconds" in given:
        await ctx.step("work", asyncio.sleep, given["seconds"])
    return 1


echo, _ = (app.tool(name, capability="idempotency_key", retention="23h")(respond) for name in ("echo", "other_tool"))
plain = app.task("plain")(work)
limited = app.task("limited", max_concurrency=10)(work)
app.task("ordered", key_by="/k", ordered=True)(work)
app.task("other_paused")(work)
for number in range(int(os.environ.get("OTHER_HANDLERS", "0"))):
    app.task(f"other_{number}", **KINDS[number % len(KINDS)])(work)


@app.task
async def probe(ctx: holdfast.Context, _: Given) -> int:
    await ctx.step("step", asyncio.sleep, 0)
    await ctx.call("call", echo, {})
    await ctx.signal("go")
    return await ctx.child("child", plain, {})


@app.task
async def booking(ctx: holdfast.Context, _: Given) -> int:
    return await ctx.call("book", echo, {}, undo=holdfast.Undo(echo, {"undo": True}))


@app.task(rollback_on="failure")
async def tour(ctx: holdfast.Context, given: Given) -> int:
    await ctx.all(*(ctx.child(f"item:{n}", booking, {}) for n in range(given["count"])))
    raise holdfast.Fail("called off")


@app.task
async def album(ctx: holdfast.Context, given: Given) -> int:
    def start(n: int) -> holdfast.Handle[int]:
        if given["how"] == "calls":
            return ctx.call(f"item:{n}", echo, {})
        if given["how"] == "slow":
            return ctx.child(f"item:{n}", limited, {"seconds": 0.1 + n * 0.618 % 1 / 5})
        if given["how"] == "cancel":
            return ctx.child(f"item:{n}", limited, {"seconds": 200})
        return ctx.child(f"item:{n}", plain, {})

    handles: list[holdfast.Handle[int]] = []
    for n in range(given["count"]):
        if given["how"] == "window" and n >= WINDOW:
            await handles[n - WINDOW]
        handles.append(start(n))
    return sum([await handle for handle in handles] if given["how"] in ("each", "window") else await ctx.all(*handles))
