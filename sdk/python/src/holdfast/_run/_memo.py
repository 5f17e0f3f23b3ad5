"""Records the result of a function that a framework calls in the task function, so that a replay does not call it.

Unlike a step, a memo need not be reached again. A later build may therefore add or remove such a function.
"""

import asyncio
import contextlib
import contextvars
import dataclasses
import json
from collections import Counter, deque
from collections.abc import AsyncIterator, Callable, Iterator
from dataclasses import dataclass, field
from typing import Any

from .._values._values import MAX_PAYLOAD_BYTES, Object
lazy from ._replay import Run

_FIELD = "$agent"  # which masks hide as a whole
_MAX_DEPTH = 8
_DATA_MODULES = ("builtins", "collections", "datetime", "decimal", "fractions", "pathlib", "types", "uuid")


def _state(value: Any, depth: int = 0) -> object:
    """A connection counts by its identity, because using it changes it."""
    has_fields = dataclasses.is_dataclass(value) or hasattr(type(value), "model_fields_set")
    if depth > _MAX_DEPTH:
        return id(value)
    if isinstance(value, dict):
        return [(key, _state(item, depth + 1)) for key, item in list(value.items())]
    if isinstance(value, list | tuple | set | deque):
        return [_state(item, depth + 1) for item in list(value)]
    if (has_fields or not depth) and hasattr(value, "__dict__"):
        return _state(vars(value), depth)
    is_data = has_fields or hasattr(type(value), "__attrs_attrs__") or type(value).__module__ in _DATA_MODULES
    return repr(value) if is_data else id(value)


class Watch:
    """Notices changes to an agent's deps."""

    def __init__(self, shared: object) -> None:
        self._shared, self._before = shared, _state(shared)

    def has_changed(self) -> bool:
        return _state(self._shared) != self._before

    def restart(self) -> None:
        self._before = _state(self._shared)


class _Call:
    """Calls return in the order in which they began, as they do on replay. Parallel steps are numbered by that order."""

    def __init__(self, queue: list[_Call], on_action: Callable[[], None]) -> None:
        self.on_action, self.may_return, self._queue = on_action, asyncio.Event(), queue
        queue.append(self)
        queue[0].may_return.set()

    def leave(self) -> None:
        if self in self._queue:
            self._queue.remove(self)
        for call in (self, *self._queue[:1]):
            call.may_return.set()


@dataclass
class Calls:
    """Of one execution of a task function."""

    counts: Counter[str] = field(default_factory=Counter)
    queue: list[_Call] = field(default_factory=list)
    _watches: set[Watch] = field(default_factory=set)

    @contextlib.contextmanager
    def watching(self, shared: object) -> Iterator[Watch]:
        self._watches.add(watch := Watch(shared))
        try:
            yield watch
        finally:
            self._watches.remove(watch)

    @contextlib.contextmanager
    def unwatched(self) -> Iterator[None]:
        """For a recorded change, which must not be blamed on a function that runs in parallel."""
        unchanged = [watch for watch in self._watches if not watch.has_changed()]
        yield
        for watch in unchanged:
            watch.restart()


_calls: contextvars.ContextVar[tuple[_Call, ...]] = contextvars.ContextVar("holdfast_memos", default=())


def note_action() -> None:
    """A function that starts durable work must do so again on replay."""
    for call in _calls.get():
        call.on_action()
        call.leave()


class Memo:
    """One call of the function `name`. A retry that repeats the action `step` forgets it."""

    def __init__(self, run: Run, name: str, step: str) -> None:
        run.memos.counts[name] += 1
        self._run, self._key, self._step = run, f"{name}#{run.memos.counts[name]}", step

    def find(self) -> Object | None:
        record = self._read(self._key)
        return self._read(record["same_as"]) if record and "same_as" in record else record

    def _read(self, key: str) -> Object | None:
        stored = json.loads(self._run.journal.memos.get(key, "null"))
        record = stored.get(_FIELD, stored) if isinstance(stored, dict) else None
        return record if isinstance(record, dict) else None

    def save(self, record: Object) -> None:
        """Raises TypeError for a record that is too large."""
        journal = self._run.journal
        text = json.dumps({_FIELD: record} if record else {}, separators=(",", ":"))
        if len(text) > MAX_PAYLOAD_BYTES:
            raise TypeError(f"it exceeds {MAX_PAYLOAD_BYTES} bytes")
        if len(text) > 2 * len(self._key) and (same := next((k for k, v in journal.memos.items() if v == text), None)):
            text = json.dumps({"same_as": same})  # instructions rarely change between requests
        if not self._run.closed and not self._run.has_ended:
            journal.memos[self._key] = text
            journal.add(journal={"type": "memo", "name": self._step, "key": self._key, "value": text})

    @contextlib.asynccontextmanager
    async def calling(self, on_action: Callable[[], None]) -> AsyncIterator[None]:
        """Surrounds the call. `on_action` precedes each use of the task's context, and may raise to prevent it."""
        for outer in _calls.get():
            outer.leave()
        call = _Call(self._run.memos.queue, on_action)
        token = _calls.set((*_calls.get(), call))
        try:
            yield
            await call.may_return.wait()
        finally:
            call.leave()
            _calls.reset(token)
