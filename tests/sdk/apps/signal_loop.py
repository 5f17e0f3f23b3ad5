"""Books the entries of each account in order, with the loop over signals that the guide of 0.4.0 showed."""

from dataclasses import dataclass

import holdfast

app = holdfast.App()


@dataclass
class Entry:
    account: str
    cents: int


def validate(entry: Entry) -> None:
    if entry.cents == 0:
        raise holdfast.Fail("an entry needs an amount")


@app.task
async def account(ctx: holdfast.Context, first: Entry) -> None:
    for _ in range(100):
        try:
            entry = await ctx.signal("entry", type=Entry, timeout="5s")
        except holdfast.SignalTimeout:
            return
        await ctx.step("validate", validate, entry)
        ctx.emit("entry.booked", {"cents": entry.cents})
