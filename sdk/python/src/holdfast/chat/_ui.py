"""Turns the events of a turn into the UI messages and UI message chunks of the Vercel AI SDK."""

import re
from collections.abc import Iterator

from .._values._values import Object

FAILED = "The answer failed. Check any action that it shows before you ask again."
_KINDS = ("reasoning", "text")
# The text of an error may reveal internals, so a browser gets only its kind.
_TOOL_ERRORS = {
    "denied": "The call was denied.",
    "expired": "The call was not approved in time.",
    "withdrawn": "The call was withdrawn.",
    "failed": "The call failed.",
}


def answer_id(turn: str) -> str:
    return f"{turn}:answer"


def _written_by(event: Object) -> Object:
    return {"providerMetadata": {"holdfast": {"agent": event["agent"]}}} if event.get("agent") else {}


def answer_message(turn: str, events: list[Object]) -> Object:
    """Return the assistant's message of a turn that has begun."""
    parts: list[Object] = []
    calls: dict[str, Object] = {}
    for event in events:
        match event:
            case {"type": "response"}:
                parts.append({"type": "step-start"})
                parts += [
                    {"type": k, "text": event[k], "state": "done"} | _written_by(event) for k in _KINDS if event[k]
                ]
            case {"type": "tool-call", "id": id}:
                calls[id] = {"type": f"tool-{event['tool']}", "toolCallId": id, "input": event["input"]}
                calls[id]["state"] = "input-available"
                parts.append(calls[id])
            case {"type": "tool-result", "id": id} if id in calls:
                calls[id].update(state="output-available", output=event["output"])
            case {"type": "tool-error", "id": id} if id in calls:
                calls[id].update(state="output-error", errorText=_TOOL_ERRORS[event["reason"]])
            case {"type": "data"}:
                parts.append({"type": f"data-{event['name']}", "data": event["data"]})
    metadata = {"turn": turn, "status": events[-1].get("status", "running"), "events": events[-1]["index"] + 1}
    return {"id": answer_id(turn), "role": "assistant", "metadata": metadata, "parts": parts}


class Renderer:
    """Text is first shown as a preview from the stream. The recorded response confirms or replaces it."""

    def __init__(self, turn: str, shown: int = 0) -> None:
        """The browser already has the first `shown` events."""
        self.turn, self.count, self.ended, self._shown = turn, 0, False, shown
        self.open_calls: set[str] = set()
        self._recorded: set[str] = set()
        self._step: str | None = None
        self._preview: dict[str, str] = {}
        self._is_stale = False
        self.waiting: str | None = None

    def start(self) -> Object:
        return {"type": "start", "messageId": answer_id(self.turn), "messageMetadata": {"turn": self.turn}}

    def wait(self, reason: str | None) -> Iterator[Object]:
        if reason != self.waiting:
            self.waiting = reason
            yield {"type": "message-metadata", "messageMetadata": {"waiting": reason}}

    def finish(self, status: str, error: str = FAILED) -> Iterator[Object]:
        self.ended = True
        yield from self._discard()
        yield from self.wait(None)
        yield {"type": "message-metadata", "messageMetadata": {"status": status, "events": self.count}}
        yield {"type": "error", "errorText": error} if status == "failed" else {"type": "finish"}

    def preview(self, step: str, index: int, chunk: Object) -> Iterator[Object]:
        """A browser can discard only its last step, so one step at a time has a preview."""
        step = _without_link(step)
        if index == 0 and (self._is_stale or step == self._step):
            yield from self._discard()
        if index == 0 and self._step is None and step not in self._recorded:
            self._step, self._is_stale = step, False
            yield {"type": "start-step"}
        if step == self._step and not self._is_stale:
            yield from self._append(chunk["type"], chunk["text"], chunk)

    def reset(self, step: str) -> None:
        """The text stays until something replaces it, because Stop also resets the step."""
        self._is_stale |= _without_link(step) == self._step

    def _discard(self) -> Iterator[Object]:
        if self._preview:
            yield {"type": "reset-step"}
        self._step, self._preview = None, {}

    def _append(self, kind: str, text: str, source: Object) -> Iterator[Object]:
        if kind not in self._preview:
            yield {"type": f"{kind}-start", "id": kind} | _written_by(source)
        self._preview[kind] = self._preview.get(kind, "") + text
        yield {"type": f"{kind}-delta", "id": kind, "delta": text}

    def apply(self, event: Object) -> Iterator[Object]:
        if event["index"] >= self.count and not self.ended:
            self.count = event["index"] + 1
            chunks = list(self._render(event))
            if self.count > self._shown or self.ended:
                yield from chunks

    def _response(self, event: Object) -> Iterator[Object]:
        self._recorded.add(event["step"])
        if not self._preview or not all(event[kind].startswith(text) for kind, text in self._preview.items()):
            yield from self._discard()
            yield {"type": "start-step"}
        for kind in _KINDS:
            if rest := event[kind].removeprefix(self._preview.get(kind, "")):
                yield from self._append(kind, rest, event)
        yield from ({"type": f"{kind}-end", "id": kind} for kind in self._preview)
        self._step, self._preview = None, {}

    def _render(self, event: Object) -> Iterator[Object]:
        match event:
            case {"type": "response"}:
                yield from self._response(event)
            case {"type": "tool-call", "id": id, "tool": tool}:
                self.open_calls.add(id)
                yield from self._discard()
                yield {"type": "tool-input-available", "toolCallId": id, "toolName": tool, "input": event["input"]}
            case {"type": "tool-result", "id": id} if id in self.open_calls:
                self.open_calls.remove(id)
                yield {"type": "tool-output-available", "toolCallId": id, "output": event["output"]}
            case {"type": "tool-error", "id": id} if id in self.open_calls:
                self.open_calls.remove(id)
                yield {"type": "tool-output-error", "toolCallId": id, "errorText": _TOOL_ERRORS[event["reason"]]}
            case {"type": "data"}:
                yield from self._discard()
                yield {"type": f"data-{event['name']}", "data": event["data"]}
            case {"type": "turn-end"}:
                yield from self.finish(event["status"])


def _without_link(step: str) -> str:
    return re.sub(r"@\d+$", "", step)
