"""Passes a large value through every kind of action. As a script, it checks the test runner and the client."""

import asyncio
import os
import sys
from pathlib import Path

import holdfast
from holdfast.testing import Runner

app = holdfast.App()


@app.tool(timeout="2m")
def mirror(op, text):
    return {"text": text}


@app.tool(timeout="2m")
def inflate(op, size):
    if "D" in os.environ:
        with Path(os.environ["D"], op.task_id).open("a") as effects:
            effects.write("x")
    return "x" * size


@app.task()
def echo(ctx, input):
    return input


@app.task()
def tour(ctx, input):
    if input.get("last"):
        return {"text": input["text"]}
    text = ctx.step("copy", lambda: input["text"])
    value = ctx.child("echo", echo, ctx.call("mirror", mirror, text=text))
    assert ctx.signal("photo") == value["text"]
    return ctx.continue_as_new(value | {"last": True})


@app.task()
def fetch(ctx, input):
    return len(ctx.call("inflate", inflate, size=input["size"]))


@app.task()
def collect(ctx, input):
    return [len(ctx.signal("item")) for _ in range(input["count"])]


@app.task()
def linger(ctx, input):
    text = ctx.step("make", lambda: "STEP" + "x" * 1_000_000)
    for n in range(6):
        if n < 3:
            ctx.signal("go")
        ctx.call(f"call{n}", mirror, text="small")
        ctx.sleep("10ms")
    return [len(input["text"]), len(text), len(ctx.signal("photo"))]


@app.task()
def hoard(ctx):
    for _ in range(7):
        ctx.step("make", lambda: "x" * 16_000_000)
    ctx.sleep("10ms")


@app.task()
async def gather(ctx):
    await asyncio.gather(*[ctx.call(f"call{n}", inflate, size=16_000_000) for n in range(7)])
    await ctx.sleep("10ms")


@app.tool(capability="query")
def order(op, size):
    raise ConnectionError


@order.lookup
def find_order(op, size):
    return "x" * size


@app.task()
def find(ctx, input):
    return len(ctx.call("order", order, size=input["size"]))


if __name__ == "__main__":
    text = '"é' * (int(sys.argv[1]) // 4)
    run = Runner(app).start(tour, {"text": text})
    run.signal("photo", text)
    assert run.result() == {"text": text}
    with holdfast.Client() as client:
        submission = client.submit(tour, {"text": text})
        client.signal(submission.task_id, "photo", text)
        assert submission.result() == {"text": text}
