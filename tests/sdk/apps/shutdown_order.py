"""Work that is in progress when its pod shuts down."""

import fcntl
import os
import time
from pathlib import Path

import holdfast
from holdfast import Undo

app = holdfast.App()


def work(order, what):
    """The first execution never returns, and holds a lock until its process ends."""
    with Path(os.environ["D"], f"{order}.effects").open("a") as file:
        first = file.tell() == 0
        try:
            fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            what += "-overlaps"
        print(what, file=file, flush=True)
        while first:
            time.sleep(1)


@app.tool(timeout="2m")
def release(op, order):
    work(order, "release")


@app.tool(capability="idempotency_key", retention="1h", timeout="2m")
def reserve(op, order):
    work(order, "reserve")


@app.tool(capability="idempotency_key", retention="1h", timeout="1s")
def reserve_quickly(op, order):
    work(order, "reserve")


@app.tool(timeout="2m")
def pay(op):
    return "paid"


@app.task
async def saga(ctx):
    order = ctx.task_id
    undo = Undo(release, order)
    if order == "step":
        await ctx.step("reserve", work, order, "reserve", undo=undo)
    else:
        await ctx.call("reserve", reserve if order == "call" else reserve_quickly, order, undo=undo)
    raise holdfast.Fail("no carrier")


@app.task
async def payment(ctx):
    return await ctx.call("pay", pay)
