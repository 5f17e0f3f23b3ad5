"""An application written for SDK 0.2.0. Do not adapt it to newer releases."""

import os
import random

import holdfast

app = holdfast.App()


def note(owner, what):
    with open(os.environ["EFFECTS"], "a", encoding="utf-8") as effects:
        effects.write(f"{owner.task_id} {what}\n")
    return what


@app.tool(timeout="60s")
def py_pay(op: holdfast.Operation, what: str, receipt: list) -> list:
    note(op, what)
    if what == "doubtful":
        raise ConnectionResetError
    return receipt


@app.task
async def py_child(ctx: holdfast.Context, order: dict) -> str:
    await ctx.call("ship", py_pay, "ship", [])
    if order["wait"]:
        await ctx.signal("go")
    return "shipped"


@app.task
async def py_order(ctx: holdfast.Context, order: dict) -> list:
    park = order["park"]
    drawn = await ctx.step("draw", lambda: note(ctx, "draw") and random.random())
    receipt = [drawn, ctx.uuid(), ctx.now().isoformat(), order["note"]]
    winner, paid = await ctx.race(paid=ctx.call("pay", py_pay, "pay", receipt), late=ctx.sleep("30d"))
    seen = None
    if park == "race":
        seen, _ = await ctx.race(never=ctx.signal("never"), timer=ctx.sleep("10ms"))
    if park == "patched":
        seen = [bool(os.environ.get("CHANGED")) and ctx.patched("added"), ctx.patched("released")]
        await ctx.step("guarded", lambda: None)
    if park in ("child", "plain", "in_child"):
        seen = await ctx.child("child", py_child, {"wait": park == "in_child"})
    if park == "unknown":
        seen = await ctx.call("doubtful", py_pay, "doubtful", [])
    elif park == "sleep":
        await ctx.sleep(order["sleep"])
    elif park == "in_race":
        seen, _ = await ctx.race(go=ctx.signal("go"), late=ctx.sleep("30d"))
    elif park not in ("in_child", "nowhere"):
        await ctx.signal("go")
    again = await ctx.call("close", py_pay, "close", receipt)
    if order.get("hold"):
        await ctx.signal("end")
    return [winner, paid == again == receipt, seen]
