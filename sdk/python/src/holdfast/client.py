"""Submits tasks and reads their results through Kafka."""

import asyncio
import contextlib
import json
import math
import os
import struct
import time
import uuid
from collections.abc import AsyncIterator, Callable, Generator, Iterator, Mapping
from dataclasses import dataclass, field
from datetime import datetime
from pathlib import Path
from typing import Any, Generic, Self, TypedDict, TypeVar, Unpack, cast, overload

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, KafkaException, Message, Producer, TopicPartition

from . import events
from ._values import Duration, Object, convert_result, encode, identifier, milliseconds, plain_input, without_none
from .app import Task
from .errors import HoldfastError, TaskFailed
from .events import Event

In = TypeVar("In")
Out = TypeVar("Out")
_REQUEST_SECONDS = 30
_POLL_SECONDS = 0.01
_POSITION_SECONDS = 10


class SubmitOptions(TypedDict, total=False):
    task_id: str
    priority: int
    max_attempts: int
    not_before: datetime
    deadline: datetime
    concurrency_key: str
    concurrency_limit: int
    labels: dict[str, str]
    traceparent: str


class ClientOptions(TypedDict, total=False):
    topic_prefix: str
    tenant_id: str
    kafka: Mapping[str, Any]
    """librdkafka properties, for example for TLS and SASL."""


def murmur2(key: bytes) -> int:
    """Kafka's hash for partitioning, which confluent-kafka does not expose in every supported version."""
    multiplier, mask = 0x5BD1E995, 0xFFFFFFFF
    whole = len(key) & ~3
    state = 0x9747B28C ^ len(key)
    for (word,) in struct.iter_unpack("<I", key[:whole]):
        word = word * multiplier & mask
        state = (state * multiplier ^ (word ^ word >> 24) * multiplier) & mask
    if key[whole:]:
        state = (state ^ int.from_bytes(key[whole:], "little")) * multiplier & mask
    state = (state ^ state >> 13) * multiplier & mask
    return (state ^ state >> 15) & 0x7FFFFFFF


def _decode(message: Message) -> Event:
    if message.error():
        raise KafkaException(message.error())
    try:
        return events.parse(json.loads(message.value() or b""))
    except ValueError:
        raise HoldfastError("a results record is not JSON; the client needs results.encoding = json") from None


@dataclass(frozen=True)
class Submission(Generic[Out]):
    """A task that Kafka has accepted. Call result(), or await it."""

    task_id: str
    _client: "Client" = field(repr=False)
    _partition: int = field(repr=False)
    _offset: int = field(repr=False)  # the events that this request causes come later
    _request_id: str | None = field(default=None, repr=False)
    _function: Callable[..., Any] | None = field(default=None, repr=False)

    def result(self, timeout: Duration | None = None) -> Out:
        """Wait for the output. Raises TaskFailed, or TimeoutError while the task continues."""
        deadline = math.inf if timeout is None else time.monotonic() + milliseconds(timeout) / 1000
        with contextlib.closing(self._watch(_POLL_SECONDS)) as watch:
            while (event := next(watch)) is None:
                if time.monotonic() > deadline:
                    raise TimeoutError(f'task "{self.task_id}" has not finished')
        return self._output(event)

    def __await__(self) -> Generator[Any, None, Out]:
        async def wait() -> Out:
            watch = self._watch(0)
            try:
                while (event := next(watch)) is None:
                    await asyncio.sleep(_POLL_SECONDS)
            finally:
                await asyncio.to_thread(watch.close)
            return self._output(event)

        return wait().__await__()

    def _watch(self, poll_seconds: float) -> Generator[Event | None, None, None]:
        """Yield None after each poll, until the task's most recent run has ended."""
        client, offset, key = self._client, self._offset, self.task_id.encode()
        latest: Event | None = None
        duplicate = False
        with contextlib.closing(client._consumer({"enable.partition.eof": True})) as consumer:
            consumer.assign([TopicPartition(client._results, self._partition, offset)])
            end = None
            while True:
                for message in consumer.consume(5000, poll_seconds):
                    error = message.error()
                    if error and error.code() == KafkaError._PARTITION_EOF:
                        end = latest
                        if latest is None and duplicate and offset != OFFSET_BEGINNING:
                            offset = OFFSET_BEGINNING  # it may have ended long ago
                            consumer.assign([TopicPartition(client._results, self._partition, offset)])
                            break
                    elif (error or message.key() == key) and (event := _decode(message)).tenant_id == client.tenant_id:
                        duplicate |= isinstance(event, events.SubmissionDuplicate)
                        if event.type.startswith("run.") or self._is_refusal(event, latest):
                            latest = event
                yield (
                    end
                    if isinstance(
                        end, events.RunSucceeded | events.RunFailed | events.RunCancelled | events.SubmissionRejected
                    )
                    else None
                )

    def _is_refusal(self, event: Event, latest: Event | None) -> bool:
        if not isinstance(event, events.SubmissionRejected) or self._request_id is None:
            return False
        request_id = event.failure.get("request_id")
        return bool(request_id == self._request_id or (request_id is None and latest is None))

    def _output(self, event: Event) -> Out:
        if not isinstance(event, events.RunSucceeded):
            raise TaskFailed(self.task_id, event.type.partition(".")[2], event.raw.get("failure", event.omitted))
        if event.omitted:
            raise HoldfastError(f"the output was too large for Kafka; read it with: {event.omitted['fetch']}")
        return cast(Out, convert_result(self._function, event.output))


