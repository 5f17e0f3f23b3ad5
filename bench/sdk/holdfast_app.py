import holdfast

app = holdfast.App()


async def work() -> str:
    return "x" * 100


@app.task
async def steps(ctx: holdfast.Context) -> None:
    for _ in range(3):
        await ctx.step("work", work)


@app.task
async def chain(ctx: holdfast.Context, plan: dict[str, list[object]]) -> None:
    for n in range(len(plan["steps"])):
        await ctx.step("copy", dict, await ctx.call(f"s{n}", "text"))
