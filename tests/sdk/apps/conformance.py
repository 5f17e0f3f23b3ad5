"""The tasks of the conformance suite; conformance.mjs is the same in JavaScript. Files in $D are flags and notes."""

import asyncio
import os
import random
from dataclasses import dataclass
from pathlib import Path

import holdfast
from holdfast import Retry

app = holdfast.App()


def flag(owner, name):
    return Path(os.environ["D"], f"{owner.task_id}.{name}").exists()


def note(owner, text):
    with Path(os.environ["D"], f"{owner.task_id}.notes").open("a") as notes:
        notes.write(text + "\n")
    return text


async def hold(owner):
    note(owner, "hold")
    try:
        while not flag(owner, "go"):
            await asyncio.sleep(0.05)
    except asyncio.CancelledError:
        note(owner, "aborted")
        raise


async def act(op, what, value=None):
    note(op, what)
    if what == "reject" and not flag(op, "fixed"):
        raise holdfast.Rejected("declined", data={"code": 7})
    if what == "unsent" and op.attempt == 1:
        raise holdfast.NotSent()
    if what == "raise" and op.attempt == 1:
        raise OSError("connection reset")
    if what == "exit" and op.attempt == 1:
        os._exit(3)
    if what == "slow":
        await hold(op)
    return {"value": value, "key": op.key}


@app.tool(timeout="60s")
def undo(op, request, result):
    note(op, f"undo {request['what']} {result['value']}")


effect = app.tool("effect", timeout="60s", compensate=undo)(act)
app.tool("keyed", capability="idempotency_key", retention="1h", timeout="60s")(act)
app.tool("hasty", timeout="1s")(act)


@app.tool(timeout="60s")
async def epoch(op):
    return op.epoch


@app.task
async def call(ctx, input):
    return await ctx.call("it", input["tool"], what=input["what"], value=5)


@app.task
def replay(ctx, input):
    print("stdout is mine")
    drawn = [ctx.step("draw", lambda: note(ctx, "draw") and random.random()) for _ in range(2)]
    keys = list(ctx.step("order", lambda: {"zebra": "\0", "a": 1}))
    value = [*drawn, ctx.uuid(), ctx.now().isoformat(), keys, input["text"]]
    ctx.emit("drawn", {"value": value})
    ctx.call("pay", effect, "pay", value)
    ctx.signal("go")
    return value


@app.task
async def flaky(ctx, input):
    def attempt():
        note(ctx, "try")
        if not flag(ctx, "fixed"):
            raise holdfast.Fail("no use") if input.get("final") else ValueError("bad " + input.get("secret", "luck"))
        return "done"

    await ctx.call("pay", effect, "pay", await ctx.step("amount", random.random))
    return await ctx.step("shaky", attempt, retry=Retry(2, "10ms"))


@app.task
async def broken(ctx, input):
    await ctx.step("before", note, ctx, "before")
    match input["how"]:
        case "final":
            raise holdfast.Fail("no stock", reason="sold_out", data=[1])
        case "nested":
            await ctx.step("outer", lambda: ctx.sleep("1s"))
        case "twice":
            await ctx.all(ctx.call("pay", effect, "pay"), ctx.call("pay", effect, "pay"))
        case "large":
            await ctx.step("big", lambda: "x" * 17_000_000)
        case "timeout":
            await ctx.step("slow", asyncio.sleep, 60, timeout="50ms", retry=Retry(1))
        case "tool":
            await ctx.call("typo", "efect")
    raise holdfast.RetryAfter("10ms", "kaput")


@app.task
async def saga(ctx):
    await ctx.call("pay", effect, "pay")
    try:
        await ctx.call("ship", effect, "reject")
    except holdfast.CallFailed:
        await ctx.call("refund", effect, "refund")
        raise


@app.task
async def branches(ctx):
    async def later():
        await ctx.signal("go")
        return await ctx.call("b", effect, "b")

    return len(await ctx.all(ctx.call("a", effect, "reject"), later()))


@app.task
async def signals(ctx):
    await ctx.signal("go")
    got = [await ctx.signal("item"), await ctx.signal("item")]
    try:
        await ctx.signal("item", timeout="100ms")
    except holdfast.SignalTimeout:
        got.append("timeout")
    got.append((await ctx.race(item=ctx.signal("item"), timer=ctx.sleep("100ms")))[0])
    await ctx.step("mark", note, ctx, "raced")
    return [*got, await ctx.race(other=ctx.signal("other"), item=ctx.signal("item"))]


