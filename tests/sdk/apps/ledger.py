"""Tools that use the whole ledger. ledger.mjs is the same application."""

import os
import time
from pathlib import Path

import holdfast

app, seen = holdfast.App(), []
app.on_start(lambda: seen.append("start"))
app.on_stop(lambda: Path(os.environ["D"], "stopped").touch())


@app.middleware
async def note(invocation, proceed):
    seen.append(invocation.kind)
    return await proceed()


@app.tool(capability="query")
def order(op, account):
    raise holdfast.Accepted(f"r{account}")


@order.lookup
def find(op, account):
    return {"remote": op.remote_id, "account": account, "epoch": op.epoch > 0, "text": 'a\0"\ud83d'}


echo = app.tool("echo")(lambda op: {"\0": '\\"\ud83d😀'})
broken = app.tool("broken", capability="safe_to_repeat", max_attempts=1)(lambda op: int("boom"))


@app.tool(capability="query", timeout="1s", absent_is_final_after_ms=1)
def stuck(op):
    """The first attempt is still running when the lookup's answer becomes final, unless the pod ends it."""
    first = Path(os.environ["D"], "first")
    if op.attempt == 1:
        first.write_text(str(os.getpid()))
        time.sleep(600)
    return {"first_is_alive": Path("/proc", first.read_text()).exists()}


stuck.lookup(lambda op: None)


@app.tool(capability="query")
def empty(op, value):
    raise holdfast.Accepted()


empty.lookup(lambda op, value: value)


@app.task
async def empties(ctx):
    return await ctx.all(*(ctx.call(f"c{n}", empty, value) for n, value in enumerate([[], False, {}, "", 0])))


@app.task
async def absent(ctx):
    return await ctx.call("stuck", stuck)


@app.task
async def ledger(ctx, input):
    account = await ctx.step("keep", lambda: input["account"])
    found = await ctx.call("order", order, account)
    same = found.pop("text") == 'a\0"\ud83d' and await ctx.call("echo", echo) == {"\0": '\\"\ud83d😀'}
    try:
        await ctx.call("broken", broken)
    except holdfast.CallFailed as error:
        return {"found": found, "same": same, "boom": "boom" in str(error), "seen": sorted(set(seen))}
