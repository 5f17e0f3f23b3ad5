"""Makes room in a full history. Each removal leaves a notice that the page and the model both see."""

import json

from .._agents.task import log
from .._agents.transcript import clipped, shown
from .._values import _json
from .._values._values import Object, dumps

_SLACK_BYTES = 5000
_GAP = {"type": "text", "text": "[Earlier messages were removed, because the chat was full.]"}
_SHORTENED = "[This answer was shortened, because the chat was full. These were its events.]"


def size(value: object) -> int:
    return _json.size(dumps(value)) + 1  # with a comma


def _with_parts(turn: Object, parts: list[Object]) -> Object:
    return turn | {"message": turn["message"] | {"parts": parts}}


def _without_files(turn: Object) -> Object:
    def notice(file: Object) -> Object:
        name = file.get("filename", file["mediaType"])
        return {"type": "text", "text": f"[The attachment {name:.200} was removed, because the chat was full.]"}

    return _with_parts(turn, [notice(part) if part["type"] == "file" else part for part in turn["message"]["parts"]])


def _short(fields: Object) -> Object:
    texts = {key: clipped(fields[key]) for key in ("text", "reasoning") if key in fields}
    return fields | texts | ({"data": shown(fields["data"])} if "data" in fields else {})


def _shortened(turn: Object) -> Object:
    """The events take the place of the framework's record, so that the model still knows of each tool call."""
    if size(_without_files(turn)) <= _json.MAX_PAYLOAD_BYTES // 16:
        return turn
    events = [_short(event) for event in turn["events"]]
    private = json.dumps({"items": [], "note": f"{_SHORTENED}\n{dumps(events)}"}, ensure_ascii=False)
    return _with_parts(turn, [_short(part) for part in turn["message"]["parts"]]) | {
        "events": events,
        "$agent": private,
    }


def trimmed(chat: str, turns: list[Object], message: Object | None = None) -> list[Object]:
    """Return stored turns that fit into a run's input.

    For a new `message`, remove only attachments, and leave room to pass the conversation to a tool.
    """
    limit = _json.MAX_PAYLOAD_BYTES
    excess = before = size(turns) + (size(message) + limit // 16 if message else _SLACK_BYTES) - limit
    turns = list(turns)
    for shrink in (_without_files,) if message else (_shortened, _without_files):
        for index, turn in enumerate(turns):
            if excess > 0 and (saved := size(turn) - size(smaller := shrink(turn))) > 0:
                turns[index], excess = smaller, excess - saved
    if excess > 0 and not message:
        while excess > 0:
            excess -= size(turns.pop(0))
        turns[:1] = [_with_parts(turn, [_GAP, *turn["message"]["parts"]]) for turn in turns[:1]]
    if excess < before:
        log.warning("chat %s is full, so %d bytes were removed from its history", chat, before - excess)
    return turns
