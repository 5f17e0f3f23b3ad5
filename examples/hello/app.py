import random

import holdfast

app = holdfast.App()


@app.task
async def greet(ctx: holdfast.Context, person: dict[str, str]) -> str:
    number = await ctx.step("draw", random.randint, 1, 100)
    await ctx.sleep("2s")
    return f"Hello {person['name']}, your number is {number}"
