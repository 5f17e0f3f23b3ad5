"""The tasks of `bench/run zones`. The limits are high enough that the servers determine the rate."""

import asyncio

import holdfast

app = holdfast.App(slots=1000)


@app.tool(max_in_flight=1000)
async def effect(op: holdfast.Operation) -> None:
    await asyncio.sleep(0.2)


@app.task
async def slow1(ctx: holdfast.Context) -> None:
    await ctx.call("c", effect)


@app.task
async def slow3(ctx: holdfast.Context) -> None:
    for n in range(3):
        await ctx.call(f"c{n}", effect)
