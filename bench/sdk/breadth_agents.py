"""The agents of `bench/run breadth`. The model runs in the process, and each answer and tool result has 2 kB."""

import os
from collections.abc import AsyncIterator

from pydantic_ai import Agent, ModelMessage, ModelResponse, RequestUsage, TextPart, ToolCallPart, UsageLimits
from pydantic_ai.models.function import AgentInfo, FunctionModel

import holdfast
from holdfast import Context
from holdfast.chat import Turn, chat_task
from holdfast.pydantic_ai import HoldfastDurability, respond

app = holdfast.App()


async def read(turn: int) -> str:
    return os.urandom(1000).hex()


async def answer(messages: list[ModelMessage], _: AgentInfo) -> ModelResponse:
    """Calls the tool until the conversation has as many turns as its prompt says."""
    turn, turns = len(messages) // 2 + 1, int(getattr(messages[0].parts[-1], "content", 0))
    calls = [ToolCallPart("read", {"turn": turn}, f"call_{turn}")] if turn < turns else []
    return ModelResponse([TextPart(await read(turn)), *calls], usage=RequestUsage(input_tokens=1, output_tokens=1))


async def streamed_answer(messages: list[ModelMessage], _: AgentInfo) -> AsyncIterator[str]:
    yield await read(len(messages))


plain = Agent(FunctionModel(answer), tools=[read])
durable = Agent(FunctionModel(answer), name="reader", tools=[read], capabilities=[HoldfastDurability(app)])
talker = Agent(FunctionModel(stream_function=streamed_answer), name="talker", capabilities=[HoldfastDurability(app)])


async def converse(chosen: Agent, turns: int) -> None:
    await chosen.run(str(turns), usage_limits=UsageLimits(request_limit=None))


@app.task
async def framework(ctx: Context, given: dict[str, int]) -> None:
    await ctx.step("all", converse, plain, given["count"])


@app.task
async def agent(ctx: Context, given: dict[str, int]) -> None:
    await converse(durable, given["count"])


@chat_task(app)
async def chat(ctx: Context, turn: Turn) -> None:
    await respond(talker, turn)
