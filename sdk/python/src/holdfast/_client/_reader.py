"""One thread and one consumer that read the results topic for all waits of a client."""

import contextlib
import itertools
import logging
import threading
import time
from collections import deque
from collections.abc import Callable
from concurrent.futures import Future, InvalidStateError
from dataclasses import dataclass, field, replace

import msgpack  # type: ignore[import-untyped]
from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, KafkaException, Message, TopicPartition

from .. import events
from .._values import _json
from ..api import ResultGone, TaskNotFound
from ..errors import HoldfastError
from ..events import Event
from ._consumer import WatchedConsumer
from ._recent import Offsets, Recent, position
from ._topics import Partition, ResultTopics

REFRESH_SECONDS = 5
SEARCH_SECONDS = 60
_QUEUED_SECONDS = 86_400
_CONNECT_SECONDS = 30
_IDLE_SECONDS = 10
_POLL_SECONDS = 0.01
_ENDS = (events.RunSucceeded, events.RunFailed, events.RunCancelled)


def decode(message: Message) -> Event:
    if message.error():
        raise KafkaException(message.error())
    value = message.value() or b""
    try:
        return events.parse(_json.parse(value.decode()) if value.startswith(b"{") else msgpack.unpackb(value))
    except (ValueError, TypeError, KeyError) as error:
        raise HoldfastError(f"the record at {message.partition()}:{message.offset()} is not a result event") from error


def is_group_denied(message: Message) -> bool:
    """librdkafka looks for a group coordinator even if the consumer never joins, and reads without one."""
    error = message.error()
    return error is not None and error.code() == KafkaError.GROUP_AUTHORIZATION_FAILED


def is_takeover(message: Message) -> bool:
    """Whether it is `installation.replaced`. The partition's earlier events are those of another database."""
    return not message.key() and "holdfast-submission" in dict(message.headers() or ())


def settle(future: Future[Event], outcome: Event | Exception) -> None:
    with contextlib.suppress(InvalidStateError):  # cancelled, or answered from the other source
        if isinstance(outcome, Exception):
            future.set_exception(outcome)
        else:
            future.set_result(outcome)


@dataclass(eq=False)
class Wait:
    """Resolves `future` with the event that ends the task's most recent run, or that rejects the request."""

    tenant_id: str
    task_id: str
    request_id: str | None
    start: Offsets
    future: Future[Event] = field(default_factory=Future)
    replaces: bool = False
    """The task may have other runs. The record was sent twice, and the duplicate's event names its own run."""
    handler: str | None = None
    """Of a submission. Runs of other handlers are not its own, and may end before it is rejected."""
    retried: str | None = None
    """The run that had ended before a retry. Its events may be published after the retry was sent."""
    has_timeout: bool = False
    """The caller or the API will end the wait."""
    run_id: str | None = None
    """The run that holdfast named when it reported the request as a duplicate."""
    started_run: bool | None = None
    """Whether a run that has ended came from this request. None until an event has said so."""
    began: float = field(default_factory=time.monotonic)
    partitions: set[Partition] = field(default_factory=set)
    seen: dict[Partition | str | None, Event] = field(default_factory=dict)
    """The last event by partition, or by run if the request replaces one."""

    def see(self, message: Message, partition: Partition, offset: int) -> None:
        if offset < self.start.get(partition, 0):
            return
        self.start[partition] = offset + 1
        if is_takeover(message):
            self.seen.pop(partition, None)
            return
        event = decode(message)
        if event.tenant_id != self.tenant_id:
            return
        if isinstance(event, events.SubmissionDuplicate):
            if self.request_id and event.raw.get("submission", {}).get("request_id") == self.request_id:
                if not self.replaces and self.run_id is None:
                    logging.getLogger("holdfast").warning(
                        'the submission is a duplicate; task "%s" already has run %s', self.task_id, event.run_id
                    )
                self.run_id = event.run_id
        elif self._is_refusal(event):
            settle(self.future, event)
        elif event.type.startswith("run.") and event.run_id != self.retried and not self._is_foreign(message):
            if not self.started_run and (origin := dict(message.headers() or ()).get("holdfast-submission")):
                self.started_run = origin == (self.request_id or "").encode()
            self.partitions.add(partition)
            self.seen[event.run_id if self.replaces else partition] = event

    def _is_foreign(self, message: Message) -> bool:
        handler = dict(message.headers() or ()).get("handler")
        return bool(self.handler and handler and handler != self.handler.encode())

    def _is_refusal(self, event: Event) -> bool:
        if not isinstance(event, events.SubmissionRejected) or self.request_id is None:
            return False
        return bool(event.raw.get("failure", {}).get("request_id") == self.request_id)

    def latest(self) -> Event | None:
        if self.replaces:
            event = self.seen.get(self.run_id)
            while isinstance(event, events.RunContinued) and event.continued_as in self.seen:
                event = self.seen[event.continued_as]
            return event
        if self.handler and self.started_run is False and not self.joined:
            return None  # the submission may yet be refused for its input
        return max(self.seen.values(), key=lambda event: event.time, default=None)

    @property
    def joined(self) -> bool:
        """Whether the wait is for a task that existed before it."""
        return self.request_id is None or (self.run_id is not None and not self.replaces)

    def give_up(self) -> None:
        """End a fruitless search without a timeout. Kafka alone cannot tell a queued task from an unknown one."""
        if self.has_timeout or self.request_id or self.seen or time.monotonic() - self.began < SEARCH_SECONDS:
            return
        task, advice = f'task "{self.task_id}"', "pass a timeout to wait longer, or give the client the HTTP API"
        if self.run_id is None:
            problem = "has had no event in Kafka for a minute: it is unknown, expired or still queued"
            settle(self.future, TaskNotFound(f"{task} {problem}; {advice}"))
        elif time.time() - int(self.run_id.replace("-", "")[:12], 16) / 1000 > _QUEUED_SECONDS:  # UUIDv7
            problem = "is over a day old and has no event in Kafka: its result has expired, or it is still queued"
            settle(self.future, ResultGone(f"{task} {problem}; {advice}"))


