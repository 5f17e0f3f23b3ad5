"""Tasks for `bench/run capacity`. Each adds one kind of work to an empty run."""

import asyncio

import holdfast

app = holdfast.App(slots=1000)  # `hold` fills the pod with leases


@app.tool()
async def echo(op: holdfast.Operation, n: int) -> int:
    return n


async def one() -> int:
    return 1


@app.task
async def empty(ctx: holdfast.Context, _: object) -> None:
    pass


@app.task
async def steps(ctx: holdfast.Context, _: object) -> None:
    for n in range(5):
        await ctx.step(f"step-{n}", one)


@app.task
async def calls(ctx: holdfast.Context, _: object) -> None:
    for n in range(2):
        await ctx.call(f"call-{n}", echo, n)


@app.tool(capability="idempotency_key", retention="23h")
async def reverse(op: holdfast.Operation, text: str) -> str:
    return text[::-1]


@app.task
async def example(ctx: holdfast.Context, given: dict[str, str]) -> None:
    for n in range(5):
        await ctx.step(f"step-{n}", one)
    await ctx.sleep("3s")
    for n in range(2):
        await ctx.call(f"call-{n}", reverse, given["text"])


@app.task
async def hold(ctx: holdfast.Context, _: object) -> None:
    await ctx.step("wait", asyncio.sleep, 3600)
