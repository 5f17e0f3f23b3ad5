"""The agent of docs/guides/budgets.md."""

import os
from dataclasses import dataclass

from pydantic_ai import Agent, ToolAnnotations
from pydantic_ai.models.openai import OpenAIChatModel
from pydantic_ai.providers.openai import OpenAIProvider

import holdfast
from holdfast.pydantic_ai import HoldfastDurability, ToolSettings

app = holdfast.App()
model = OpenAIChatModel("scripted", provider=OpenAIProvider(base_url=os.environ["MODEL_URL"], api_key="none"))


@dataclass
class Session:
    customer: str


limits: ToolSettings = {
    "key_budget": 5000,
    "key_by": "/deps/customer",
    "budget_of": "/arguments/max_cents",
    "budget_of_result": "/cents",
}
durability = HoldfastDurability(app, tools={"credit_report": limits})
agent = Agent(model, name="sales", deps_type=Session, capabilities=[durability])


@agent.tool_plain(annotations=ToolAnnotations(read_only=True))
def credit_report(company: str, max_cents: int = 3000) -> dict:
    return {"rating": "AA", "cents": 1200}  # call the provider here


@app.task
async def research(ctx: holdfast.Context, question: dict) -> str:
    return (await agent.run(question["text"], deps=Session(question["customer"]))).output