@app.task
async def interleaved(ctx):
    order = []

    async def branch(name):
        for _ in range(4):
            await ctx.step("work", asyncio.sleep, random.random() / 30)
            order.append(name)

    await asyncio.gather(*map(branch, "abc"))
    await ctx.call("report", effect, "".join(order))
    await ctx.signal("go")
    return "".join(order)


@app.task
async def overlap(ctx):
    await ctx.all(ctx.step("hold", hold, ctx), ctx.call("pay", effect, "pay"))


@app.task
async def beside(ctx, input):
    """Races while a step is held, which the test releases only after the race."""
    step = ctx.step("hold", hold, ctx)
    start = {
        "call": lambda: ctx.call("pay", effect, "pay"),
        "child": lambda: ctx.child("child", square, Number(2)),
        "signal": lambda: ctx.signal("go"),
        "timer": lambda: ctx.sleep("100ms"),
    }
    winner, _ = await ctx.race(first=start[input["what"]](), timer=ctx.sleep("60s"))
    await ctx.step("mark", note, ctx, winner)
    await step
    return winner


@app.task
async def interrupted(ctx):
    return await ctx.race(step=ctx.step("hold", hold, ctx), signal=ctx.signal("go"))


@app.task
async def epochs(ctx):
    return [await ctx.call(f"call:{n}", epoch) for n in range(5)]


@app.task
async def escalate(ctx):
    return (await ctx.race(paid=ctx.call("it", effect, "raise").detach(), gave_up=ctx.signal("go")))[0]


@dataclass
class Number:
    n: int


@app.task
async def square(ctx, input: Number):
    await asyncio.sleep(0.001)
    if input.n < 0:
        raise holdfast.Fail("negative")
    return input.n**2


@app.task
async def parent(ctx, input):
    await ctx.spawn("free", square, Number(-1))
    return sum(await ctx.all(*(ctx.child(f"c{n}", square, Number(n)) for n in input["numbers"])))


@app.task
async def changing(ctx):
    patched = flag(ctx, "patch") and ctx.patched("audit")
    await ctx.step("second" if flag(ctx, "step") else "first", lambda: 1)
    await ctx.call("charge" if flag(ctx, "name") else "pay", effect, "pay", flag(ctx, "request"))
    await ctx.signal("go")
    return patched


@app.task
async def chain(ctx, input):
    note(ctx, "entered")
    total = 0
    for n in range(input["length"]):
        total += len(await ctx.step("read", lambda: "x" * 10_000))
        total += (await ctx.call(f"call:{n}", effect, "call", n))["value"]
    await ctx.signal("go")
    return total


@app.task
async def bulk(ctx):
    for n in range(150):
        ctx.emit("tick", {"n": n})
    return sum(map(len, await ctx.all(*(ctx.step("big", lambda: "x" * 500_000) for _ in range(4)))))


async def held(ctx):
    await ctx.step("hold", hold, ctx)
    return await ctx.step("after", note, ctx, "after")


app.task(held)
app.task("impatient", timeout="1s")(held)


@app.task
async def basket(ctx, input):
    """Collects items until its end, and continues as new after every `length` of them."""
    numbers = input.get("numbers", [])
    if not numbers:
        await ctx.signal("go")
    end = ctx.sleep(0) if input["how"] == "sleep" else ctx.signal("checkout")
    for _ in range(input["length"]):
        winner, item = await ctx.race(item=ctx.signal("item"), end=end)
        if winner == "end":
            return numbers
        numbers.append(item)
    ctx.call("unawaited", effect, "link")
    ctx.continue_as_new(input | {"numbers": numbers})


@app.task
async def forgetful(ctx):
    """Returns without using the handles of two steps."""

    def shaky(name):
        if not flag(ctx, name):
            raise OSError(note(ctx, name + " failed"))
        note(ctx, name)

    retry = Retry(attempts=1000, delay="100ms", max_delay="100ms")
    await ctx.race(step=ctx.step("raced", shaky, "raced", retry=retry), timer=ctx.sleep(0))
    ctx.step("detached", shaky, "detached", retry=retry).detach()
    ctx.step("first", note, ctx, "first")
    ctx.step("second", shaky, "second", retry=retry)
    return "returned"


@app.task
async def poison(ctx):
    os._exit(3)


barrier = asyncio.Barrier(1000)


@app.task
async def crowd(ctx):
    await ctx.step("meet", barrier.wait)