class Client:
    """Thread-safe. A method that sends returns once Kafka has stored the record, or raises KafkaException.

    `brokers` defaults to HOLDFAST_KAFKA_BOOTSTRAP_SERVERS, then to the stack of `holdfast up APP` in this directory.
    """

    def __init__(self, brokers: str | None = None, **options: Unpack[ClientOptions]) -> None:
        brokers = brokers or os.environ.get("HOLDFAST_KAFKA_BOOTSTRAP_SERVERS")
        prefix = os.environ.get("HOLDFAST_TOPICS_PREFIX", "holdfast.")
        if not brokers:
            try:
                stack = json.loads(Path(".holdfast/stack.json").read_text())
            except FileNotFoundError:
                raise HoldfastError(
                    'no Kafka address: pass one, set HOLDFAST_KAFKA_BOOTSTRAP_SERVERS, or run "holdfast up APP" here'
                ) from None
            brokers, prefix = stack["bootstrap"], stack["topic_prefix"]
        prefix = options.get("topic_prefix", prefix)
        self.tenant_id = identifier("tenant_id", options.get("tenant_id", "default"))
        self._tasks, self._results = prefix + "tasks", prefix + "results"
        self._kafka: Object = {"bootstrap.servers": brokers, "log_level": 4, **options.get("kafka", {})}
        self._producer = Producer(
            {
                "message.timeout.ms": _REQUEST_SECONDS * 1000,
                "linger.ms": 0,
                **self._kafka,
                "enable.idempotence": True,
                "partitioner": "murmur2_random",
            }
        )
        self._lookup = self._consumer({})
        self._positions: tuple[float, int, dict[int, int]] = (-math.inf, 0, {})

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        self._lookup.close()

    def _consumer(self, properties: Object) -> Consumer:
        defaults = {"group.id": "holdfast-client", "auto.offset.reset": "earliest", "fetch.wait.max.ms": 100}
        return Consumer(
            {**defaults, **self._kafka, "enable.auto.commit": False, "isolation.level": "read_committed", **properties}
        )

    def _partition_count(self) -> int:
        topic = self._lookup.list_topics(self._results, _REQUEST_SECONDS).topics[self._results]
        if topic.error:
            raise HoldfastError(f"topic {self._results}: {topic.error.str()}; check topic_prefix")
        return len(topic.partitions)

    def _position(self, task_id: str, max_age: float = _POSITION_SECONDS) -> tuple[int, int]:
        """Return the task's partition of the results topic and a recent end offset."""
        if time.monotonic() - self._positions[0] >= max_age:
            self._positions = time.monotonic(), self._partition_count(), {}
        _, count, offsets = self._positions
        partition = murmur2(task_id.encode()) % count
        if partition not in offsets:
            offsets[partition] = self._lookup.get_watermark_offsets(
                TopicPartition(self._results, partition), _REQUEST_SECONDS
            )[1]
        return partition, offsets[partition]

    def _send(self, record: Object) -> None:
        headers = without_none(traceparent=record.pop("traceparent", None))
        # Submissions that share a concurrency key keep their order only within one partition.
        key = record.get("concurrency_key", record["task_id"])
        reports: list[KafkaError | None] = []
        value = encode("the record", {"tenant_id": self.tenant_id, **record})
        self._producer.produce(
            self._tasks, value.encode(), key, headers=headers, on_delivery=lambda error, _: reports.append(error)
        )
        while not reports:
            self._producer.poll(_POLL_SECONDS)
        if reports[0]:
            raise KafkaException(reports[0])

    @overload
    def submit(self, task: Task[In, Out], input: In = ..., **options: Unpack[SubmitOptions]) -> Submission[Out]: ...
    @overload
    def submit(self, task: str, input: object = ..., **options: Unpack[SubmitOptions]) -> Submission[Any]: ...
    def submit(
        self, task: Task[Any, Any] | str, input: object = None, **options: Unpack[SubmitOptions]
    ) -> Submission[Any]:
        """Submit a task. A second submission with the same `task_id` joins the first; the default ID is random."""
        request_id = str(uuid.uuid4())
        task_id = options.setdefault("task_id", request_id)
        if not isinstance(task_id, str) or not 0 < len(task_id) <= 200 or not task_id.isprintable():
            raise ValueError(f"task_id {task_id!r} must be a string of 1 to 200 printable characters")
        name, function = (task, None) if isinstance(task, str) else (task.name, task.function)
        record = {
            "handler": name,
            "input": plain_input(task, input),
            "dedup": "task_id",
            "request_id": request_id,
            **options,
        }
        partition, offset = self._position(task_id)
        self._send(record)
        return Submission(task_id, self, partition, offset, request_id, function)

    def task(self, task_id: str) -> Submission[Any]:
        """Refer to a task that was submitted earlier. Its result is available while Kafka retains the event."""
        return Submission(task_id, self, self._position(task_id)[0], OFFSET_BEGINNING)

    def signal(self, task_id: str, name: str, payload: object = None, *, signal_id: str | None = None) -> None:
        """Send a signal. Pass `signal_id` to make it safe to resend."""
        self._send(
            {
                "type": "signal",
                "task_id": task_id,
                "name": identifier("signal name", name),
                "payload": payload,
                "signal_id": signal_id or str(uuid.uuid4()),
            }
        )

    def cancel(self, task_id: str, reason: str | None = None) -> None:
        self._send(without_none(type="cancel", task_id=task_id, reason=reason))

    def retry(self, task_id: str, *, fresh: bool = False) -> Submission[Any]:
        """Continue an ended task from its recorded steps. With `fresh`, repeat every step and effect."""
        partition, offset = self._position(task_id, max_age=0)
        request_id = str(uuid.uuid4())
        self._send({"type": "retry", "task_id": task_id, "fresh": fresh, "request_id": request_id})
        return Submission(task_id, self, partition, offset, request_id)

    def events(self, *, task_id: str | None = None, group: str | None = None) -> Iterator[Event]:
        """Iterate over the tenant's events without end, from the oldest that Kafka retains.

        With `group`, continue where that consumer group stopped. An event counts as handled when the next is requested.
        """
        with contextlib.closing(self._poll_events(task_id, group, 0.5)) as polled:
            yield from filter(None, polled)

    def _poll_events(
        self, task_id: str | None, group: str | None, seconds: float
    ) -> Generator[Event | None, None, None]:
        properties = {"group.id": group, "enable.auto.commit": True, "enable.auto.offset.store": False} if group else {}
        with contextlib.closing(self._consumer(properties)) as consumer:
            if group:
                consumer.subscribe([self._results])
            else:
                partitions = [self._position(task_id)[0]] if task_id else range(self._partition_count())
                consumer.assign([TopicPartition(self._results, p, OFFSET_BEGINNING) for p in partitions])
            yield None  # nothing after this blocks for longer than `seconds`
            while True:
                message = consumer.poll(seconds)
                if message is None:
                    yield None
                    continue
                event = _decode(message)
                if event.tenant_id == self.tenant_id and task_id in (None, event.task_id):
                    yield event
                if group:
                    consumer.store_offsets(message)


