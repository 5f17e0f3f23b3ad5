"""An agent whose tools see secrets, for test_masks.py."""

import os
from dataclasses import dataclass

from pydantic_ai import Agent, RunContext, ToolAnnotations
from pydantic_ai.models.openai import OpenAIChatModel
from pydantic_ai.providers.openai import OpenAIProvider

import holdfast
from holdfast.pydantic_ai import HoldfastDurability


@dataclass
class Deps:
    user: str
    key: str
    payments: int = 0


app = holdfast.App()
model = OpenAIChatModel("scripted", provider=OpenAIProvider(base_url=os.environ["MODEL_URL"], api_key="none"))
durability = HoldfastDurability(app, tools={"pay": {"approval": "required", "messages": True}}, stream=True)
agent = Agent(model, name="bot", deps_type=Deps, capabilities=[durability], retries=3)


@agent.tool_plain(annotations=ToolAnnotations(read_only=True))
def read(card: str) -> dict[str, str]:
    return {"token": "SECRET-read", "state": "open"}


@agent.tool
def pay(ctx: RunContext[Deps], card: str, cents: int, unit: str = "EUR") -> dict[str, str]:
    ctx.deps.payments += 1
    return {"token": f"SECRET-{len(card + ctx.deps.key)}", "id": "R-1"}


@app.task
async def ask(ctx):
    result = await agent.run("go", deps=Deps("ada", "SECRET-key"))
    return result.all_messages()[-2].parts[0].model_response_str().replace("SECRET", "secret")
