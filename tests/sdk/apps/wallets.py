"""Tasks that send events and await webhooks. Tools append to $D/TASK.log, and "ship" is refused until $D/TASK.open exists."""

import asyncio
import os
from dataclasses import dataclass, field, make_dataclass
from pathlib import Path

import holdfast
from holdfast import Undo

app = holdfast.App()
FOLDER, CHANGED = Path(os.environ["D"]), "CHANGED" in os.environ


@app.tool()
def act(op, task: str, word: str) -> None:
    with (FOLDER / f"{task}.log").open("a") as file:
        print(word, file=file)


@app.tool()
def ship(op, task: str) -> None:
    if not (FOLDER / f"{task}.open").exists():
        raise holdfast.Rejected("closed")
    act.function(op, task, "ship")


@app.entity(key_by="/id", initial=100)
async def wallet(ctx, balance: int, entry: dict) -> int:
    after = await ctx.step("add", lambda: balance + entry["cents"])
    if after < 0:
        raise holdfast.Fail("insufficient funds", reason="invalid_input")
    if "book" in entry:
        await ctx.call("book", act, entry["id"], "book", undo=Undo(act, entry["id"], "unbook"))
    if "to" in entry:
        await ctx.step("meet", meet, entry["id"], entry["to"])
        await ctx.child("credit", wallet, {"id": entry["to"], "cents": -entry["cents"]})
    return after


async def meet(own: str, other: str) -> None:
    (FOLDER / f"{own}.holds").touch()
    while not (FOLDER / f"{other}.holds").exists():
        await asyncio.sleep(0.02)


@app.task
async def order(ctx, how: dict) -> None:
    cents = how.get("cents", 30)
    debit, refund = ({"id": ctx.task_id, "cents": n} for n in (-cents, cents))
    undo = {"undo": Undo(wallet, refund)} if "undo" in how else {}
    await ctx.child("debit", wallet, debit | how.get("event", {}), **undo)
    if "waits" in how:
        await ctx.signal("go")
    try:
        await ctx.call("ship", ship, ctx.task_id)
    except holdfast.CallFailed:
        if "returns" in how:
            await ctx.child("give_back", wallet, refund | {"cents": how["returns"]})
        raise


@app.task
async def check(ctx, of: dict) -> str:
    await ctx.call("charge", act, of["task"], "charge", undo=Undo(act, of["task"], "refund"))
    verdict = await ctx.signal("checked", timeout="2d")
    await ctx.call("ship", ship, of["task"])
    return verdict


@app.task
async def nested(ctx) -> str:
    return await ctx.child("check", check, {"task": ctx.task_id})


# A deploy with $CHANGED renames a nested field of the state, and requires a new field in events.
CENTS = "amount" if CHANGED else "cents"
Money = make_dataclass("Money", [(CENTS, int, 0)])
Deposit = make_dataclass("Deposit", [("id", str), ("add", int), *[("currency", str)] * CHANGED])


@dataclass
class Savings:
    balance: Money = field(default_factory=Money)


@app.entity(key_by="/id", initial=Savings())
async def savings(ctx, state: Savings, deposit: Deposit) -> Savings:
    return Savings(Money(getattr(state.balance, CENTS) + deposit.add))
