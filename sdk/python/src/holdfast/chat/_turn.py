"""A user's message with its answer, and the form in which the next run receives them."""

import base64
import json
import re
from dataclasses import dataclass, field
from typing import Any

from .._agents import transcript
from .._run._memo import note_action
from .._values._values import Object, plain, without_none
from ..errors import Fail

ID = re.compile(r"[A-Za-z0-9_.-]{1,100}")
_DATA_URL = re.compile(r"data:[^,]{0,200};base64,([A-Za-z0-9+/]*={0,2})")
IRREVERSIBLE = "this cannot be edited or regenerated, because an action may have been taken since; send a new message"
_MAX_PARTS = 100
_LEFT_OUT = "[This message could not be answered and is left out.]"


def is_id(value: object) -> bool:
    return isinstance(value, str) and bool(ID.fullmatch(value))


def _checked_part(part: Any) -> Object:
    match part:
        case {"type": "text", "text": str(text)}:
            return {"type": "text", "text": text}
        case {"type": "file", "mediaType": str(media_type), "url": str(url)}:
            # A link would let any user make the worker fetch an address, and may expire before the chat ends.
            if not (found := _DATA_URL.fullmatch(url)) or len(found[1]) % 4:
                raise ValueError("an attachment must be a data: URL in base64")
            name = {"filename": part["filename"]} if isinstance(part.get("filename"), str) else {}
            return {"type": "file", "mediaType": media_type or "application/octet-stream", "url": url} | name
    raise ValueError("a message may have only text and file parts")


def checked_message(message: Any) -> Object:
    """Return the known fields of a user's UIMessage. Raises ValueError."""
    match message:
        case {"id": str(id), "role": "user", "parts": list(parts)} if ID.fullmatch(id) and len(parts) <= _MAX_PARTS:
            parts = [part for part in map(_checked_part, parts) if part.get("text", "file").strip()]
            if not parts:
                raise ValueError("the message is empty")
            return {"id": id, "role": "user", "parts": parts}
    raise ValueError(f'a message needs the role "user", up to {_MAX_PARTS} parts and an id that matches {ID.pattern}')


@dataclass(frozen=True)
class Attachment:
    """A file that the user has sent. Its name and type are the browser's claims."""

    name: str | None
    media_type: str
    url: str = field(repr=False)
    """A data: URL."""

    @property
    def data(self) -> bytes:
        return base64.b64decode(self.url.partition(",")[2])


@dataclass
class Turn:
    """One message of the user, and the answer to it."""

    message: Object
    """The user's UIMessage."""
    context: Any = None
    """What the server passed to Chats.send(). Only the current turn has it."""
    history: list[Turn] = field(default_factory=list, repr=False)
    """The earlier turns, oldest first. A turn that is deleted from this list also leaves the page; see `window`."""
    items: list[Any] = field(default_factory=list, repr=False)
    """The answer as JSON, in the framework's own format, for the model requests of later turns."""
    status: str = "running"
    """Then "done", "stopped" or "failed"."""
    note: str = ""
    """What the model is told besides `items`: the text of say(), or what an interrupted turn did."""
    events: list[Object] = field(default_factory=list, repr=False)
    _is_suspect: bool = field(default=False, init=False, repr=False)
    _is_left_out: bool = field(default=False, init=False, repr=False)
    _window: list[Turn] | None = field(default=None, init=False, repr=False)
    _retry: str | None = field(default=None, init=False, repr=False)
    _sent: bool = field(default=True, init=False, repr=False)

    @property
    def window(self) -> list[Turn]:
        """The earlier turns that respond() gives the model, by default all. A change applies only to this turn."""
        if self._window is None:
            self._window = list(self.history)
        return self._window

    @window.setter
    def window(self, turns: list[Turn]) -> None:
        if not isinstance(turns, list) or not all(isinstance(turn, Turn) for turn in turns):
            raise TypeError("the window is a list of turns, as in turn.window = turn.history[-50:]")
        self._window = list(turns)

    def _for_model(self) -> list[Turn]:
        return self.history if self._window is None else self._window

    @property
    def text(self) -> str:
        """The text of the user's message. In `history`, a notice replaces a text that the model may have refused."""
        if self._is_left_out:
            return _LEFT_OUT
        return "\n".join(part["text"] for part in self.message["parts"] if part["type"] == "text")

    @property
    def attachments(self) -> list[Attachment]:
        """Empty for a failed turn and the stopped ones just before it: a refused file would fail every later turn."""
        files = [part for part in self.message["parts"] if part["type"] == "file" and not self._is_suspect]
        return [Attachment(part.get("filename"), part["mediaType"], part["url"]) for part in files]

    def say(self, text: str) -> None:
        """Add text to the answer that no durable agent has written."""
        self._transcript().add("response", agent="", step="", text=transcript.storable(text), reasoning="")
        self.note += f"\n{text}" if self.note else text

    def show(self, name: str, value: object) -> None:
        """Add the part `data-NAME` to the answer. The model does not see it. Raises ValueError."""
        self._transcript().add("data", name=name, data=plain("the value", value))

    def _transcript(self) -> transcript.Transcript:
        if (current := transcript.current.get()) is None or current.events is not self.events:
            raise Fail("only the function of the current turn can add to its answer", reason="invalid_use")
        note_action()
        return current


def dump(turn: Turn) -> Object:
    # As text, which keeps the order of keys and every character. Masks hide this field as a whole.
    private = json.dumps({"items": turn.items, "note": turn.note}, separators=(",", ":"), ensure_ascii=False)
    private = private.encode(errors="backslashreplace").decode()
    stored = {"message": turn.message, "status": turn.status, "events": turn.events[1:], "$agent": private}
    return stored | without_none(sent=turn._sent, retry=turn._retry)


def has_sent(stored: Object) -> bool:
    """Return whether a stored turn may have sent a ledger call. Release 0.4.0 did not record that."""
    return bool(stored.get("sent", True))


def _load(stored: Object) -> Turn:
    private = {} if stored["$agent"] == "[masked]" else json.loads(stored["$agent"])
    if "\\ud" in stored["$agent"]:
        private = transcript.well_formed(private)
    start = {"type": "turn-start", "index": 0, "turn": stored["message"]["id"], "message": stored["message"]}
    turn = Turn(stored["message"], status=stored["status"], events=[start, *stored["events"]], **private)
    turn._sent, turn._retry = has_sent(stored), stored.get("retry")
    return turn


def _bare_note(events: list[Object]) -> str:
    outcomes = {e["id"]: e.get("reason", "succeeded") for e in events if e["type"] in ("tool-result", "tool-error")}
    calls = (e for e in events if e["type"] == "tool-call")
    lines = (f"{e['tool']}({json.dumps(e['input']):.{transcript.MAX_NOTED}}): {outcomes.get(e['id'])}" for e in calls)
    return "\n".join(["[This answer was interrupted.]", *lines])


def load(stored: list[Object]) -> list[Turn]:
    """Leave out what a model may have refused since the last finished turn, or it would refuse every later request."""
    turns, is_suspect, is_refused = [_load(one) for one in stored], False, False
    for turn in reversed(turns):
        if turn.status == "done":
            is_suspect = is_refused = False
        elif is_refused:
            turn.note = _bare_note(turn.events)
        if turn.status == "failed":
            is_suspect = True
            is_refused |= not any(event.get("agent") for event in turn.events)
        turn._is_suspect, turn._is_left_out = is_suspect, is_refused
    return turns
