"""Tasks whose waits end at the same time, `until`, in Unix seconds."""

import asyncio
from datetime import UTC, datetime

import holdfast

app = holdfast.App()


def deadline(input):
    return datetime.fromtimestamp(input["until"], UTC)


async def outcome(wait):
    try:
        await wait
    except holdfast.SignalTimeout:
        return "timeout"
    return "signal"


@app.task
async def keyed(ctx, input):
    return await outcome(ctx.event("paid", input["key"], timeout=deadline(input) - ctx.now()))


@app.task
async def plain(ctx, input):
    return await outcome(ctx.signal("go", timeout=deadline(input) - ctx.now()))


@app.task
async def race(ctx, input):
    return (await ctx.race(signal=ctx.signal("go"), timeout=ctx.sleep(deadline(input))))[0]


@app.task
async def busy(ctx, input):
    work = ctx.step("work", asyncio.sleep, 600)
    return (await ctx.race(work=work, signal=ctx.signal("go"), timeout=ctx.sleep(deadline(input))))[0]


@app.task
async def window(ctx, input):
    close, count = ctx.sleep(deadline(input)), 0
    while (await ctx.race(close=close, item=ctx.signal("go")))[0] == "item":
        count += await ctx.step("count", int, 1)
    return count


@app.task
async def nap(ctx, input):
    await ctx.sleep(deadline(input))
    return "timeout"
