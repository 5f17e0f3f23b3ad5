"""A Pydantic AI application for the test runner."""

from pydantic_ai import Agent, ToolReturn

import holdfast
from holdfast.chat import chat_task
from holdfast.pydantic_ai import HoldfastDurability, respond


class Shop:
    """The task "ask" runs the agent once, and is replayed after its sleep."""

    def __init__(self, llm, durability=None, capabilities=(), per_run=None, **options):
        self.app, self.payments, self.outputs = holdfast.App(), [], []
        capabilities = [*capabilities, HoldfastDurability(self.app, **durability or {})]
        self.agent = agent = Agent(llm, name="bot", capabilities=capabilities, **options)

        @agent.tool_plain
        def pay(cents: int):
            self.payments.append(cents)
            return ToolReturn("receipt", metadata="internal")

        @chat_task(self.app)
        async def chat(ctx, turn):
            await respond(agent, turn, **per_run or {})

        @self.app.task
        async def ask(ctx):
            deps = []
            self.outputs.append((await agent.run("go", deps=deps, **per_run or {})).output)
            await ctx.sleep("1h")
            return deps


def say(run, text, *parts):
    message = {"id": text, "role": "user", "parts": [{"type": "text", "text": text}, *parts]}
    return run.request("message", {"message": message})
