"""A long conversation. Each turn has a 20 kB answer and a 20 kB tool result.

The task returns the monotonic time in seconds at which each model request that it executed began.
"""

import os
import time

from pydantic_ai import Agent, ModelResponse, RequestUsage, TextPart, ToolCallPart, UsageLimits
from pydantic_ai.models.function import FunctionModel

import holdfast
from holdfast.pydantic_ai import HoldfastDurability

app = holdfast.App()
times = []


def message(kind, turn):
    return os.urandom(9990).hex() + f"<{kind} {turn}>".rjust(20)


async def answer(turn):
    times.append(time.monotonic())
    return message("answer", turn)


async def respond(messages, _):
    turn, turns = len(messages) // 2, int(messages[0].parts[-1].content)
    calls = [ToolCallPart("write", {"turn": turn}, f"call_{turn}")] if turn < turns else []
    return ModelResponse([TextPart(await answer(turn)), *calls], usage=RequestUsage(input_tokens=1, output_tokens=1))


async def write(turn: int) -> str:
    return message("result", turn)


async def converse(agent, turns):
    times.clear()
    await agent.run(str(turns), usage_limits=UsageLimits(request_limit=None))
    return times


durable = Agent(FunctionModel(respond), name="long", tools=[write], capabilities=[HoldfastDurability(app)])


@app.task
async def agent(ctx, input):
    result = await converse(durable, input["turns"])
    if input.get("wait"):
        await ctx.signal("end")
    return result
