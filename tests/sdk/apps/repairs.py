"""Tasks that an operator has to repair. repairs.mjs is the same application."""

import asyncio
import logging
import os
from pathlib import Path

from typing_extensions import TypedDict

import holdfast

app = holdfast.App()
FOLDER = Path(os.environ["D"])


class Receipt(TypedDict):
    id: str


def note(op, what):
    with open(FOLDER / f"{op.tenant_id}.effects", "a") as file:
        print(what, file=file)


@app.tool(capability="idempotency_key", retention="1h", timeout="5s")
async def undo(op, request, result):
    if (FOLDER / f"refuse-{request['what']}").exists():
        raise holdfast.Rejected("closed")
    note(op, f"undo {request['what']} {result['id']}")
    while (FOLDER / f"hold-{request['what']}").exists():
        await asyncio.sleep(0.05)


@app.tool(compensate=undo)
def do(op, what) -> Receipt:
    note(op, f"do {what}")
    print("doing", what)
    if what == "lost":
        raise ConnectionResetError
    return {"id": what.upper()}


@app.task
async def part(ctx):
    await ctx.call("pay", do, "pay")


async def order(ctx, _):
    await ctx.call("reserve", do, "reserve")
    await ctx.child("part", part)
    await ctx.step("label", lambda: (FOLDER / "label").read_text())
    await ctx.call("ship", do, "ship")
    if await ctx.signal("go") == "fail":
        raise holdfast.Fail("refused")


app.task("order")(order)
app.task("saga", rollback_on="failure")(order)


@app.task
async def address(ctx):
    await ctx.call("pay", do, "pay")
    await ctx.step("before", lambda: (FOLDER / "address").read_text())
    street = await ctx.step("street", lambda: (FOLDER / "address").read_text())
    await ctx.call("fee", do, "fee")
    if street == "wrong":
        raise holdfast.Fail("no such street")
    await ctx.call("ship", do, street)


@app.task
async def doubt(ctx):
    receipt = await ctx.call("pay", do, "lost")
    if await ctx.step("check", lambda: receipt["id"]) != "right":
        raise holdfast.Fail("wrong receipt")
    return receipt


@app.task
async def fragile(ctx):
    if not (FOLDER / f"{ctx.tenant_id}.fixed").exists():
        raise holdfast.Fail("broken")


@app.task
async def middle(ctx):
    await ctx.all(ctx.child("fragile", fragile), ctx.signal("go", timeout=float("inf")))


@app.task
async def top(ctx):
    await ctx.call("pay", do, "pay")
    await ctx.child("middle", middle)


@app.task
async def talk(ctx):
    async def flaky():
        print("in the step")
        await asyncio.sleep(0.05)
        if not (FOLDER / "tried").exists():
            (FOLDER / "tried").touch()
            raise ValueError("first attempt")
        return {"card": "4242", "note": "plain-text"}

    print("before")
    await ctx.step("flaky", flaky, retry=holdfast.Retry(delay="1ms"))
    await ctx.call("pay", do, "pay")
    try:
        raise KeyError("caught")
    except KeyError:
        logging.getLogger("app").exception("between")
    await ctx.signal("go")
    print("after")


@app.task(on_failure="undeclared")
async def hooked(ctx):
    await ctx.call("pay", do, "pay")
    if (FOLDER / "address").read_text() == "wrong":
        raise holdfast.Fail("no such street")
