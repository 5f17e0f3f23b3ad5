"""A payment that needs approval, unless OLD_BUILD is set. approval.mjs is the same application."""

import os

import holdfast

app = holdfast.App()
needs = {} if "OLD_BUILD" in os.environ else {"approval": "required", "approval_timeout": "1h"}


@app.tool(**needs)
def pay(op, cents):
    return cents


@app.task
async def order(ctx, input):
    try:
        return await ctx.call("pay", input.get("tool", "pay"), {"cents": input["cents"]})
    except holdfast.CallFailed as refusal:
        return refusal.failure


@app.task
async def parent(ctx, input):
    return await ctx.child("order", order, input)