class Reader:
    """Thread-safe. A wait joins the current pass over the topic if the recent records reach back to its start.
    The others share the next pass.

    Every partition is read, because a new partition or route moves a task's later events. The thread ends when idle.
    """

    def __init__(self, topics: ResultTopics, consumer: Callable[[], WatchedConsumer]) -> None:
        self._topics, self._open = topics, consumer
        self._lock = threading.Lock()
        self._new: list[Wait] = []
        self._thread: threading.Thread | None = None
        self._closing = False
        self._added = threading.Event()
        self._done: deque[Wait] = deque()
        # The rest belongs to the thread.
        self._waits: dict[bytes, set[Wait]] = {}
        self._changed: set[Wait] = set()
        self._cursor: Offsets = {}
        self._recent: Recent | None = None  # None before the first pass
        self._scanning: set[Partition] = set()  # partitions whose end this pass has not reached
        self._behind: set[Partition] = set()

    def add(self, wait: Wait) -> None:
        wait.future.add_done_callback(lambda _: self._done.append(wait))
        with self._lock:
            self._new.append(wait)
            self._added.set()
            if self._thread is None:
                self._thread = threading.Thread(target=self._run, name="holdfast-results", daemon=True)
                self._thread.start()

    def close(self) -> None:
        self._closing = True
        if thread := self._thread:
            thread.join(REFRESH_SECONDS * 2)

    def _run(self) -> None:
        with contextlib.ExitStack() as cleanup:
            try:
                self._follow(cleanup)
            except Exception as error:
                with self._lock:
                    for wait in [*self._new, *(wait for waits in self._waits.values() for wait in waits)]:
                        settle(wait.future, error)
                    self._new, self._waits, self._changed, self._thread = [], {}, set(), None
                    self._recent = None
                    self._done.clear()

    def _follow(self, cleanup: contextlib.ExitStack) -> None:
        consumer = cleanup.enter_context(contextlib.closing(self._open()))
        partitions: set[Partition] = set()
        refreshed = 0.0
        opened = busy = time.monotonic()
        while not self._closing:
            if consumer.stranded:
                cleanup.close()
                consumer = cleanup.enter_context(contextlib.closing(self._open()))
                self._assign(consumer)
            now, known = time.monotonic(), partitions
            if not partitions or now - refreshed > REFRESH_SECONDS:
                with contextlib.suppress(KafkaException):  # an outage only prolongs the waits
                    partitions = self._topics.partitions(consumer, REFRESH_SECONDS) or known
                refreshed = now
                if not partitions and now - opened > _CONNECT_SECONDS:
                    problem = f"no answer from Kafka about {self._topics.name}"
                    raise KafkaException(KafkaError(KafkaError._TIMED_OUT, problem))
                if not self._scanning:
                    for wait in itertools.chain(*self._waits.values()):
                        wait.give_up()
            while self._done:
                self._remove(self._done.popleft())
            with self._lock:
                self._added.clear()
                self._new = [wait for wait in self._new if not wait.future.done()]
                if self._waits or self._new:
                    busy = now
                elif now - busy > _IDLE_SECONDS:
                    self._thread = self._recent = None
                    return
                joining, starting = self._admit() if partitions else ([], [])
            for wait in joining:
                self._join(wait)
            if starting or (self._recent and partitions != known):
                self._begin_pass(consumer, partitions, starting)
            messages = consumer.consume(2000, 0)
            for message in messages:
                self._take(message)
            if not self._scanning:
                self._decide()
            if not messages:
                self._added.wait(_POLL_SECONDS)
        raise HoldfastError("the client was closed during the wait")

    def _admit(self) -> tuple[list[Wait], list[Wait]]:
        """Take the new waits that can join this pass, and those that begin the next. The caller holds the lock."""
        # A pass that lost its waits before it reached the end may still have far to go.
        recent = self._recent if self._waits or not self._scanning else None
        joining: list[Wait] = []
        older: list[Wait] = []
        for wait in self._new:
            (joining if recent and recent.covers(wait.start) else older).append(wait)
        if self._waits and self._scanning:
            self._new = older
            return joining, []
        self._new = []
        return joining, older

    def _join(self, wait: Wait) -> None:
        key = wait.task_id.encode()
        self._waits.setdefault(key, set()).add(wait)
        if self._recent:
            for message in itertools.chain(filter(is_takeover, self._recent.of(b"")), self._recent.of(key)):
                self._show(wait, message)

    def _remove(self, wait: Wait) -> None:
        key = wait.task_id.encode()
        self._changed.discard(wait)
        if waits := self._waits.get(key):
            waits.discard(wait)
            if not waits:
                del self._waits[key]

    def _begin_pass(self, consumer: Consumer, partitions: set[Partition], new: list[Wait]) -> None:
        starts = [wait.start for wait in new] + ([self._cursor] if self._waits or not new else [])
        self._cursor = {p: min(start.get(p, OFFSET_BEGINNING) for start in starts) for p in partitions}
        self._recent = Recent(self._cursor)
        for wait in new:
            self._join(wait)
        self._assign(consumer)

    def _assign(self, consumer: Consumer) -> None:
        self._scanning = set(self._cursor)
        consumer.assign([TopicPartition(*p, offset) for p, offset in self._cursor.items()])

    def _take(self, message: Message) -> None:
        partition, offset = position(message)
        if error := message.error():
            if error.code() == KafkaError._PARTITION_EOF:
                self._scanning.discard(partition)
                self._behind.discard(partition)
            elif not is_group_denied(message):
                raise KafkaException(error)
            return
        self._cursor[partition] = offset + 1
        self._behind.add(partition)
        if self._recent:
            self._recent.add(message)
        keys = self._waits if is_takeover(message) else [message.key() or b""]
        for wait in itertools.chain.from_iterable(self._waits.get(key, ()) for key in keys):
            self._show(wait, message)

    def _show(self, wait: Wait, message: Message) -> None:
        self._changed.add(wait)
        try:
            wait.see(message, *position(message))
        except HoldfastError as problem:
            settle(wait.future, problem)

    def _decide(self) -> None:
        # An end counts only at the end of its partition, because a retry may follow it.
        for wait in [wait for wait in self._changed if self._behind.isdisjoint(wait.partitions)]:
            self._changed.remove(wait)
            latest = wait.latest()
            if isinstance(latest, _ENDS):
                settle(wait.future, latest)
            elif latest is None and wait.request_id and wait.joined and not wait.future.done():
                self._remove(wait)
                self.add(replace(wait, request_id=None, start={}))  # it may have ended long ago
