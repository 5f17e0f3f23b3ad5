"""The tasks of `bench/run breadth` that use one feature each. An input's `count` is the size of a long run."""

import random
from typing import Any

import holdfast
from holdfast import Context, Operation, Undo

app = holdfast.App()
Input = dict[str, Any]


@app.tool(capability="idempotency_key", retention="23h")
async def charge(op: Operation, customer: str, cents: int) -> Input:
    return {"id": op.key, "customer": customer, "cents": cents}


@app.tool(capability="idempotency_key", retention="23h")
async def refund(op: Operation, customer: str) -> None:
    pass


@app.tool(key_budget=10**9, budget_of="/cents", key_by="/customer")
async def credit(op: Operation, customer: str, cents: int) -> None:
    pass


@app.tool(approval="required")
async def wire(op: Operation, cents: int) -> None:
    pass


async def page(number: int, length: int) -> str:
    return random.Random(number).randbytes(length // 2).hex()


@app.task
async def empty(ctx: Context, given: Input) -> None:
    pass


@app.task
async def fails(ctx: Context, given: Input) -> None:
    raise holdfast.Fail("the provider is down")


@app.task
async def pays(ctx: Context, given: Input) -> None:
    await ctx.call("charge", charge, given["customer"], 500)


@app.task
async def budgeted(ctx: Context, given: Input) -> None:
    await ctx.call("credit", credit, given["customer"], 500)


@app.task
async def approved(ctx: Context, given: Input) -> None:
    await ctx.call("wire", wire, 500)


@app.task
async def rolls_back(ctx: Context, given: Input) -> None:
    await ctx.call("charge", charge, given["customer"], 500, undo=Undo(refund, given["customer"]))
    await ctx.rollback()


@app.task
async def sleeps(ctx: Context, given: Input) -> None:
    await ctx.sleep(given.get("time", "100ms"))


@app.task(key_by="/key", ordered=True)
async def ordered(ctx: Context, given: Input) -> None:
    pass


@app.task(key_by="/key", debounce_ms=200)
async def debounced(ctx: Context, given: Input) -> None:
    pass


@app.entity(key_by="/key", initial=0)
async def counter(ctx: Context, state: int, given: Input) -> int:
    return state + 1


@app.batch(batch_size=100, batch_wait_ms=100)
async def batched(ctx: Context, inputs: list[Input]) -> list[None]:
    return [None] * len(inputs)


@app.task
async def pages(ctx: Context, given: Input) -> None:
    for number in range(given["count"]):
        await ctx.step("page", page, number, given.get("length", 1000))


@app.task
async def parallel_calls(ctx: Context, given: Input) -> None:
    await ctx.all(*(ctx.call(f"c{n}", charge, f"customer-{n}", 500) for n in range(given["count"])))


@app.task
async def children(ctx: Context, given: Input) -> None:
    await ctx.all(*(ctx.child(f"c{n}", empty, {}) for n in range(given["count"])))


@app.task
async def listens(ctx: Context, given: Input) -> None:
    for _ in range(given["count"]):
        await ctx.signal("item")


@app.task
async def loops(ctx: Context, given: Input) -> None:
    if given["count"] > 1:
        ctx.continue_as_new({"count": given["count"] - 1})


@app.task
async def large(ctx: Context, given: Input) -> int:
    return len(await ctx.step("page", page, 255, 100_000 * given["count"]))
