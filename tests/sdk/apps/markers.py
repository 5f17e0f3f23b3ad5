"""Sends a marker through every path by which an application's data is stored; see test_encryption.py."""

import contextlib

import pydantic

import holdfast

app = holdfast.App()


@app.tool()
def echo(op, text: str) -> str:
    return "MARK-tool-result"


@app.tool()
def rejects(op) -> None:
    raise holdfast.Rejected("MARK-tool-rejection")


@app.tool()
def declines(op) -> None:
    raise holdfast.NotSent("MARK-tool-not-sent")


@app.tool()
def raises(op) -> str:
    raise ValueError("MARK-tool-exception")


def broken_step():
    raise ValueError("MARK-step-exception")


@app.task(max_attempts=3)
async def child(ctx, request: dict):
    if request.get("fail"):
        raise ValueError("MARK-child-exception")
    return "MARK-child-output"


@app.task
async def finishes(ctx, request: dict):
    await ctx.step("step", lambda: "MARK-step-result")
    await ctx.call("echo", echo, "MARK-tool-argument")
    await ctx.child("good", child, {"text": "MARK-child-input"})
    ctx.emit("progress", {"text": "MARK-event"})
    with contextlib.suppress(holdfast.StepFailed):
        await ctx.step("broken", broken_step, retry=holdfast.Retry(attempts=1))
    with contextlib.suppress(holdfast.CallFailed):
        await ctx.call("rejects", rejects)
    with contextlib.suppress(holdfast.ChildFailed):
        await ctx.child("bad", child, {"fail": True})
    ctx.publish("markers", "MARK-message-key", b"MARK-message", {"h": "MARK-message-header"})
    await ctx.signal("go")
    return "MARK-output"


@app.task
async def repaired(ctx):
    await ctx.call("lost", raises)
    await ctx.signal("go")


class Typed(pydantic.BaseModel):
    count: int


@app.task
async def typed(ctx, request: Typed):
    return request.count


@app.task
async def stuck(ctx, request: dict):
    await ctx.all(ctx.call("raises", raises), ctx.call("declines", declines))


@app.task
async def largest(ctx):
    return len(await ctx.step("big", lambda: "x" * 799_000))


mirror = app.tool("mirror", timeout="60s", max_response_bytes=800_000)(lambda op, text: text)


@app.task
async def largest_request(ctx):
    text = "x" * 799_000
    ctx.emit("large", {"text": text})
    assert await ctx.call("big", mirror, text) == text == await ctx.signal("large")
