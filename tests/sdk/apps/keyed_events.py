"""Tasks that sources continue; keyed_events.mjs is the same in JavaScript."""

import asyncio

import holdfast

app = holdfast.App()


@app.task(name="python-pay")
async def pay(ctx, input):
    return [(await ctx.event("paid", input["key"], timeout=input.get("timeout")))["n"] for _ in range(input["count"])]


@app.task(name="python-busy")
async def busy(ctx, input):
    work = ctx.step("work", asyncio.sleep, 600)
    try:
        return (await ctx.race(work=work, paid=ctx.event("paid", input["key"], timeout=input.get("timeout"))))[0]
    except holdfast.SignalTimeout:
        return "timeout"


@app.task(name="python-cart")
async def cart(ctx, input):
    return [input["n"], (await ctx.signal("item"))["n"], (await ctx.signal("item"))["n"]]


@app.tool(name="job")
def job(op, id):
    raise holdfast.Accepted(id)


@app.task(name="python-job")
async def call_job(ctx, input):
    return await ctx.call("job", job, id=input["id"])
