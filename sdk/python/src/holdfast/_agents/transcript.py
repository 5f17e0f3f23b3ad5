"""The events of a chat's turn. Steps publish them, so each is both a chunk and a recorded result.

docs/guides/chat.md lists them. The server's masks know "tool-call" and "tool-result".
"""

import contextlib
import contextvars
import json
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from .._run._actions import Action
from .._run._live import write_chunk
from .._run._replay import Handle
from .._values._values import Object, encode
from ..context import Context
from ..errors import ActionFailed, StepFailed
from .task import on_text, refusal

STEP = "$chat:"
_DRAFTS = STEP + "drafts"
_REFUSALS = {"approval_denied": "denied", "approval_timeout": "expired"}
_MAX_SHOWN = 20_000
MAX_NOTED = 2000
_NOT_SHOWN = "[not shown]"
_WITHDRAWN = "The call was withdrawn and not executed."


def well_formed(value: Any) -> Any:
    """Replace the lone surrogates in a JSON value, which no request to a model can contain."""
    match value:
        case str() if not value.isascii():
            return value.encode("utf-16", "surrogatepass").decode("utf-16", "replace")
        case list():
            return [well_formed(item) for item in value]
        case dict():
            return {well_formed(key): well_formed(item) for key, item in value.items()}
    return value


def storable(text: str) -> str:
    return str(well_formed(text)).replace("\0", "\ufffd")


def clipped(text: str) -> str:
    return text if len(text) <= _MAX_SHOWN else f"{text[:_MAX_SHOWN]} [shortened]"


def shown(value: object) -> Any:
    with contextlib.suppress(ValueError):
        if len(text := encode("the value", value)) <= _MAX_SHOWN:
            return json.loads(text)
    return _NOT_SHOWN


@dataclass(frozen=True)
class ToolCall:
    """`output` makes the value to show from the recorded result. It raises ToolError for a recorded failure."""

    agent: str
    tool: str
    input: Any
    output: Callable[[Any], Any] = lambda result: result
    needs_approval: bool = False
    is_public: bool = True


class ToolError(Exception):
    pass


class Transcript:
    def __init__(self, ctx: Context, turn: Object) -> None:
        """`turn` has the fields that identify the turn in the run's state."""
        self.drafts: dict[Action, Object] = {}
        self.events: list[Object] = []
        self._ctx, self._turn, self._published = ctx, turn, 0
        self._open: dict[Handle[Any], ToolCall] = {}
        self._effects: list[str] = []

    def add(self, type: str, /, **fields: object) -> None:
        self.events.append({"type": type, "index": len(self.events), **fields})

    async def publish(self, name: str, *chunks: Object, status: str = "running") -> None:
        """A step that a Stop prevents leaves its events to the next one."""
        events, count = self.events[self._published :], len(self.events)

        async def write():  # type: ignore[no-untyped-def]  # an annotation would convert the result
            for event in (*events, *chunks):
                with contextlib.suppress(ValueError):  # readers take a large event from the result
                    write_chunk(event)
            return events

        with contextlib.suppress(StepFailed):
            await self._ctx.step(STEP + name, write)
        self._published = max(self._published, count)
        self._ctx.set_state(self._turn | {"status": status, "events": self._published})

    async def watch(self, handle: Handle[Any], call: ToolCall) -> None:
        id = handle._action.name
        self._open[handle] = call
        fields = {"agent": call.agent, "id": id, "tool": call.tool}
        self.add("tool-call", **fields, input=shown(call.input) if call.is_public else _NOT_SHOWN)
        await self.publish(f"call:{id}", *([{"type": "approval-request", **fields}] if call.needs_approval else []))
        await self._finish(handle)
        await self.publish(f"result:{id}")

    async def _finish(self, handle: Handle[Any]) -> None:
        call, action = self._open[handle], handle._action
        fields = {"agent": call.agent, "id": action.name}
        try:
            output = call.output(await handle)
            outcome = f"returned {json.dumps(output, default=str)}"
            self.add("tool-result", **fields, output=shown(output) if call.is_public else _NOT_SHOWN)
        except (ActionFailed, ToolError) as error:
            failure = getattr(error, "failure", None)
            reason = self._why_unsent(action) or "failed"
            outcome = _WITHDRAWN if reason == "withdrawn" else f"failed: {refusal(failure)}"
            self.add("tool-error", **fields, reason=reason)
        del self._open[handle]
        if action.kind == "call":
            self._effects.append(f"{call.tool}({json.dumps(call.input):.{MAX_NOTED}}): {outcome:.{MAX_NOTED}}")

    def _why_unsent(self, action: Action) -> str | None:
        if self._ctx._run._status(action.name) == "cancelled":
            return "withdrawn"
        failure = getattr(action.error, "failure", None)
        return _REFUSALS.get(str(failure.get("reason"))) if isinstance(failure, dict) else None

    def has_sent(self) -> bool:
        """Return whether a ledger call or child task of the turn may have been sent."""
        return any(a.kind in ("call", "child") and not self._why_unsent(a) for a in self._ctx._run.actions.values())

    def keep_drafts(self) -> None:
        """Add the text of the unfinished model requests to the answer. Only this process has it, so it is recorded."""
        run = self._ctx._run
        drafts = [
            draft | {kind: storable("".join(draft[kind])) for kind in ("text", "reasoning")}
            for action, draft in self.drafts.items()
            if not action.done
        ]
        if _DRAFTS in run.journal.starts or (drafts and not run.journal.replaying):
            for draft in run.start(run.create("value", _DRAFTS), drafts):
                self.add("response", **draft)

    async def settle(self) -> str:
        """Withdraw the unapproved calls of an interrupted turn and wait for the others. Return a note for the model."""
        for action in self._ctx._run.actions.values():
            action.given_up = True
        await self.publish("interrupted")
        for handle, call in list(self._open.items()):
            if handle._action.kind == "call":
                await self._finish(handle)
            else:
                self.add("tool-error", agent=call.agent, id=handle._action.name, reason="withdrawn")
        said = [event["text"] for event in self.events if event["type"] == "response" and event["text"]]
        effects = ["Its tool calls ended as follows.", *self._effects] if self._effects else []
        return "\n".join([*said, "[This answer was interrupted.]", *effects])


current: contextvars.ContextVar[Transcript | None] = contextvars.ContextVar("holdfast_transcript", default=None)


def begin_draft(step: Action) -> None:
    """In a chat, collect the text of the calling attempt. As on the page, its first piece replaces the last attempt's."""
    if transcript := current.get():
        drafts = transcript.drafts
        draft: Object = {"step": step.name, "text": [], "reasoning": []}

        def append(agent: str, kind: str, text: str) -> None:
            drafts[step], draft["agent"] = draft, agent
            draft[kind].append(text)

        on_text.set(append)


async def responded(agent: str, step: str, text: str, reasoning: str) -> None:
    """In a chat, publish a model's recorded response."""
    if (transcript := current.get()) and (text or reasoning):
        transcript.add("response", agent=agent, step=step, text=storable(text), reasoning=storable(reasoning))
        await transcript.publish(step)


async def watched(handle: Handle[Any], call: ToolCall | None) -> Any:
    """Return the result of a tool's step or ledger call. In a chat, publish its start and its outcome."""
    if call and (transcript := current.get()):
        await transcript.watch(handle, call)
    return await handle
