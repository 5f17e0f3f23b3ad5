"""Tasks for the tests of the clients."""

import holdfast

app = holdfast.App()


@app.task
async def echo(ctx, input):
    return input


@app.task
async def hold(ctx, input):
    ctx.emit("holding")
    return [input, await ctx.signal("go")]


@app.task
async def large(ctx):
    return "x" * 700_000
