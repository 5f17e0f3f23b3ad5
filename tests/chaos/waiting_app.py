"""Tasks that wait after an error, for waiting_runs.py. Usage: python -m holdfast waiting_app.py"""

import asyncio
import random

import holdfast

app = holdfast.App(service="waiting", slots=20)


def load_customer():
    return random.choice(({}, {}, {"address": "Main Street"}))


@app.task
async def invoice(ctx, input: dict):
    """Once the step has recorded a customer without an address, every replay raises."""
    await ctx.call("pay", "booking", n=input["n"])
    customer = await ctx.step("customer", load_customer)
    return {"n": input["n"], "address": customer["address"]}


@app.batch(batch_size=4, batch_wait_ms=200)
async def rows(ctx, inputs: list[dict]):
    await ctx.step("work", asyncio.sleep, 0.05)
    return [{"n": input["n"]} for input in inputs]


@app.task(key_by="/key", debounce_ms=200)
async def reindex(ctx, input: dict):
    await ctx.step("work", asyncio.sleep, 0.05)
    return {"n": input["n"]}


@app.task
async def report(ctx, input: dict):
    """A schedule fires it again while it waits for a later attempt."""
    if ctx.attempt < 4:
        raise RuntimeError("the figures are not ready")
