"""The first argument of a task function."""

import asyncio
import concurrent.futures
import contextlib
import functools
import hashlib
import inspect
import json
import re
import sys
import threading
import uuid
from collections.abc import Awaitable, Callable
from datetime import UTC, datetime
from typing import Any, NoReturn, TypedDict, Unpack, cast, overload

from ._run import _awaits, _live, _loop, _publish, _race
from ._run._actions import Action, Retry
from ._run._continuation import ContinueAsNew
from ._run._event_waits import EventKey, signal_name
from ._run._live import Request
from ._run._progress import Save
from ._run._replay import Handle, Run
from ._run._steps import current_attempt
from ._tools import _arguments, _control, _undo
from ._tools._requests import operation_name
from ._tools._undo import Undo
from ._values import _annotations
from ._values._values import (
    Duration,
    Object,
    Receiver,
    epoch_ms,
    identifier,
    milliseconds,
    named_receiver,
    plain_event,
)
from ._worker import _jobs, _lingering
from .errors import Fail
from .hooks import around_step
from .records import KafkaRecord, from_json
lazy from .app import Task, Tool

_DEFAULT_RETRY = Retry()
# The ID of a manual firing ends with a version 7 UUID, which begins with the time.
_FIRING = re.compile(r"schedule:.+:(?:(\d{8}T\d{6}Z)|manual-([0-9a-f]{8})-([0-9a-f]{4})-7.*)")
_MAX_EFFECT_VERSION = 1_000_000


class ChildOptions(TypedDict, total=False):
    priority: int
    max_attempts: int
    concurrency_key: str
    labels: dict[str, str]
    """Added to those of the parent."""
    deadline: Duration
    """The child fails if it has not ended this long after it was created."""
    effect_version: int
    undo: Undo
    """Only for an event to an entity. A rollback sends it if the event was applied."""


def _with_version(options: dict[str, Any]) -> dict[str, Any]:
    version = options.get("effect_version", 1)
    if type(version) is not int or not 1 <= version <= _MAX_EFFECT_VERSION:
        raise ValueError(f"effect_version must be an integer from 1 to {_MAX_EFFECT_VERSION}, not {version!r}")
    return options


def _takes_version(tool: Tool[..., Any] | str, args: tuple[Any, ...]) -> bool:
    """Return whether the keyword `effect_version` is a field of the request."""
    if isinstance(tool, str):
        return not args
    parameters = tool.signature.parameters.values() if hasattr(tool, "signature") else ()
    return any(p.name == "effect_version" or p.kind is p.VAR_KEYWORD for p in parameters)


