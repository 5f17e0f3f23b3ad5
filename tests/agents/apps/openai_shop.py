"""The example of the OpenAI Agents SDK in docs/guides/agents.md."""

from agents import Agent, function_tool, set_default_openai_api

import holdfast
from holdfast.openai_agents import DurableAgent

set_default_openai_api("chat_completions")
app = holdfast.App()


@function_tool
def refund(order: int) -> str:
    return f"refunded {order}"


shop = DurableAgent(app, Agent("shop", model="gpt-5", tools=[refund]), tools={"refund": {"approval": "required"}})


@app.task
async def support(ctx: holdfast.Context, question: dict[str, str]) -> str:
    return (await shop.run(question["text"])).final_output
