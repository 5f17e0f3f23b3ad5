"""Keeps the balance of each account. See docs/guides/entities.md."""

from dataclasses import dataclass
from typing import Any

import holdfast

app = holdfast.App()


@dataclass
class Entry:
    account: str
    cents: int


@dataclass
class Account:
    balance: int = 0


@app.entity(key_by="/account", initial=Account())
async def account(ctx: holdfast.Context, state: Account, entry: Entry) -> Account:
    if state.balance + entry.cents < 0:
        raise holdfast.Fail("insufficient funds", reason="invalid_input")
    return Account(state.balance + entry.cents)


@app.task
async def transfer(ctx: holdfast.Context, order: dict[str, Any]) -> None:
    payer, cents = order["from"], order["cents"]
    await ctx.child("debit", account, Entry(payer, -cents), undo=holdfast.Undo(account, Entry(payer, cents)))
    await ctx.child("credit", account, Entry(order["to"], cents))


@app.task
async def book_later(ctx: holdfast.Context, entry: Entry) -> None:
    await ctx.sleep("30d")
    await ctx.child("book", account, entry)
