"""An application written for SDK 0.4.0. Do not adapt it to newer releases."""

import os
import time
from pathlib import Path

import sqlalchemy

import holdfast
from holdfast.chat import chat_task

EFFECTS = os.environ["EFFECTS"]
app = holdfast.App()
engine = sqlalchemy.create_engine(Path(f"{EFFECTS}.database").read_text())


def act(op, what):
    if Path(f"{EFFECTS}.{op.task_id}.{what}").exists():
        raise holdfast.Rejected("closed")
    with open(EFFECTS, "a", encoding="utf-8") as effects:
        effects.write(f"{op.task_id} {what}\n")
    return what


pay, ship, undo = (app.tool(f"py_{name}", timeout="60s")(act) for name in ("pay", "ship", "undo"))


async def order(ctx, request):
    park = request["park"]
    if park == "waiting":
        await ctx.signal("go")
    name = await ctx.step("name", lambda: f"pay-{ctx.run_id}")
    if park == "undoing":
        await ctx.call("reserve", pay, "reserve", undo=holdfast.Undo(undo, "release"))
        await ctx.call(name, pay, "pay", undo=holdfast.Undo(undo, "refund"))
    else:
        await ctx.call(name, pay, "pay")
    if park == "continued":
        ctx.continue_as_new({"park": "waiting"})
    return await ctx.call("ship", ship, "ship")


app.task("py_order")(order)
app.task("py_queue", key_by="/key", ordered=True)(order)


@chat_task(app)
async def py_chat(ctx, turn):
    turn.say(turn.text.upper())
    if turn.text == "b":
        await ctx.signal("go")
    await ctx.call("note", pay, "".join(past.text + past.note for past in turn.history) + turn.text)


# The other languages leave out the rest.


@app.batch(batch_size=2, batch_wait_ms=3_600_000, key_by="/key")
async def batch(ctx, items):
    return [f"{item['n']} of {len(items)}" for item in items]


@app.tool(timeout="60s")
def inflate(op):
    return act(op, "x") * 1_000_000


@app.task
async def large(ctx):
    text = await ctx.call("inflate", inflate)
    await ctx.signal("go")
    return text.count("x")


@app.transactional_tool(engine, timeout="60s")
def book(op, db):
    """Exits between the commit and the response."""
    act(op, "book")
    while not Path(f"{EFFECTS}.commit").exists():
        time.sleep(0.05)
    sqlalchemy.event.listen(engine, "checkin", lambda *_: os._exit(1))
    return "booked"


@app.task
async def booking(ctx):
    return await ctx.call("book", book)
