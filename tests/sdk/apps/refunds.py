"""An order that always fails. The old build refunds it in `except`, and the new one declares a rollback and a hook."""

import os
from pathlib import Path

import holdfast

BUILD = os.environ["BUILD"]
app = holdfast.App()


def note(task, what):
    with Path(os.environ["D"], f"{task}.effects").open("a") as file:
        file.write(what + "\n")


@app.tool
def repay(op, result):
    note(op.task_id, "repay")


@app.tool(compensate=repay)
def pay(op):
    note(op.task_id, "pay")


@app.tool
def refund(op):
    note(op.task_id, "refund")


@app.tool
def ship(op):
    raise holdfast.Rejected("out of stock")


@app.task
async def alert(ctx, failure):
    pass


@app.task(**({"rollback_on": "failure", "on_failure": alert} if BUILD == "new" else {}))
async def order(ctx):
    await ctx.call("pay", pay)
    try:
        await ctx.call("ship", ship)
    except holdfast.CallFailed:
        if BUILD == "old":
            await ctx.call("refund", refund)
        raise


@app.task
async def saga(ctx):
    """The new build has an undo instead."""
    await ctx.call("pay", pay, **({"undo": holdfast.Undo(repay, None)} if BUILD == "new" else {}))
    try:
        await ctx.call("ship", ship)
    except holdfast.CallFailed:
        if BUILD == "old":
            await ctx.step("give-back", note, ctx.task_id, "refund")
        raise
