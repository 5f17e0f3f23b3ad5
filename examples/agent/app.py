"""A Pydantic AI agent that pays invoices. Each message of the customer is one turn of a chat."""

import os
from dataclasses import dataclass

import httpx2
from pydantic_ai import Agent, RunContext, ToolAnnotations, ToolFailed
from pydantic_ai.models.openai import OpenAIChatModel

import holdfast
from holdfast.chat import Turn, chat_task
from holdfast.pydantic_ai import HoldfastDurability, current_operation, respond

BANK_URL = os.environ.get("BANK_URL", "http://127.0.0.1:8702")
app = holdfast.App()


@dataclass
class Customer:
    account: str


durability = HoldfastDurability[Customer](
    app,
    tools={
        "pay_invoice": {
            "capability": "idempotency_key",
            "retention": "23h",
            "approval": "required",
            "approval_timeout": "1h",
        }
    },
)
agent = Agent(
    OpenAIChatModel(os.environ["OPENAI_MODEL"]),
    name="billing",
    deps_type=Customer,
    instructions="You help a customer with their invoices. Look them up before you pay one.",
    capabilities=[durability],
)


@agent.tool(annotations=ToolAnnotations(read_only=True))
async def list_invoices(ctx: RunContext[Customer]) -> object:
    """List the customer's invoices."""
    async with httpx2.AsyncClient(base_url=BANK_URL) as bank:
        response = await bank.get("/invoices", params={"account": ctx.deps.account})
    return response.raise_for_status().json()


@agent.tool
async def pay_invoice(ctx: RunContext[Customer], invoice: int, cents: int) -> object:
    """Pay one invoice in full from the customer's account."""
    payment = {"account": ctx.deps.account, "invoice": invoice, "cents": cents}
    key = current_operation().key
    async with httpx2.AsyncClient(base_url=BANK_URL) as bank:
        response = await bank.post("/payments", json=payment, headers={"Idempotency-Key": key})
    if response.is_client_error:
        raise ToolFailed(response.json()["error"])
    return response.raise_for_status().json()


@chat_task(app)
async def support(ctx: holdfast.Context, turn: Turn) -> None:
    await respond(agent, turn, deps=Customer(turn.context["account"]))
