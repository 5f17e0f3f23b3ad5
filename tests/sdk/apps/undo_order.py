"""Sagas whose undo races with other work on the same stock."""

import asyncio
import os
import time
from pathlib import Path

import anyio

import holdfast
from holdfast import Undo

app = holdfast.App()
background = set()


def note(order, what):
    while Path(os.environ["D"], f"{order}.hold-{what}").exists():
        time.sleep(0.02)
    with Path(os.environ["D"], f"{order}.effects").open("a") as file:
        file.write(what + "\n")


@app.tool(timeout="2m")
def release(op, order):
    note(order, "release")


@app.tool(capability="idempotency_key", retention="1h", timeout="1s")
def insert(op, order):
    first = Path(os.environ["D"], f"{order}.entered")
    late = not first.exists()
    first.touch()
    note(order, "late" if late else "insert")


@app.task
async def reserve(ctx, input):
    order = input.get("order", ctx.task_id)
    await ctx.step("reserve", note, order, "reserve", undo=Undo(release, order))
    if not input.get("fine"):
        raise holdfast.Fail("no carrier")


@app.task
async def fallback(ctx):
    try:
        await ctx.child("first", reserve, {"order": ctx.task_id})
    except holdfast.ChildFailed:
        await ctx.child("second", reserve, {"order": ctx.task_id, "fine": True})


@app.task
async def slow(ctx):
    await ctx.call("insert", insert, ctx.task_id, undo=Undo(release, ctx.task_id))
    raise holdfast.Fail("no carrier")


async def offload(order):
    if order == "anyio":
        await anyio.to_thread.run_sync(note, order, "late")
    elif order == "process":
        script = "while [ -e process.hold-late ]; do sleep 0.05; done; echo late >>process.effects"
        await (await asyncio.create_subprocess_shell(script, cwd=os.environ["D"])).wait()
    else:
        background.add(asyncio.create_task(asyncio.Event().wait()))
        await asyncio.gather(two_requests(order), asyncio.to_thread(int, "no number"))


async def two_requests(order):
    await asyncio.sleep(0.2)
    await asyncio.to_thread(note, order, "late")


@app.task
async def offloaded(ctx):
    order = ctx.task_id
    timeout = "5m" if order == "gather" else "1s"
    await ctx.step("work", offload, order, timeout=timeout, retry=holdfast.Retry(attempts=1), undo=Undo(release, order))


@app.tool(capability="safe_to_repeat", max_attempts=1)
def unlock(op, order):
    if op.attempt < 3:
        raise ConnectionError("the service is down")
    if Path(os.environ["D"], f"{order}.refuse").exists():
        raise holdfast.Rejected("not allowed")
    note(order, "unlock")


@app.task
async def locked(ctx):
    order = ctx.task_id
    await ctx.step("reserve", note, order, "reserve", undo=Undo(release, order))
    await ctx.step("lock", note, order, "lock", undo=Undo(unlock, order))
    raise holdfast.Fail("no carrier")


async def request(order):
    note(order, "request")
    if order in ("error", "repeated"):
        raise ConnectionError("no response")
    if order == "refused":
        raise holdfast.Fail("sold out")
    await asyncio.Event().wait()


async def refuse_after_request(order):
    while "request" not in Path(os.environ["D"], f"{order}.effects").read_text():
        await asyncio.sleep(0.02)
    raise holdfast.Fail("no carrier")


@app.task(timeout="1h")
async def requested(ctx):
    order = ctx.task_id
    timeout = "100ms" if order == "timeout" else "1h"
    undo = Undo(release, order)
    await ctx.step("work" if order == "repeated" else "first", note, order, "first", undo=undo)
    steps = [ctx.step("work", request, order, timeout=timeout, retry=holdfast.Retry(attempts=1), undo=undo)]
    if order == "sibling":
        steps.append(ctx.step("ship", refuse_after_request, order))
    await asyncio.gather(*steps)
