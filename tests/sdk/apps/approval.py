"""A payment that needs approval, unless OLD_BUILD is set. approval.mjs is the same, without the budget."""

import os

from pydantic import AliasChoices, BaseModel, Field

import holdfast

app = holdfast.App()
needs = {} if "OLD_BUILD" in os.environ else {"approval": "required", "approval_timeout": "1h"}


@app.tool(**needs)
def pay(op, cents):
    return cents


@app.tool(budget=5000, budget_of="/cents", key_by="/customer")
def buy(op, customer, cents):
    return cents


class Refund(BaseModel):
    cents: int = Field(0, validation_alias=AliasChoices("cents", "amount"))


@app.tool(total_budget=100, budget_of="/refund/cents")
def refund(op, refund: Refund):
    return refund.cents


@app.task
async def misspell(ctx, input):
    return await ctx.call("refund", "refund", {"refund": {"amount": input["cents"]}})


@app.task
async def spend(ctx, input):
    return [await ctx.call(f"buy-{n}", buy, name, input["cents"]) for n, name in enumerate(["ann", "bob", "ann"])]


@app.task
async def order(ctx, input):
    try:
        return await ctx.call("pay", input.get("tool", "pay"), {"cents": input["cents"]})
    except holdfast.CallFailed as refusal:
        return refusal.failure


@app.task
async def parent(ctx, input):
    return await ctx.child("order", order, input)
