"""Sagas. The input is the order's ID, and files named after it inject faults. sagas.mjs is the same application."""

import dataclasses
import json
import os
import time
from datetime import timedelta
from pathlib import Path

import holdfast
from holdfast import Undo

app = holdfast.App()


def task_file(id, name):
    return Path(os.environ["D"], f"{id}.{name}")


def fault(id, name):
    return task_file(id, name).exists()


def note(id, what):
    with Path(os.environ["D"], f"{id}.effects").open("a") as file:
        file.write(what + "\n")


def has_noted(id, what):
    return what in Path(os.environ["D"], f"{id}.effects").read_text().split()


def tool(name, **options):
    def send(op, id: str):
        if fault(id, f"refuse-{name}") or (fault(id, f"refuse-second-{name}") and has_noted(id, name)):
            raise holdfast.Rejected("refused")
        note(id, name)

    return app.tool(name, **options)(send)


release, ship, apologize, send_receipt = map(tool, ["release", "ship", "apologize", "send_receipt"])


@app.tool
def charge(op, id: str):
    if fault(id, "refuse-charge") or (fault(id, "refuse-second-charge") and has_noted(id, "charge")):
        raise holdfast.Rejected("refused")
    note(id, "charge")
    return {"id": f"payment-{id}"}


def refund_payment(payment_id):
    id = payment_id.removeprefix("payment-")
    if fault(id, "refuse-refund"):
        raise holdfast.Rejected("refused")
    note(id, "refund")


@app.tool
def refund(op: holdfast.Operation) -> None:
    refund_payment(op.undone.result["id"])


def reserve(id):
    note(id, "reserve")
    if fault(id, "crash"):
        os._exit(1)
    if fault(id, "hold"):
        while fault(id, "hold"):
            time.sleep(0.02)
        note(id, "reserved")


@app.task
async def order(ctx: holdfast.Context) -> None:
    id = ctx.task_id
    await ctx.step("reserve", reserve, id, undo=Undo(release, id))
    await ctx.call("charge", charge, id, undo=Undo(refund))
    await ctx.call("ship", ship, id)


@app.task
async def polite(ctx: holdfast.Context) -> None:
    try:
        await order.function(ctx)
    except holdfast.CallFailed:
        await ctx.rollback()
        await ctx.call("apologize", apologize, ctx.task_id)


@app.task
async def with_receipt(ctx: holdfast.Context):
    await order.function(ctx)
    try:
        await ctx.call("receipt", send_receipt, ctx.task_id)
    except holdfast.CallFailed:
        return "shipped without a receipt"


@app.task
def parallel(ctx: holdfast.SyncContext) -> None:
    """Fails or requests the rollback while a step is unfinished."""
    ctx.start.step("reserve", reserve, ctx.task_id, undo=Undo(release, ctx.task_id))
    if fault(ctx.task_id, "refuse-ship"):
        ctx.call("ship", ship, ctx.task_id)
    ctx.rollback()


@app.task
async def manual(ctx: holdfast.Context) -> None:
    await ctx.step("reserve", reserve, ctx.task_id)
    try:
        await ctx.call("ship", ship, ctx.task_id)
    except holdfast.CallFailed:
        await ctx.step("release", note_and_hold, ctx.task_id)
        raise


def note_and_hold(id):
    note(id, "release")
    while fault(id, "hold-release"):
        time.sleep(0.02)


@app.task
async def cleanup(ctx: holdfast.Context) -> None:
    """Its first attempt fails for a reason that is not recorded."""
    id = ctx.task_id
    try:
        if not fault(id, "effects"):
            raise RuntimeError("transient")
        await ctx.call("ship", ship, id)
    except RuntimeError:
        await ctx.call("refund", apologize, id)
        raise


@app.tool
def repay(op, result):
    note(op.task_id, f"repay {result}")


@app.tool(compensate=repay)
def pay(op):
    note(op.task_id, "pay")
    return "p1"


