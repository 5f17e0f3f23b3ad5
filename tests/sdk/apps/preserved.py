"""Passes a value without annotations through a step and a tool."""

import holdfast

app = holdfast.App()
echo = app.tool("echo")(lambda op, value: value)
relay = app.task("relay")(lambda ctx, value: ctx.call("call", echo, ctx.step("step", lambda: value)))


@app.task
async def signalled(ctx, input):
    return [input, await ctx.signal("value")]
