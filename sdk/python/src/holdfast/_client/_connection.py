"""The Kafka handles of one client in one process."""

import ctypes
import logging
import math
import os
import threading
import time
import weakref

from confluent_kafka import Consumer, KafkaError, KafkaException, Message, Producer, TopicPartition

from .._values._values import Object
from ._consumer import WatchedConsumer
from ._poller import Poller
from ._reader import Reader
from ._recent import Offsets
from ._topics import Partition, ResultTopics

_REQUEST_SECONDS = 30
_QUIET_SECONDS = 60
_ELECTION = (KafkaError.NOT_LEADER_FOR_PARTITION, KafkaError.LEADER_NOT_AVAILABLE, KafkaError.OFFSET_NOT_AVAILABLE)
_reported: dict[int, float] = {}
_connections: weakref.WeakSet[Connection] = weakref.WeakSet()


def _report(error: KafkaError) -> None:
    """Log each kind of error once a minute; librdkafka repeats it at every reconnection."""
    if time.monotonic() - _reported.get(error.code(), -math.inf) > _QUIET_SECONDS:
        _reported[error.code()] = time.monotonic()
        logging.getLogger("holdfast").warning("Kafka: %s", error.str())


def delivery_error(error: KafkaError | None, message: Message) -> KafkaError | None:
    """Return the error of a delivery report. A success without an offset is only librdkafka's inference."""
    offset = message.offset()
    if error is None and (offset is None or offset < 0):
        return KafkaError(KafkaError._NO_OFFSET, "Kafka reported no offset for the record, and may not have stored it")
    return error


def _abandon_inherited() -> None:
    # Destroying a handle joins its threads, which a forked child does not have.
    for connection in _connections:
        ctypes.pythonapi.Py_IncRef(ctypes.py_object(connection))


if hasattr(os, "fork"):
    os.register_at_fork(after_in_child=_abandon_inherited)


def _refresh_token(handle: Consumer | Producer) -> None:
    """Before confluent-kafka 2.13, only a poll calls oauth_cb. A consumer must have no partitions."""
    handle.poll(0)


def _consumer[C: Consumer](kind: type[C], kafka: Object, properties: Object) -> C:
    defaults = {
        "group.id": "holdfast-client",
        "auto.offset.reset": "earliest",
        "fetch.wait.max.ms": 100,
        "queued.max.messages.kbytes": 16384,
        "max.poll.interval.ms": 86_400_000,  # the caller of events() works between polls
    }
    fixed = {"enable.auto.commit": False, "isolation.level": "read_committed"}
    consumer = kind(defaults | kafka | fixed | properties)
    _refresh_token(consumer)
    return consumer


def end_offset(consumer: Consumer, partition: Partition, deadline: float) -> int:
    """Wait out a leader election, which librdkafka does not do for this request."""
    while True:
        try:
            left = max(0.001, deadline - time.monotonic())
            return int(consumer.get_watermark_offsets(TopicPartition(*partition), left)[1])
        except KafkaException as error:
            if error.args[0].code() not in _ELECTION or time.monotonic() >= deadline:
                raise
        time.sleep(0.05)


class Connection:
    """Thread-safe. Each handle is opened on first use."""

    def __init__(self, kafka: Object, results: ResultTopics) -> None:
        self._kafka = kafka = {"log_level": 7 if "debug" in kafka else 0, "error_cb": _report, **kafka}
        self._results = results
        self._lock, self._offsets_lock = threading.Lock(), threading.Lock()
        self._offsets_used_by: set[str] = set()
        self._producer: Producer | None = None
        self._answered = 0.0  # when the producer was opened or last got metadata
        self._lookup: Consumer | None = None
        self._offsets: tuple[float, Offsets] = -math.inf, {}
        self.reader = Reader(results, lambda: _consumer(WatchedConsumer, kafka, {"enable.partition.eof": True}))
        self.poller: Poller | None = None
        _connections.add(self)

    def close(self) -> None:
        if self.poller:
            self.poller.close()
        self.reader.close()
        with self._offsets_lock:
            self._close_lookup()

    def _close_lookup(self) -> None:
        if self._lookup is not None:
            self._lookup.close()
        self._lookup = None

    def consumer(self, properties: Object) -> WatchedConsumer:
        return _consumer(WatchedConsumer, self._kafka, properties)

    def producer(self) -> Producer:
        with self._lock:
            if self._producer is None:
                defaults = {
                    "message.timeout.ms": _REQUEST_SECONDS * 1000,
                    "linger.ms": 0,
                    "allow.auto.create.topics": False,
                }
                fixed = {
                    "enable.idempotence": True,
                    # Otherwise librdkafka can report a refused record as delivered, if the next request succeeds.
                    "max.in.flight.requests.per.connection": 1,
                    "partitioner": "murmur2_random",
                }
                self._producer = Producer(defaults | self._kafka | fixed)
                self._answered = time.monotonic()
            return self._producer

    def note_failure(self, producer: Producer) -> None:
        """Replace a producer that stays silent. It may be stranded like a WatchedConsumer, but is not always polled."""
        with self._lock:
            if producer is self._producer and time.monotonic() - self._answered >= _REQUEST_SECONDS:
                self._producer = None

    def partitions(self, timeout: float = _REQUEST_SECONDS) -> set[Partition]:
        producer = self.producer()
        _refresh_token(producer)
        try:
            partitions = self._results.partitions(producer, timeout)
        except KafkaException:
            self.note_failure(producer)
            raise
        finally:
            producer.poll(0)  # reports why a broker cannot be reached
        self._answered = time.monotonic()
        return partitions

    def end_offsets(self, max_age: float, task_id: str | None = None) -> Offsets:
        """Return end offsets of the results topics that are at most `max_age` seconds old.

        A task never gets the same ones twice: its earlier result would end the wait before a duplicate is reported.
        """
        asked = time.monotonic()
        if not self._offsets_lock.acquire(timeout=_REQUEST_SECONDS):
            raise KafkaException(KafkaError(KafkaError._TIMED_OUT))
        try:
            if asked - self._offsets[0] >= max_age or task_id in self._offsets_used_by:
                began = time.monotonic()
                partitions = self.partitions(_REQUEST_SECONDS)
                if self._lookup is None:
                    self._lookup = _consumer(Consumer, self._kafka, {})
                _refresh_token(self._lookup)
                # One request each: the embedded broker garbles an answer about several partitions.
                self._offsets = began, {p: end_offset(self._lookup, p, began + _REQUEST_SECONDS) for p in partitions}
                self._offsets_used_by.clear()
            if task_id:
                self._offsets_used_by.add(task_id)
            return self._offsets[1]
        except KafkaException:
            self._close_lookup()  # it may be stranded, too
            raise
        finally:
            self._offsets_lock.release()
