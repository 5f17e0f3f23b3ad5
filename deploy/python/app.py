import holdfast

app = holdfast.App()


@app.tool()
def send_greeting(op: holdfast.Operation, name: str) -> str:
    return f"Hello {name}"


@app.task
async def greet(ctx: holdfast.Context, person: dict[str, str]) -> str:
    return await ctx.call("send", send_greeting, person["name"])
