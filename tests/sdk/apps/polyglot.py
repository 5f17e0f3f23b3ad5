"""The Python side of test_across_languages.py."""

import holdfast

app = holdfast.App()


@app.task
async def python_echo(ctx, input):
    if "fail" in input:
        raise holdfast.Fail("refused", reason="no")
    return input


@app.task
async def python_parent(ctx, input):
    return await ctx.child("echo", f"{input['language']}_echo", input)
