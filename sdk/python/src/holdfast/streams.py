"""The client's side of streams and replies. Both outlast a restart of the API."""

import asyncio
import contextlib
import http.client
import json
import time
from collections.abc import AsyncGenerator, Generator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from http import HTTPStatus
from typing import Any, Literal, get_args

from ._values._forms import revive
from ._values._values import Object, without_none
from .api import Api, ApiError, TaskNotFound
from .errors import HoldfastError

EventType = Literal["chunk", "reset", "gap", "state", "log", "end"]
_OUTAGE_SECONDS = 60
_RETRY_SECONDS = 0.5
_LONG_POLL_MS = 10_000
_TRANSIENT = (HTTPStatus.BAD_GATEWAY, HTTPStatus.SERVICE_UNAVAILABLE, HTTPStatus.GATEWAY_TIMEOUT)


class NoReply(HoldfastError):
    """The run ended without replying to the request."""


@dataclass(frozen=True)
class StreamEvent:
    """An event of a run's stream. On "reset", discard the chunks of `step`; on "gap", some may be missing."""

    type: EventType
    position: str
    """Pass it as `after` to continue after this event."""
    data: Any = None
    """The value of a chunk or state. For "gap", "log" and "end", a dict with the fields of the HTTP event."""
    step: str | None = None
    index: int | None = None
    """Of a chunk, from 0 within its attempt."""


def _parse(block: bytes) -> StreamEvent | None:
    fields: Object = dict(line.partition(": ")[::2] for line in block.decode().split("\n"))
    if fields.get("event") not in get_args(EventType):
        return None
    body = json.loads(fields["data"])
    data = {"chunk": body.get("data"), "state": body.get("state"), "reset": None}.get(fields["event"], body)
    return StreamEvent(fields["event"], fields["id"], data, body.get("step"), body.get("index"))


class _Retries:
    """An address that has never answered is more likely wrong than restarting, so it is not retried."""

    def __init__(self) -> None:
        self._answered = False
        self._failing_since: float | None = None

    def succeeded(self) -> None:
        self._answered, self._failing_since = True, None

    def pause_or_raise(self, error: ApiError) -> None:
        if error.status == HTTPStatus.NOT_FOUND:
            raise TaskNotFound(str(error)) from None
        self._failing_since = self._failing_since or time.monotonic()
        transient = self._answered if error.status is None else error.status in _TRANSIENT
        if not transient or time.monotonic() - self._failing_since > _OUTAGE_SECONDS:
            raise error
        time.sleep(_RETRY_SECONDS)


def follow(api: Api, task_id: str, after: str | None, logs: bool, of: str = "tasks") -> Generator[list[StreamEvent]]:
    """Yield the events in batches, and an empty one every few seconds while there are none. `of` may be "runs"."""
    retries = _Retries()
    while True:
        try:
            with api.open(of, task_id, "stream", query=without_none(after=after, logs=json.dumps(logs))) as body:
                if body.status == HTTPStatus.NO_CONTENT:
                    return
                rest = b""
                while received := body.read1(65536):
                    retries.succeeded()
                    *blocks, rest = (rest + received).split(b"\n\n")
                    events = [event for event in map(_parse, blocks) if event]
                    yield events
                    after = events[-1].position if events else after
                    if events and events[-1].type == "end":
                        return
                raise http.client.RemoteDisconnected("the stream closed before its end")
        except ApiError as error:
            retries.pause_or_raise(error)
            yield []


def request(api: Api, task_id: str, signal: Object, timeout_ms: int | None) -> Generator[list[Any]]:
    """Yield an empty list after each wait without a reply, and then one with the reply."""
    retries, started = _Retries(), time.monotonic()
    while True:
        asked = time.monotonic()
        left_ms = _LONG_POLL_MS if timeout_ms is None else max(0, timeout_ms - round((asked - started) * 1000))
        body = signal | {"reason": "SDK client", "timeout_ms": min(left_ms, _LONG_POLL_MS)}
        try:
            answer = api.request("tasks", task_id, "request", body=body)
        except ApiError as error:
            if error.code == "terminal":
                raise NoReply(f'task "{task_id}" has ended without replying to "{signal["name"]}"') from None
            retries.pause_or_raise(error)
        else:
            if answer["outcome"] == "replied":
                yield [revive(answer["reply"])]
                return
            retries.succeeded()
            time.sleep(max(0, min(_RETRY_SECONDS, left_ms / 1000) - (time.monotonic() - asked)))  # a full server
        if timeout_ms is not None and (time.monotonic() - started) * 1000 >= timeout_ms:
            raise TimeoutError(f'task "{task_id}" has not replied; pass signal_id="{signal["signal_id"]}" to wait on')
        yield []


async def in_thread[T](batches: Generator[list[T]]) -> AsyncGenerator[T]:
    """Iterate in a thread of its own, because a shared pool would run out of threads."""
    thread = ThreadPoolExecutor(1, "holdfast-stream")
    try:
        while (batch := await asyncio.wrap_future(thread.submit(next, batches, None))) is not None:
            for item in batch:
                yield item
    finally:
        with contextlib.suppress(RuntimeError):  # the interpreter is exiting
            thread.submit(batches.close)
        thread.shutdown(wait=False)