class _Common:
    def __init__(self, run: Run) -> None:
        self._run = run
        self.tenant_id: str = run.context["tenant_id"]
        self.task_id: str = run.context["task_id"]
        self.run_id: str = run.context["run_id"]
        """Changes when the task is retried, so keep it out of tool requests."""
        self.traceparent: str | None = run.context.get("traceparent")
        self.record: KafkaRecord | None = from_json(run.context.get("record"))
        """The Kafka record whose value is the input. None unless a source started the run."""

    @functools.cached_property
    def records(self) -> list[KafkaRecord | None]:
        """In a batch task, the `record` of each input, in the same order."""
        return [from_json(record) for record in self._run.batch_records]

    @property
    def scheduled_at(self) -> datetime | None:
        """The time for which a schedule started the task, in UTC; after `schedule run`, that command's. Otherwise None."""
        if not (found := _FIRING.fullmatch(self.task_id)):
            return None
        if found[1]:
            return datetime.fromisoformat(found[1])
        return datetime.fromtimestamp(int(found[2] + found[3], 16) // 1000, UTC)

    @property
    def replaying(self) -> bool:
        """True while recorded work is being replayed. Use it only to suppress repeated log lines."""
        return self._run.journal.replaying

    @property
    def attempt(self) -> int:
        """1, plus the attempts of the calling step or task function that have failed in a row.

        It differs on replay, so it must not decide what to start.
        """
        step = current_attempt.get()
        return step.number if step else int(self._run.context.get("failures", 0)) + 1

    @property
    def is_last_attempt(self) -> bool:
        """True if the step or run fails for good when this attempt fails. Like `attempt`, it differs on replay."""
        step = current_attempt.get()
        return step.is_last if step else self.attempt >= self._run.max_attempts

    @property
    def stopped(self) -> bool:
        """True once this execution was cancelled, timed out or moved. Long synchronous steps should poll it."""
        return self._run.closed or _lingering.is_abandoned()

    @property
    def shutting_down(self) -> bool:
        """True once the worker's grace period has begun. Save the progress, and raise `RetryAfter(0)` to move on."""
        return self._run.shutting_down

    @property
    def progress(self) -> Any:
        """What the calling step or plain job last saved, or None. Types are kept as in an unannotated step."""
        return self._run.progress.get(self._run.progress_key(current_attempt.get()))

    def save_progress(self, value: object) -> Awaitable[None]:
        """Replace the progress of the calling step or plain job, and restart its timeout.

        In a `def` function it blocks until the value is durable; in a coroutine, await it. Raises ValueError if the
        value has no JSON form or exceeds 250,000 bytes, and asyncio.CancelledError if the attempt has ended.
        """
        run, attempt, save = self._run, current_attempt.get(), Save()
        receiver = Receiver(f"the progress of {run.context['handler']}", run.preserve_types)
        key, text = run.progress_key(attempt), _live.encode_state(value, receiver)
        run.activity.post(run.save_progress, attempt, key, text, save)
        save.block_unless_async()
        return save

    def continue_as_new(self, input: object = None) -> NoReturn:
        """End this run like a return, and start the task again with `input` and an empty history.

        The task keeps its ID, waiting signals, state and stream. This raises a BaseException, so `finally` blocks run.
        """
        self._run.refuse_if_plain()
        if _loop.current.get() is not self._run.activity:
            raise Fail("continue_as_new() cannot be used inside a step or another thread", reason="invalid_use")
        self._run.continuing = True
        raise ContinueAsNew(input)


class Context(_Common):
    """Durable operations for `async def` tasks. Each starts when it is called, not when it is awaited."""

    @overload
    def step[*Args, T](
        self,
        name: str,
        function: Callable[[*Args], Awaitable[T]],
        *args: *Args,
        retry: Retry = ...,
        timeout: Duration | None = ...,
        undo: Undo = ...,
    ) -> Handle[T]: ...
    @overload
    def step[*Args, T](
        self,
        name: str,
        function: Callable[[*Args], T],
        *args: *Args,
        retry: Retry = ...,
        timeout: Duration | None = ...,
        undo: Undo = ...,
    ) -> Handle[T]: ...
    @overload
    def step[T](
        self,
        name: str,
        function: Callable[..., Awaitable[T]],
        /,
        *args: Any,
        retry: Retry = ...,
        timeout: Duration | None = ...,
        **kwargs: Any,
    ) -> Handle[T]: ...
    @overload
    def step[T](
        self,
        name: str,
        function: Callable[..., T],
        /,
        *args: Any,
        retry: Retry = ...,
        timeout: Duration | None = ...,
        **kwargs: Any,
    ) -> Handle[T]: ...
    def step(  # type: ignore[misc]
        self, /, *args: Any, retry: Retry = _DEFAULT_RETRY, timeout: Duration | None = None, **kwargs: Any
    ) -> Handle[Any]:
        """Run `function(*args, **kwargs)` and record its result. Raises StepFailed.

        It can run again if a crash comes before the record. `timeout` limits each attempt and overrides the task's.
        `undo=Undo(tool, ...)` is sent if the run fails, is cancelled or rolls back.
        """
        _awaits.check(self._run, sys._getframe(1), "step")
        name = args[0] if args else kwargs.pop("name", None)
        function = args[1] if len(args) > 1 else kwargs.pop("function", None)
        if not isinstance(name, str) or not callable(function):
            raise TypeError('a step takes a name and a function, as in ctx.step("load", load, user_id)')
        if not name.isprintable() and ("\0" in name or name != name.encode(errors="replace").decode()):
            raise ValueError(f"step name {name!r} contains a character that cannot be stored")
        timeout_ms = None if timeout is None else milliseconds(timeout)
        undo = _undo.take(kwargs)
        action = self._run.step_order.create(name, function, args[2:], kwargs)
        action.function = function
        if undo:
            _undo.register(self._run, action, undo)
        execute = functools.partial(_jobs.invoke, function, *args[2:], **kwargs)
        return self._run.add_step(action, lambda: around_step(name, execute), retry, timeout_ms)

    @overload
    def call[**P, T](self, name: str, tool: Tool[P, T], /, *args: P.args, **kwargs: P.kwargs) -> Handle[T]: ...
    @overload
    def call[T](
        self, name: str, tool: Tool[..., T], /, *args: Any, effect_version: int, **kwargs: Any
    ) -> Handle[T]: ...
    @overload
    def call[T](self, name: str, tool: Tool[..., T], /, *args: Any, undo: Undo, **kwargs: Any) -> Handle[T]: ...
    @overload
    def call(self, name: str, tool: str, request: object = ..., /, **fields: object) -> Handle[Any]: ...
    def call(self, name: str, tool: Tool[..., Any] | str, /, *args: Any, **kwargs: Any) -> Handle[Any]:
        """Cause a side effect through the ledger. Waits while the outcome is unknown. Raises CallFailed.

        `tool` is an @app.tool function or the name of a configured tool. `name` must be unique within the run.
        A higher `effect_version` lets a retried task send a changed request under the same name.
        `undo=Undo(tool, ...)` is sent if the call has succeeded and the run fails, is cancelled or rolls back.
        """
        _awaits.check(self._run, sys._getframe(1), "call")
        options = {}
        if "effect_version" in kwargs and not _takes_version(tool, args):
            options = _with_version({"effect_version": kwargs.pop("effect_version")})
        if undo := _undo.take(kwargs):
            options["undo"] = undo._request.value
        key = operation_name("a call name", name)
        request = _arguments.for_call(name, tool, args, kwargs, self._run.journal.starts.get(key))
        action = self._run.create("call", key)
        action.function = None if isinstance(tool, str) else tool.function
        declared = self._run.tools.get(tool) if isinstance(tool, str) else tool
        action.notice = bool(declared and declared.options.get("notice"))
        source = (args[0] if args else kwargs) if isinstance(tool, str) else tool.request(*args, **kwargs)
        return self._run.add_call(action, request, {"request": source}, **options)

    @overload
    def child[U, T](
        self, name: str, task: Task[U, T], input: U = ..., **options: Unpack[ChildOptions]
    ) -> Handle[T]: ...
    @overload
    def child(self, name: str, task: str, input: object = ..., **options: Unpack[ChildOptions]) -> Handle[Any]: ...
    def child(
        self, name: str, task: Task[Any, Any] | str, input: object = None, **options: Unpack[ChildOptions]
    ) -> Handle[Any]:
        """Run another task exactly once. It is cancelled if this run fails or is cancelled. Raises ChildFailed."""
        _awaits.check(self._run, sys._getframe(1), "child")
        return self._child(name, task, input, **options)

    def spawn[U](
        self, name: str, task: Task[U, Any] | str, input: U | None = None, **options: Unpack[ChildOptions]
    ) -> Handle[None]:
        """Start a task that outlives this run. The handle completes once the task exists."""
        return self._child(name, task, input, detached=True, **options)

    def _child(self, name: str, task: Task[Any, Any] | str, input: object, **options: object) -> Handle[Any]:
        if undo := _undo.take(options):
            if "detached" in options or not (isinstance(task, str) or task.is_entity):
                raise TypeError(f'"{name}" cannot have an undo; only ctx.child() with an entity takes one')
            options["undo"] = undo._request.value
        elif "undo" in options:
            raise TypeError("the option undo takes Undo(entity, event)")
        if (deadline := options.pop("deadline", None)) is not None:
            options["deadline_ms"] = milliseconds(cast(Duration, deadline))
        key = operation_name("a child name", name)
        request = _arguments.for_child(name, task, input, self._run.journal.starts.get(key))
        _with_version(options)
        action = self._run.create("child", key)
        action.function = None if isinstance(task, str) else task.function
        return self._run.add_call(action, request, {"input": input}, **options)

    async def cancel(self, *work: Handle[Any]) -> None:
        """Cancel steps and children, and wait until they have stopped.

        Each handle then raises a failure with the reason "cancelled", unless its work had finished.
        """
        await self._run.cancel(work)

    def signal_task(self, name: str, task_id: str, signal: str, payload: object = None) -> Handle[None]:
        """Send a signal to another task of the tenant, once. `name` is that of the call.

        Raises CallFailed if the task does not exist or has ended.
        """
        request = _control.signal_request(self._run, name, task_id, identifier("signal name", signal), payload)
        return self.call(name, _control.TOOL, request)

    def cancel_task(self, name: str, task_id: str) -> Handle[None]:
        """Cancel another task of the tenant, without waiting for its code. Raises CallFailed if it does not exist."""
        return self.call(name, _control.TOOL, {"type": "cancel", "task_id": task_id})

    async def rollback(self) -> None:
        """Undo what the task has done so far, newest first, and wait until that is complete.

        It first waits for unfinished calls, children and steps with an undo. Until it returns, other branches cannot
        start such work. If an undo fails, it waits for an operator's decision.
        """
        await _undo.roll_back(self._run)

    def sleep(self, time: Duration | datetime) -> Handle[None]:
        """Wait for a duration, or until a time, without occupying a worker."""
        _awaits.check(self._run, sys._getframe(1), "sleep")
        until = epoch_ms(time) if isinstance(time, datetime) else self._run.now_ms() + milliseconds(time)
        return self._run.add_wait(self._run.create("sleep", "$sleep"), until)

    @overload
    def signal[T](self, name: str, *, type: type[T], timeout: Duration | None = ...) -> Handle[T]: ...
    @overload
    def signal(self, name: str, *, type: object = ..., timeout: Duration | None = ...) -> Handle[Any]: ...
    def signal(self, name: str, *, type: object = Any, timeout: Duration | None = None) -> Handle[Any]:
        """Wait for the next signal of this name, which may have arrived already, and return its payload.

        Raises SignalTimeout, or InvalidSignal if the payload cannot be converted to `type`.
        """
        _awaits.check(self._run, sys._getframe(1), "signal")
        return self._signal(identifier("signal name", name), type, timeout)

    @overload
    def event[T](self, name: str, key: EventKey, *, type: type[T], timeout: Duration | None = ...) -> Handle[T]: ...
    @overload
    def event(self, name: str, key: EventKey, *, type: object = ..., timeout: Duration | None = ...) -> Handle[Any]: ...
    def event(self, name: str, key: EventKey, *, type: object = Any, timeout: Duration | None = None) -> Handle[Any]:
        """Wait for a source's next event with this name and key, which may have arrived already, and return it.

        Raises SignalTimeout, or InvalidSignal if the event cannot be converted to `type`.
        """
        _awaits.check(self._run, sys._getframe(1), "event")
        return self._signal(signal_name(name, key), type, timeout)

    @overload
    def request[T](
        self, name: str, *, key: EventKey | None = ..., type: type[T], timeout: Duration | None = ...
    ) -> Handle[Request[T]]: ...
    @overload
    def request(
        self, name: str, *, key: EventKey | None = ..., type: object = ..., timeout: Duration | None = ...
    ) -> Handle[Request[Any]]: ...
    def request(
        self, name: str, *, key: EventKey | None = None, type: object = Any, timeout: Duration | None = None
    ) -> Handle[Request[Any]]:
        """Wait for a signal as signal() does, and return it with its Kafka record and a means to reply.

        With `key`, wait for a keyed event as event() does.
        """
        _awaits.check(self._run, sys._getframe(1), "request")
        signal = identifier("signal name", name) if key is None else signal_name(name, key)
        return self._signal(signal, type, timeout, self._as_request)

    def _as_request[T](self, payload: T, entry: Object) -> Request[T]:
        return Request(
            payload, functools.partial(self._reply, entry.get("signal_id", "")), from_json(entry.get("record"))
        )

    def _reply(self, signal_id: str, value: object) -> None:
        receiver = named_receiver(f"a reply of {self._run.context['handler']}", self._run.preserve_types)
        text = _live.encode_message("the reply", value, receiver)
        self._run.start(self._run.create("value", _live.REPLY + signal_id), text)

    def set_state(self, value: object) -> None:
        """Show clients and operators what the run is doing. The value is committed before the next step starts.

        Raises ValueError if it has no JSON form or exceeds 250,000 bytes.
        """
        self._run.set_state(json.loads(_live.encode_state(value)))

    def _signal(
        self, name: str, type: object, timeout: Duration | None, as_request: Callable[[Any, Object], Any] | None = None
    ) -> Handle[Any]:
        declared = _annotations.of_type(type)
        until = None if timeout is None else self._run.now_ms() + milliseconds(timeout)
        action = self._run.create("signal", "$signal:" + name)
        action.signal, action.payload, action.as_request = name, declared, as_request
        return self._run.add_wait(action, until)

    def emit(self, type: str, data: object = None) -> None:
        """Publish an event on the results topic, once."""
        if identifier("event type", type).lower().startswith(("run.", "operation.", "submission.")):
            raise ValueError(f'event type "{type}" is reserved')
        event = {"type": type, "body": plain_event(type, data)}
        self._run.start(self._run.create("event", "$event:" + type), events=event)

    def publish(
        self, topic: str, key: str | bytes | None, value: object, headers: _publish.Headers | None = None
    ) -> None:
        """Publish a message to a topic of `publish.topics`, exactly once.

        `value` is sent as it is if it is bytes, as a tombstone if it is None, and otherwise as JSON. Key, value and
        headers may have 450,000 bytes together. Raises ValueError or TypeError before anything is recorded.
        """
        item = _publish.item(topic, key, value, headers)
        action, digest = self._run.create("event", _publish.NAME + topic), _publish.digest(item)
        if self._run.journal.published_earlier(digest):
            self._run.start(action)
        else:
            self._run.start(action, digest, publish=item)

    def now(self) -> datetime:
        """Return the database's current time, recorded for replay."""
        return datetime.fromtimestamp(
            self._run.start(self._run.create("value", "$now"), self._run.now_ms()) / 1000, UTC
        )

    def uuid(self) -> str:
        """Return a random UUID, recorded for replay."""
        action = self._run.create("value", "$uuid")
        digest = hashlib.sha256(f"{self._run.context.get('seed') or uuid.uuid4()}{action.name}".encode()).digest()
        return str(self._run.start(action, str(uuid.UUID(bytes=digest[:16], version=4))))

    def patched(self, change: str) -> bool:
        """Return False in runs that passed this point before the check was added, otherwise True."""
        return self._run.patched(change)

    @overload
    async def all[T, U](self, a: Awaitable[T], b: Awaitable[U], /) -> tuple[T, U]: ...
    @overload
    async def all[T, U, V](self, a: Awaitable[T], b: Awaitable[U], c: Awaitable[V], /) -> tuple[T, U, V]: ...
    @overload
    async def all[T](self, *work: Awaitable[T]) -> tuple[T, ...]: ...
    async def all(self, *work: Awaitable[Any]) -> tuple[Any, ...]:
        """Wait until every handle or coroutine has finished, then return the results or raise the first failure."""
        failures: list[BaseException] = []
        unhandled: list[Action] = []

        async def settle(branch: Awaitable[Any]) -> Any:
            try:
                return await branch
            except (Exception, SystemExit) as error:  # SystemExit in an asyncio task would end the process
                failures.append(error)
                cause = self._run.cause_of(error)
                if cause and cause.position == len(self._run.actions):
                    unhandled.append(cause)

        results = await asyncio.gather(*map(settle, work))
        for action in unhandled:  # what other branches did meanwhile was no response to the failure
            action.position = len(self._run.actions)
        if failures:
            raise failures[0]
        return tuple(results)

    async def race(self, **work: Awaitable[Any]) -> tuple[str, Any]:
        """Return the keyword and result of the first to finish.

        A losing branch starts nothing more and consumes no signal. Calls that it has already started continue.
        """
        return await _race.race(self._run, work)


class _Starter:
    def __init__(self, run: Run, on_loop: Callable[[Callable[[Context], Any]], Any]) -> None:
        self._run, self._on_loop = run, on_loop

    def __getattr__(self, method: str) -> Callable[..., Any]:
        def start(*args: Any, **kwargs: Any) -> Any:
            _awaits.check(self._run, sys._getframe(1), method)
            # The list keeps the handle from being awaited.
            return self._on_loop(lambda ctx: [getattr(ctx, method)(*args, **kwargs)])[0]

        return start


class _ThreadContext(Context):
    """Its requests are answered from the thread of a `def` task."""

    def __init__(self, run: Run, on_loop: Callable[[Callable[[Context], Any]], Any]) -> None:
        super().__init__(run)
        self._on_loop = on_loop

    def _reply(self, signal_id: str, value: object) -> None:
        self._on_loop(lambda ctx: Context._reply(ctx, signal_id, value))


class SyncContext(_Common):
    """Context for `def` tasks, which run in a thread. The methods are those of Context, but block."""

    def __init__(self, run: Run) -> None:
        super().__init__(run)
        self._async = _ThreadContext(run, self._briefly_on_loop)
        self._loop = asyncio.get_running_loop()
        self.start = cast(Context, _Starter(self._run, self._briefly_on_loop))
        """Starts work without blocking: `ctx.all(ctx.start.step(...), ctx.start.call(...))`."""

    def _briefly_on_loop(self, operation: Callable[[Context], Any]) -> Any:
        return self._on_loop(operation, waits=False)

    def _on_loop(self, operation: Callable[[Context], Any], *, waits: bool = True) -> Any:
        self._run.refuse_if_plain()
        if threading.get_ident() == self._run.activity.thread and _loop.current.get() is self._run.activity:
            raise Fail(
                "a coroutine cannot use the ctx of a `def` task; make the task `async def`", reason="invalid_use"
            )
        if _loop.current.get() is not self._run.activity:
            raise Fail(
                "ctx cannot be used inside a step or another thread; move this to the task function",
                reason="invalid_use",
            )

        async def perform() -> Any:
            result = operation(self._async)
            return await result if inspect.isawaitable(result) else result

        try:
            with _jobs.waiting(self._loop) if waits else contextlib.nullcontext():
                result = asyncio.run_coroutine_threadsafe(perform(), self._loop).result()
        except concurrent.futures.CancelledError:
            raise asyncio.CancelledError from None  # `except Exception` must not catch it
        if waits and self._run.closed:  # while it waited for a thread
            raise asyncio.CancelledError
        return result

    @overload
    def step[*Args, T](
        self,
        name: str,
        function: Callable[[*Args], T],
        *args: *Args,
        retry: Retry = ...,
        timeout: Duration | None = ...,
        undo: Undo = ...,
    ) -> T: ...
    @overload
    def step[T](
        self,
        name: str,
        function: Callable[..., T],
        /,
        *args: Any,
        retry: Retry = ...,
        timeout: Duration | None = ...,
        **kwargs: Any,
    ) -> T: ...
    def step(self, /, *args: Any, **kwargs: Any) -> Any:  # type: ignore[misc]
        return self._on_loop(lambda ctx: ctx.step(*args, **kwargs))

    @overload
    def call[**P, T](self, name: str, tool: Tool[P, T], /, *args: P.args, **kwargs: P.kwargs) -> T: ...
    @overload
    def call[T](self, name: str, tool: Tool[..., T], /, *args: Any, effect_version: int, **kwargs: Any) -> T: ...
    @overload
    def call[T](self, name: str, tool: Tool[..., T], /, *args: Any, undo: Undo, **kwargs: Any) -> T: ...
    @overload
    def call(self, name: str, tool: str, request: object = ..., /, **fields: object) -> Any: ...
    def call(self, name: str, tool: Any, /, *args: Any, **kwargs: Any) -> Any:
        return self._on_loop(lambda ctx: ctx.call(name, tool, *args, **kwargs))

    @overload
    def child[U, T](self, name: str, task: Task[U, T], input: U = ..., **options: Unpack[ChildOptions]) -> T: ...
    @overload
    def child(self, name: str, task: str, input: object = ..., **options: Unpack[ChildOptions]) -> Any: ...
    def child(self, name: str, task: Any, input: object = None, **options: Unpack[ChildOptions]) -> Any:
        return self._on_loop(lambda ctx: ctx.child(name, task, input, **options))

    def spawn[U](
        self, name: str, task: Task[U, Any] | str, input: U | None = None, **options: Unpack[ChildOptions]
    ) -> None:
        self._on_loop(lambda ctx: ctx.spawn(name, task, input, **options))

    def cancel(self, *work: Handle[Any]) -> None:
        self._on_loop(lambda ctx: ctx.cancel(*work))

    def signal_task(self, name: str, task_id: str, signal: str, payload: object = None) -> None:
        self._on_loop(lambda ctx: ctx.signal_task(name, task_id, signal, payload))

    def cancel_task(self, name: str, task_id: str) -> None:
        self._on_loop(lambda ctx: ctx.cancel_task(name, task_id))

    def rollback(self) -> None:
        self._on_loop(lambda ctx: ctx.rollback())

    def sleep(self, time: Duration | datetime) -> None:
        self._on_loop(lambda ctx: ctx.sleep(time))

    @overload
    def signal[T](self, name: str, *, type: type[T], timeout: Duration | None = ...) -> T: ...
    @overload
    def signal(self, name: str, *, type: object = ..., timeout: Duration | None = ...) -> Any: ...
    def signal(self, name: str, *, type: object = Any, timeout: Duration | None = None) -> Any:
        return self._on_loop(lambda ctx: ctx.signal(name, type=type, timeout=timeout))

    @overload
    def event[T](self, name: str, key: EventKey, *, type: type[T], timeout: Duration | None = ...) -> T: ...
    @overload
    def event(self, name: str, key: EventKey, *, type: object = ..., timeout: Duration | None = ...) -> Any: ...
    def event(self, name: str, key: EventKey, *, type: object = Any, timeout: Duration | None = None) -> Any:
        return self._on_loop(lambda ctx: ctx.event(name, key, type=type, timeout=timeout))

    @overload
    def request[T](
        self, name: str, *, key: EventKey | None = ..., type: type[T], timeout: Duration | None = ...
    ) -> Request[T]: ...
    @overload
    def request(
        self, name: str, *, key: EventKey | None = ..., type: object = ..., timeout: Duration | None = ...
    ) -> Request[Any]: ...
    def request(
        self, name: str, *, key: EventKey | None = None, type: object = Any, timeout: Duration | None = None
    ) -> Any:
        return self._on_loop(lambda ctx: ctx.request(name, key=key, type=type, timeout=timeout))

    def set_state(self, value: object) -> None:
        (self._async if self._run.is_plain else self.start).set_state(value)

    def emit(self, type: str, data: object = None) -> None:
        self.start.emit(type, data)

    def publish(
        self, topic: str, key: str | bytes | None, value: object, headers: _publish.Headers | None = None
    ) -> None:
        self.start.publish(topic, key, value, headers)

    def now(self) -> datetime:
        return self.start.now()

    def uuid(self) -> str:
        return self.start.uuid()

    def patched(self, change: str) -> bool:
        return self.start.patched(change)

    def wait[T](self, handle: Handle[T]) -> T:
        """Return the result of work that was started through `start`."""
        return cast(T, self._on_loop(lambda _: handle))

    def all[T](self, *work: Handle[T]) -> tuple[T, ...]:
        return tuple(self._on_loop(lambda ctx: ctx.all(*work)))

    def race(self, **work: Handle[Any]) -> tuple[str, Any]:
        return cast(tuple[str, Any], self._on_loop(lambda ctx: ctx.race(**work)))
