"""Answers a turn of a chat with an agent."""

from collections.abc import Iterator
from typing import Any

from pydantic_ai import (
    AgentRunResult,
    BinaryContent,
    DeferredToolRequests,
    ModelMessage,
    ModelMessagesTypeAdapter,
    ModelRequest,
    ModelResponse,
    TextPart,
    UserContent,
    UserPromptPart,
)
from pydantic_ai.agent import AbstractAgent
from pydantic_ai.capabilities import ReinjectSystemPrompt

from ..chat import Turn
from ..errors import Fail
from ._capability import HoldfastDurability


def _prompt(turn: Turn) -> str | list[UserContent]:
    files = [BinaryContent(file.data, media_type=file.media_type) for file in turn.attachments]
    return [*filter(None, [turn.text]), *files] if files else turn.text or "[attachment]"


def _messages(turn: Turn) -> Iterator[ModelMessage]:
    yield ModelRequest([UserPromptPart(_prompt(turn))])
    yield from ModelMessagesTypeAdapter.validate_python(turn.items)
    if turn.note:
        yield ModelResponse([TextPart(turn.note)])


async def respond[Output](agent: AbstractAgent[Any, Output], turn: Turn, **options: Any) -> AgentRunResult[Output]:
    """Run a durable agent on the turn's message and window, and keep its answer for later turns.

    `options`, such as `deps`, are those of agent.run(). An output that is not text is shown as the part `data-output`.
    """
    if HoldfastDurability.from_agent(agent) is None:
        raise Fail(f"agent {agent.name} needs the capability HoldfastDurability", reason="invalid_use")
    history = [message for earlier in turn._for_model() for message in _messages(earlier)]
    options["capabilities"] = [*options.get("capabilities", ()), ReinjectSystemPrompt()]
    result: AgentRunResult[Output] = await agent.run(_prompt(turn), message_history=history, **options)
    if isinstance(result.output, DeferredToolRequests):
        detail = (
            'a chat cannot resume deferred tools; replace requires_approval with the setting "approval": "required"'
        )
        raise Fail(detail, reason="invalid_use")
    # The first message repeats the prompt, and each request the instructions.
    answer = result.new_messages()[1:]
    turn.items += ModelMessagesTypeAdapter.dump_python(answer, mode="json", exclude={"__all__": {"instructions"}})
    if not isinstance(result.output, str):
        turn.show("output", result.output)
    return result
