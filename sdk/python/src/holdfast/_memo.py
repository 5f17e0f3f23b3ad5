"""Records the result of a function that a framework calls in the task function, so that a replay does not call it.

Unlike a step, a memo need not be reached again. A later build may therefore add or remove such a function.
"""

import asyncio
import contextvars
import json
import logging
from collections import Counter
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, TypeVar

from ._values import MAX_PAYLOAD_BYTES, Object

if TYPE_CHECKING:
    from ._replay import Run

T = TypeVar("T")
log = logging.getLogger("holdfast")
_FIELD = "$agent"  # which masks hide as a whole
_MAX_BYTES = MAX_PAYLOAD_BYTES // 2  # the text is escaped once more


class _Call:
    """Calls return in the order in which they began, as they do on replay. Parallel steps are numbered by that order."""

    def __init__(self, queue: list["_Call"]) -> None:
        self.used_context, self.may_return, self._queue = False, asyncio.Event(), queue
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


_calls: contextvars.ContextVar[tuple[_Call, ...]] = contextvars.ContextVar("holdfast_memos", default=())


def note_action() -> None:
    """A function that starts durable work must do so again on replay."""
    for call in _calls.get():
        call.used_context = True
        call.leave()


class Memo:
    """One call of the function `name`. A retry that repeats the action `step` forgets it."""

    def __init__(self, run: "Run", name: str, step: str) -> None:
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
        journal = self._run.journal
        text = json.dumps({_FIELD: record} if record else {}, separators=(",", ":"))
        if len(text) > _MAX_BYTES:
            log.warning("the result of %s exceeds %d bytes, so a replay will call it again", self._key, _MAX_BYTES)
            return
        if len(text) > 2 * len(self._key) and (same := next((k for k, v in journal.memos.items() if v == text), None)):
            text = json.dumps({"same_as": same})  # instructions rarely change between requests
        if not self._run.closed and not self._run.has_ended:
            journal.memos[self._key] = text
            journal.add(journal={"type": "memo", "name": self._step, "key": self._key, "value": text})

    async def record(self, work: Callable[[], Awaitable[T]], dump: Callable[[T], Object | None], shared: Any) -> T:
        """Call `work` and save its result, unless `dump` returns None or the task depends on the call itself.

        That is the case if it has used the task's context, or has changed `shared`.
        """
        for outer in _calls.get():
            outer.leave()
        before, call = _snapshot(shared), _Call(self._run.memos.queue)
        token = _calls.set((*_calls.get(), call))
        try:
            result = await work()
            await call.may_return.wait()
        finally:
            call.leave()
            _calls.reset(token)
        if call.used_context:
            return result
        if _snapshot(shared) != before:
            log.warning("a replay will call %s again, because it has changed the agent's deps or context", self._key)
        elif (record := dump(result)) is not None:
            self.save(record)
        return result


def _snapshot(value: object) -> str:
    return repr(getattr(value, "__dict__", value))
