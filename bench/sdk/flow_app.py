"""The tasks of bench/flow_control.py."""

import holdfast

app = holdfast.App()


@app.tool()
async def insert(op: holdfast.Operation, rows: list[dict[str, str]]) -> None:
    pass


@app.task(key_by="/key", ordered=True)
async def ordered(ctx: holdfast.Context) -> None:
    pass


@app.task(key_by="/key", debounce_ms=86_400_000)
async def waiting(ctx: holdfast.Context) -> None:
    pass


@app.task
async def call_each(ctx: holdfast.Context, event: dict[str, str]) -> None:
    await ctx.call("insert", insert, [event])


@app.batch(batch_size=100)
async def call_batch(ctx: holdfast.Context, events: list[dict[str, str]]) -> None:
    await ctx.call("insert", insert, events)


@app.task
async def noop_each(ctx: holdfast.Context, event: dict[str, str]) -> None:
    pass


@app.batch(batch_size=100)
async def noop_batch(ctx: holdfast.Context, events: list[dict[str, str]]) -> None:
    pass