@app.task(rollback_on="failure")
async def twice(ctx: holdfast.Context) -> None:
    await ctx.call("repay", repay, await ctx.call("pay", pay))
    raise holdfast.Fail("out of stock")


@app.task
async def signed(ctx):
    await ctx.call("charge", charge, ctx.task_id, undo=Undo(refund))
    await ctx.signal("go")
    await ctx.call("ship", ship, ctx.task_id)


@app.task
async def voided(ctx):
    await ctx.call("charge", charge, ctx.task_id, undo=Undo("void", payment={"$ref": "/result/id"}))
    await ctx.call("ship", ship, ctx.task_id)


@app.task
async def misspelt(ctx):
    await ctx.call("charge", charge, ctx.task_id, undo=Undo("void", payment={"$ref": "/result/number"}))
    await ctx.call("ship", ship, ctx.task_id)


@app.task
async def without_call(ctx):
    await ctx.step("reserve", reserve, ctx.task_id, undo=Undo("void", payment={"$ref": "/result"}))
    await ctx.call("ship", ship, ctx.task_id)


@app.tool(capability="query")
def describe(op):
    task_file(op.task_id, "invoke").write_text(json.dumps(dataclasses.asdict(op.undone)))
    raise ConnectionError


@describe.lookup
def find_description(op):
    task_file(op.task_id, "lookup").write_text(json.dumps(dataclasses.asdict(op.undone)))
    return {}


@app.task
async def described(ctx):
    await ctx.call("charge", charge, ctx.task_id, undo=Undo(describe))
    await ctx.step("pack", int)


@app.tool
def unlock(op, request, result):
    note(op.task_id, "unlock")


@app.tool(compensate=unlock)
def lock(op):
    note(op.task_id, "lock")
    if fault(op.task_id, "lose-lock"):
        raise ConnectionError


@app.task(rollback_on="failure")
async def locked(ctx):
    await ctx.call("lock", lock)
    await ctx.call("ship", ship, ctx.task_id)


VALUES = {
    "null": None,
    "false": False,
    "empty": "",
    "list": [None],
    "integer": 2**70 + 1,
    "floats": [1.0, 1e300, 5e-324],
    "text": "a\0\ud83d",
    "reference": {"$ref": "/key"},
    "long": "x" * 200_000,
    "longer": "x" * 2_000_000,
}


@app.tool
def compare(op, request, result):
    note(op.task_id, str(repr(result) == repr(VALUES[request["name"]])))


@app.tool(compensate=compare)
def produce(op, name):
    return VALUES[name]


@app.task(rollback_on="failure")
async def produced(ctx):
    await ctx.call("produce", produce, ctx.task_id.removeprefix("dropped-"))
    raise holdfast.Fail("out of stock")


@app.task
async def kept(ctx):
    await ctx.call("lock", lock)


@app.task
async def drifting(ctx):
    """Its ID changes on replay, as a random one would."""
    id = ctx.task_id + "-b" * fault(ctx.task_id, "effects")
    await ctx.step("reserve", reserve, id, undo=Undo(release, id))
    await ctx.call("ship", ship, id)


@app.task
async def shipped(ctx):
    await order.function(ctx)
    await ctx.signal("delivered")


provision, destroy = tool("provision"), tool("destroy")
MONTH = timedelta(milliseconds=1)


@app.task
async def rental(ctx: holdfast.Context) -> None:
    id = ctx.task_id
    await ctx.call("provision", provision, id, undo=Undo(destroy, id))
    await ctx.child("billing", billing, {"id": id, "month": 1})
    await ctx.call("destroy", destroy, id)


@app.task
async def billing(ctx: holdfast.Context, plan: dict) -> None:
    await ctx.call("charge", charge, plan["id"])
    await ctx.sleep(MONTH)
    if plan["month"] < 12:
        ctx.continue_as_new(plan | {"month": plan["month"] + 1})
