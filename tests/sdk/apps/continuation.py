"""Tasks that continue as new, for test_continuation.py."""

import holdfast

app = holdfast.App()


@app.task
def talk(ctx, input):
    """Answers one request in each link, until it gets no payload."""
    turn = input.get("turn", 0)
    if (request := ctx.request("ask")).payload is None:
        return turn
    ctx.step("say", holdfast.write_chunk, request.payload)
    ctx.set_state({"turn": turn + 1})
    request.reply(turn + 1)
    ctx.continue_as_new({"turn": turn + 1})


@app.task
async def count(ctx, input):
    if input["left"] == 0:
        return input
    ctx.continue_as_new(input | {"left": input["left"] - 1})


@app.task
async def parent(ctx):
    return await ctx.child("count", count, {"left": 2, "secret": "s-e-c-r-e-t"})


@app.task
async def hoard(ctx):
    for _ in range(36):
        await ctx.step("large", lambda: "x" * 750_000)
    await ctx.signal("go")
