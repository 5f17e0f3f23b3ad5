"""Functions with short timeouts that must wait for the only thread."""

import os
import time
from pathlib import Path

import holdfast

app = holdfast.App(max_threads=1)
folder = Path(os.environ["D"])
once = holdfast.Retry(attempts=1)


@app.task
def hog(ctx):
    (folder / "hogging").touch()
    while (folder / "hogging").exists():
        time.sleep(0.05)


@app.tool(timeout="4s")
def alone(op):
    return not (folder / "hogging").exists()


@app.task(timeout="4s", max_attempts=1)
def body(ctx, input):
    if input["wait"]:
        ctx.signal("go")
    return alone.function(None) and ctx.step("step", alone.function, None)


@app.task
async def parts(ctx):
    return all(await ctx.all(ctx.step("step", alone.function, None, timeout="4s", retry=once), ctx.call("call", alone)))


@app.task
async def clock(ctx):
    await ctx.sleep("6s")
