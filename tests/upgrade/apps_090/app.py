"""An application written for SDK 0.9.0. Do not adapt it to newer releases."""

import os
from decimal import Decimal
from pathlib import Path

import holdfast

EFFECTS = os.environ["EFFECTS"]
app = holdfast.App()


def act(task, what, error=holdfast.Rejected):
    if Path(f"{EFFECTS}.{task}.{what}").exists():
        raise error("closed")
    with open(EFFECTS, "a", encoding="utf-8") as effects:
        effects.write(f"{task} {what}\n")
    return what


def tool(op, what):
    return act(op.task_id, what)


pay, ship, refund = (app.tool(f"py_{name}", timeout="60s")(tool) for name in ("pay", "ship", "refund"))


@app.task
async def py_order(ctx, order):
    await ctx.step("draw", act, ctx.task_id, "draw", OSError)
    options = {"undo": holdfast.Undo(refund, "refund")} if order["undo"] else {}
    await ctx.call("pay", pay, "pay", **options)
    if "quote_to" in order:  # the other languages leave this out
        await ctx.signal_task("quote", order["quote_to"], "quote", {"amount": Decimal("12.50")})
    await ctx.step("pack", act, ctx.task_id, "pack", OSError)
    try:
        shipped = await ctx.call("ship", ship, "ship")
    except holdfast.CallFailed:
        if order["cleans"]:
            await ctx.step("py_refund", act, ctx.task_id, "cleanup")
        if order["waits"]:
            await ctx.signal("go")
        raise
    if order["waits"]:
        await ctx.signal("go")
    return shipped
