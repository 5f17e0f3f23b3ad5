"""A shop for ledger.test.mjs. A file TASK.FAULT in the folder $D injects a fault."""

import os
from pathlib import Path

import holdfast
from holdfast import Undo

app = holdfast.App()


def fault(order, name):
    return Path(os.environ["D"], f"{order}.{name}").exists()


@app.tool
def charge(op, order: str, cents: int, card: str):
    if fault(order, "lost"):
        raise ConnectionResetError
    return {"id": f"ch-{order}", "card": card}


@app.tool
def refund(op, order: str):
    if fault(order, "closed"):
        raise holdfast.Rejected("the account is closed")


@app.tool
def release(op, order: str):
    pass


@app.tool
def ship(op, order: str):
    if fault(order, "unshippable"):
        raise holdfast.Rejected("no such street")


async def pay(ctx, **options):
    request = {"order": ctx.task_id, "cents": 4200, "card": "4111-1111"}
    return await ctx.call("charge", charge, **request, **options)


@app.task
async def saga(ctx):
    await pay(ctx, undo=Undo(refund, ctx.task_id))
    if fault(ctx.task_id, "wait"):
        await ctx.signal("packed")
    await ctx.call("ship", ship, ctx.task_id)


@app.task
async def plain(ctx):
    await pay(ctx)
    await ctx.step("invoice", lambda: None)
    await ctx.call("ship", ship, ctx.task_id)


@app.task
async def payment(ctx):
    await pay(ctx, undo=Undo(refund, ctx.task_id))


@app.task
async def delegating(ctx):
    await ctx.child("payment", payment)
    await ctx.call("ship", ship, ctx.task_id)


@app.task
async def packing(ctx):
    await ctx.step("box", lambda: None, undo=Undo(release, ctx.task_id))
    await ctx.step("label", lambda: None, undo=Undo(release, ctx.task_id))
    await ctx.signal("packed")


@app.task
async def trip(ctx):
    await pay(ctx, undo=Undo(refund, ctx.task_id))
    await ctx.child("packing", packing)


@app.task
async def subscription(ctx):
    await ctx.signal("cancel", timeout="30d")


@app.task
async def job(ctx):
    await ctx.call("render", "jobs", {"order": ctx.task_id})
