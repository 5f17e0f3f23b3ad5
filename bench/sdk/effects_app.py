"""The tasks of `bench/run effects`. A name such as calls3 gives the kind and number of actions."""

import holdfast

app = holdfast.App()


@app.tool()
async def effect(op: holdfast.Operation) -> None:
    pass


async def work() -> None:
    pass


def register(kind: str, count: int) -> None:
    async def task(ctx: holdfast.Context) -> None:
        for n in range(count):
            await (ctx.call(f"c{n}", effect) if kind == "calls" else ctx.step("work", work))

    task.__name__ = f"{kind}{count}"
    app.task(task)


for length in (0, 1, 3, 51, 510):
    register("calls", length)
    register("steps", length)


@app.task
async def posts3(ctx: holdfast.Context) -> None:
    for n in range(3):
        await ctx.call(f"c{n}", "post", {})
