"""A service. Its step and its unkeyed call note their start, and end once TASK.go exists."""

import asyncio
import logging
import os
import sys
import time
from pathlib import Path

import holdfast

app = holdfast.App()
PREFIX = os.environ["PREFIX"]


def hold(task_id):
    path = Path(os.environ["D"], task_id)
    with open(f"{path}.notes", "a", buffering=1) as notes:
        notes.write("began\n")
        while not os.path.exists(f"{path}.go"):
            time.sleep(0.05)
        notes.write("returned\n")
    return os.getpid()


@app.tool(f"{PREFIX}_send", timeout="2m")
def send(op):
    return hold(op.task_id)


@app.task(f"{PREFIX}_step")
async def step(ctx):
    await ctx.step("first", lambda: 1)
    return await ctx.step("hold", hold, ctx.task_id)


@app.task(f"{PREFIX}_call")
async def call(ctx, request: dict):
    return await ctx.call("send", request.get("tool", f"{PREFIX}_send"), {})


# Only this language has the rest.


@app.task(f"{PREFIX}_nap")
async def nap(ctx, request: dict):
    if request.get("seconds"):
        await ctx.step("nap", asyncio.sleep, request["seconds"])
    return os.getpid()


@app.task(f"{PREFIX}_versioned")
async def versioned(ctx):
    await ctx.step(os.environ.get("EXTRA", "original"), lambda: 1)
    await ctx.signal("go")
    return os.getpid()


if "EXTRA" in os.environ:
    app.task(os.environ["EXTRA"])(lambda ctx: os.getpid())

if __name__ == "__main__":  # in the background, so stuck code does not end the process
    logging.basicConfig(level=logging.INFO)
    with app.connect():
        sys.stdin.readline()