class AsyncClient:
    """Client for asyncio. Await a Submission for its result."""

    def __init__(self, brokers: str | None = None, **options: Unpack[ClientOptions]) -> None:
        self._client = Client(brokers, **options)

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    async def close(self) -> None:
        await asyncio.to_thread(self._client.close)

    @overload
    async def submit(
        self, task: Task[In, Out], input: In = ..., **options: Unpack[SubmitOptions]
    ) -> Submission[Out]: ...
    @overload
    async def submit(self, task: str, input: object = ..., **options: Unpack[SubmitOptions]) -> Submission[Any]: ...
    async def submit(self, task: Any, input: object = None, **options: Unpack[SubmitOptions]) -> Submission[Any]:
        return await asyncio.to_thread(lambda: self._client.submit(task, input, **options))

    async def task(self, task_id: str) -> Submission[Any]:
        return await asyncio.to_thread(self._client.task, task_id)

    async def signal(self, task_id: str, name: str, payload: object = None, *, signal_id: str | None = None) -> None:
        await asyncio.to_thread(self._client.signal, task_id, name, payload, signal_id=signal_id)

    async def cancel(self, task_id: str, reason: str | None = None) -> None:
        await asyncio.to_thread(self._client.cancel, task_id, reason)

    async def retry(self, task_id: str, *, fresh: bool = False) -> Submission[Any]:
        return await asyncio.to_thread(self._client.retry, task_id, fresh=fresh)

    async def events(self, *, task_id: str | None = None, group: str | None = None) -> AsyncIterator[Event]:
        polled = self._client._poll_events(task_id, group, 0)
        await asyncio.to_thread(polled.__next__)
        try:
            for event in polled:
                await asyncio.sleep(0 if event else _POLL_SECONDS)
                if event:
                    yield event
        finally:
            await asyncio.to_thread(polled.close)
