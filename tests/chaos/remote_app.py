"""The remote workers of the random-fault workload. Usage: REMOTE=URL python -m holdfast remote_app.py"""

import asyncio
import json
import os
import random
import time
import urllib.request

import holdfast

app = holdfast.App(service="remote", slots=20)


@app.tool(timeout="2s")
def unkeyed(op, drawn):
    """The remote counts by the key, but executes every request."""
    request = urllib.request.Request(os.environ["REMOTE"], json.dumps(drawn).encode(), {"Idempotency-Key": op.key})
    urllib.request.urlopen(request, timeout=1).close()
    time.sleep(0.5)


async def draw():
    await asyncio.sleep(0.5)
    return random.randrange(10**9)


@app.task
async def remote(ctx):
    """Like the task "sdk", but one of its tools belongs to another service."""
    drawn = [await ctx.step("draw", draw), await ctx.step("draw", draw)]
    await ctx.all(ctx.call("own", unkeyed, drawn), ctx.call("other", "function", drawn=drawn), ctx.step("draw", draw))
    return {"drawn": drawn}
