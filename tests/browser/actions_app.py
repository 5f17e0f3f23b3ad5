"""The SDK application of actions.test.mjs. A task fails while the file NAME.broken exists."""

import os
from pathlib import Path

import holdfast

app = holdfast.App()
FOLDER = Path(os.environ["D"])


def note(effect):
    with open(FOLDER / "effects", "a") as file:
        print(effect, file=file)


def fail_if_broken(name):
    if (FOLDER / f"{name}.broken").exists():
        raise holdfast.Fail(f"{name} is broken")


@app.tool(capability="idempotency_key", retention="1h")
def unbook(op, request, result):
    note(f"unbook {request['what']}")


@app.tool(compensate=unbook)
def book(op, what):
    note(f"book {what}")
    return {"id": what}


@app.tool
def carrier(op):
    raise holdfast.Rejected("no such depot")


@app.task
async def trip(ctx):
    await ctx.step("plan", lambda: 1)
    await ctx.call("flight", book, "flight")
    await ctx.step("seats", lambda: 2)
    await ctx.call("hotel", book, "hotel")
    fail_if_broken("trip")


@app.task(rollback_on="failure")
async def saga(ctx):
    await ctx.call("car", book, "car")
    fail_if_broken("saga")


@app.task
async def purchase(ctx):
    await ctx.step("quote", lambda: 1)
    await ctx.signal("approve")
    fail_if_broken("purchase")


@app.task
async def ship(ctx):
    await ctx.call("send", carrier)


@app.task(ordered=True, key_by="/key")
async def update(ctx, change):
    fail_if_broken(change["name"])
    await ctx.call("write", book, change["name"])
