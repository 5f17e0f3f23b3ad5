"""Chunks, states and replies: the values that a run shows while it is going on."""

import asyncio
import contextlib
import contextvars
import logging
import threading
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from typing import Any

from .._values import _forms, _json
from .._values._values import Receiver, TooLarge, choose_for, dumps, encode, is_plain_for
from ..errors import Fail
from ..records import KafkaRecord

log = logging.getLogger("holdfast")
REPLY = "$reply:"
_MAX_BYTES = 250_000
_MAX_QUEUED_CHUNKS = 64  # from the threads of one attempt to the event loop


def _too_large(what: str) -> ValueError:
    return ValueError(f"{what} exceeds {_MAX_BYTES} bytes; store it elsewhere and pass a reference")


def _limited(what: str, text: str) -> str:
    if _json.size(text) > _MAX_BYTES:
        raise _too_large(what)
    return text


def encode_state(value: object, receiver: Receiver | None = None) -> str:
    """Return JSON text that PostgreSQL can store. `receiver` is for progress, which is read back. Raises ValueError."""
    what = receiver.what if receiver else "the state"
    try:
        if receiver:
            return _limited(what, encode(what, value, None, (_forms.Form(secrets="refuse"),), receiver))
        return _limited(what, encode(what, value))
    except TooLarge:
        raise _too_large(what) from None


def encode_message(what: str, value: object, receiver: Receiver | None = None) -> str:
    """Return the JSON text of a chunk or reply, which may contain any character. Raises ValueError."""
    if not isinstance(value, str) and not is_plain_for(receiver, value):
        try:
            forms = (_forms.Form(secrets="mask", tags=False),)
            _, value = choose_for(receiver, _forms.without_iterators(value), None, forms)
            _json.check_storable(value, any_text=True)
        except _json.Unstorable as error:
            raise ValueError(f"{what} cannot be sent as JSON: {error}") from None
    return _limited(what, dumps(value))


class ChunkWriter:
    """Passes the chunks of one attempt to `send`, in order and on the event loop. Thread-safe."""

    def __init__(self, send: Callable[[str], None]) -> None:
        self._send = send
        self._loop, self._thread = asyncio.get_running_loop(), threading.get_ident()
        self._slots: threading.Semaphore | None = None
        self._queued: list[tuple[str, threading.Semaphore]] = []

    def __call__(self, value: object) -> None:
        text = encode_message("the chunk", value)
        if threading.get_ident() == self._thread:
            self.flush()
            self._send(text)
            return
        slots = self._slots = self._slots or threading.Semaphore(_MAX_QUEUED_CHUNKS)
        slots.acquire()
        self._queued.append((text, slots))
        self._loop.call_soon_threadsafe(self.flush)

    def flush(self) -> None:
        """Call it on the event loop. In newer Pythons, the result of a quick thread can overtake its callbacks."""
        for _ in range(len(self._queued)):
            text, slots = self._queued.pop(0)
            slots.release()
            self._send(text)


writer: contextvars.ContextVar[Callable[[object], None] | None] = contextvars.ContextVar(
    "holdfast_chunks", default=None
)


@contextlib.contextmanager
def in_tool(name: str) -> Iterator[None]:
    """Drop the chunks of a tool. An exception would make the outcome of its call unknown."""
    warned = False

    def drop(_: object) -> None:
        nonlocal warned
        if not warned:
            log.warning("tool %s called write_chunk(); only a step's chunks reach the stream", name)
        warned = True

    token = writer.set(drop)
    try:
        yield
    finally:
        writer.reset(token)


def write_chunk(value: object) -> None:
    """Send a value, such as a model's token, to the readers of the run's stream. It never waits for them.

    Call it in a step. If the step is retried, readers are told to discard its chunks. Raises ValueError if the value
    has no JSON form or exceeds 250,000 bytes, and Fail outside a step. In a tool it only logs a warning.
    """
    current = writer.get()
    if current is None:
        raise Fail("write_chunk() can be used only inside a step", reason="invalid_use")
    current(value)


@dataclass(frozen=True)
class Request[T]:
    """A signal whose sender may be waiting for a reply."""

    payload: T
    _reply: Callable[[object], Any] = field(repr=False, compare=False)
    record: KafkaRecord | None = None
    """The Kafka record whose value is the payload, if a source sent the signal."""

    def reply(self, value: object = None) -> None:
        """Answer the sender, with the next commit. Only the first reply counts. Raises ValueError above 250,000 bytes."""
        self._reply(value)
