"""Tasks for test_waits.py; waits.mjs is the same in JavaScript."""

import asyncio
import os
import threading
from pathlib import Path

import holdfast

app = holdfast.App()


@app.task
async def late(ctx):
    """The future completes after the run has parked."""
    loop = asyncio.get_running_loop()
    future = loop.create_future()
    threading.Timer(13, loop.call_soon_threadsafe, (future.set_result, None)).start()
    return (await ctx.race(never=ctx.signal("never"), outside=future))[0]


async def hang():
    with Path(os.environ["D"], "starts").open("a") as starts:
        starts.write("x")
    await asyncio.sleep(600)


@app.task
async def hangs(ctx):
    await ctx.step("hang", hang, retry=holdfast.Retry(attempts=1))
