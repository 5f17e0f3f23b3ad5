"""The SDK worker of the random-fault workload. Usage: REMOTE=URL [CODE=new] python -m holdfast sdk_app.py"""

import asyncio
import contextlib
import json
import os
import random
import urllib.request

import holdfast

app = holdfast.App()
NEW = os.environ.get("CODE") == "new"


@app.tool(capability="idempotency_key", retention="10h", timeout="1500ms")
def function(op, drawn):
    request = urllib.request.Request(
        os.environ["REMOTE"], json.dumps({"drawn": drawn}).encode(), {"Idempotency-Key": op.key}
    )
    urllib.request.urlopen(request, timeout=1).close()
    return drawn


async def draw():
    await asyncio.sleep(0.2)
    if random.random() < 0.005:
        os._exit(1)
    return random.randrange(10**9)


@app.task
async def sdk(ctx):
    """A lost or repeated record changes a request, which ends as a divergence or a wrong output."""
    drawn = [await ctx.step("draw", draw), await ctx.step("draw", draw)]
    await ctx.all(ctx.call("function", function, drawn), ctx.call("http", "safe", drawn=drawn), ctx.step("draw", draw))
    await ctx.sleep("100ms")
    return {"drawn": drawn}


def old_notify(op, to: str):
    return "en"


def new_notify(op, to: str, language: str = "en"):
    return language


# It reaches no remote, so the checks of effects leave it out.
notify = app.tool("notify", capability="safe_to_repeat", max_attempts=1000)(new_notify if NEW else old_notify)


@app.task(on_diverged="wait")
async def changed(ctx, input: dict):
    """The new code adds a guarded step, and passes an argument that the old tool does not accept."""
    await ctx.step("first", draw)
    await ctx.sleep("500ms")
    patched = NEW and ctx.patched("translate")
    if patched:
        await ctx.step("translate", draw)
    if input.get("held"):
        await ctx.signal("go")
    await ctx.sleep("500ms")
    language = await ctx.call("notify", "notify", {"to": "ann"} | ({"language": "fr"} if patched else {}))
    return {"patched": patched, "language": language}


def check(events):
    if any(event["bad"] for event in events) and random.random() < 0.7:
        raise holdfast.Fail("bad event")


@app.task(on_diverged="wait")
async def entity(ctx, first: dict):
    """Handles one event at a time, continues as new after five, and returns when it is idle.

    After a rollback, a run with the guarded step waits minutes for the next deploy. Few events have that step, or a key
    with a backlog would meet it at every rollback and never catch up.
    """
    for _ in range(5):
        try:
            event = await ctx.signal("entry", timeout="300ms")
        except holdfast.SignalTimeout:
            return
        if NEW and event["n"] % 20 == 0 and ctx.patched("audit"):
            await ctx.step("audit", draw)
        await ctx.step("check", check, [event])
        ctx.emit("entry.processed", {"numbers": [event["n"]]})
    ctx.continue_as_new(first)


@app.task
async def batcher(ctx, first: dict):
    """Collects up to four events, writes them and returns."""
    events = []
    with contextlib.suppress(holdfast.SignalTimeout):
        while len(events) < 4:
            events.append(await ctx.signal("entry", timeout="300ms"))
    await ctx.step("check", check, events)
    ctx.emit("entry.processed", {"numbers": [event["n"] for event in events]})


async def keyed(ctx, input: dict):
    await ctx.step("work", asyncio.sleep, 0.05)
    if input["fate"] == "bad":
        raise holdfast.Fail("bad input")
    if input["fate"] == "cancelled":
        await ctx.sleep("20s")
    return {"n": input["n"]}


app.task("ordered", key_by="/key", ordered=True)(keyed)
app.task("debounced", key_by="/key", debounce_ms=200)(keyed)


@app.batch(key_by="/key", ordered=True, batch_size=4, batch_wait_ms=200)
async def batched(ctx, inputs: list[dict]):
    await ctx.step("work", asyncio.sleep, 0.05)
    return [holdfast.Fail("bad input") if input["fate"] == "bad" else {"n": input["n"]} for input in inputs]
