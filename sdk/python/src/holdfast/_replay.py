"""Executes a task function against its journal and turns what it waits for into decisions."""

import asyncio
import contextvars
import json
import logging
import random
import time
from collections import Counter, deque
from collections.abc import Awaitable, Callable, Generator
from dataclasses import dataclass, field
from typing import Any, Generic, Self, TypeVar, cast

from . import _loop, errors
from ._arguments import Request
from ._journal import Journal
from ._values import Duration, Object, convert_result, dumps, encode, encode_result, epoch_ms, milliseconds, plain

T_co = TypeVar("T_co", covariant=True)
Send = Callable[[str, Any], None]

log = logging.getLogger("holdfast")
_ERRORS = {
    "step": errors.StepFailed,
    "call": errors.CallFailed,
    "child": errors.ChildFailed,
    "signal": errors.SignalTimeout,
}
_SETTLED = ("succeeded", "failed_final", "cancelled")
_MAX_WAITED_OPERATIONS = 1000
_MAX_WAIT_MS = 365 * 86_400_000
_POLL_MS = 5000  # for conditions that a decision cannot wait for
_STALE_CONTEXT_MS = 1000


@dataclass(frozen=True)
class Retry:
    """How often a step is attempted. The delay doubles after each failure, with jitter."""

    attempts: int = 3
    delay: Duration = "1s"
    max_delay: Duration = "1m"

    def __post_init__(self) -> None:
        if self.attempts < 1:
            raise ValueError("attempts must be at least 1")
        milliseconds(self.delay)
        milliseconds(self.max_delay)


def _backoff_ms(retry: Retry, failures: int, error: BaseException | None = None) -> int:
    if isinstance(error, errors.RetryAfter):
        return error.delay_ms
    longest = min(milliseconds(retry.delay) << min(failures, 30), milliseconds(retry.max_delay))
    return random.randint(longest // 2, longest)


@dataclass(eq=False)
class Action:
    """Something that the task function started: a step, call, child, sleep, signal wait, event or recorded value."""

    name: str
    kind: str
    function: Callable[..., Any] | None = None  # its return annotation types the result
    intent: Object | None = None
    signal: str | None = None
    until: int | None = None
    recorded: bool = False  # its start was found in the journal
    detached: bool = False
    done: bool = False
    value: Any = None
    error: errors.ActionFailed | None = None
    position: int = 0  # how many actions existed when the function received the result
    waiters: set[asyncio.Future[None]] = field(default_factory=set)


@dataclass
class Step:
    action: Action
    execute: Callable[[], Awaitable[Any]]
    retry: Retry
    context: contextvars.Context


class Handle(Generic[T_co]):
    """Work that has been started. Await it for the result, any number of times."""

    def __init__(self, run: "Run", action: Action) -> None:
        self._run = run
        self._action = action

    def __await__(self) -> Generator[Any, None, T_co]:
        return cast("Generator[Any, None, T_co]", self._run.wait(self._action).__await__())

    def detach(self) -> Self:
        """Let the run succeed while this call is in flight or its outcome is unknown."""
        self._action.detached = True
        return self


class Run:
    """One execution of a task function. It outlives a lease if the worker keeps it. Not thread-safe."""

    def __init__(self, context: Object, body: Callable[["Run"], Awaitable[Any]]) -> None:
        self.context = context
        self.journal = Journal(context)
        self.actions: dict[str, Action] = {}
        self.closed = False
        self.activity = _loop.Activity(self._advance)
        self._names: Counter[str] = Counter()
        self._operations: dict[str, Object] = {}
        self._calls: dict[str, Action] = {}  # unfinished calls and children
        self._unregistered: dict[str, Action] = {}
        self._waits: dict[str, Action] = {}  # unfinished sleeps and signal waits
        self._queued: dict[str, Step] = {}
        self._running: dict[str, asyncio.Task[None]] = {}
        self._finished: deque[tuple[Action, Object]] = deque()
        self._awaiting = 0
        self._ending: Object | None = None
        self._send: Send | None = None  # set while the pod holds the lease
        self._saving = False
        self._draining = False
        self._worked = False  # a step has started under this lease
        self._timer: asyncio.TimerHandle | None = None
        self._context_ms = 0
        self._received = 0.0
        self._task = asyncio.create_task(self._execute(body), context=_loop.context_for(self.activity))

    # Messages from the pod.

    def resume(self, context: Object, send: Send) -> None:
        self.context, self._send, self._worked = context, send, False
        self._context_ms, self._received = epoch_ms(context["now"]), time.monotonic()
        self._operations.update((operation["step_id"], operation) for operation in context["operations"])
        for action in self._calls.values():
            self._track(action)
        self.activity.touch()

    def saved(self, drain: bool) -> None:
        self._saving, self._draining = False, drain
        self.activity.touch()

    def close(self) -> None:
        self.closed, self._send = True, None
        self._set_timer(None)
        self._cancel_steps()
        self._task.cancel()
        for action in self.actions.values():
            for waiter in action.waiters:
                waiter.cancel()

    # Requests from the task function.

    def now_ms(self) -> int:
        return self._context_ms + int((time.monotonic() - self._received) * 1000)

    def _check_caller(self) -> None:
        if self.closed or self._ending:
            raise asyncio.CancelledError
        if _loop.current.get() is not self.activity:
            raise errors.Fail("ctx cannot be used inside a step; move this to the task function", reason="invalid_use")

    def create(self, kind: str, name: str) -> Action:
        self._check_caller()
        if kind not in ("call", "child"):  # numbering an effect would hide a repeated one
            base = name
            while name in self.actions:
                self._names[base] += 1
                name = f"{base}#{self._names[base] + 1}"
        elif name in self.actions:
            raise errors.Fail(f'the name "{name}" is used twice; add a key, as in "{name}:42"', reason="invalid_use")
        action = self.actions[name] = Action(name, kind)
        self.activity.touch()
        return action

    def start(self, action: Action, value: Any = None, digest: str | None = None, **along: object) -> Any:
        """Record that the action started, and return the `value` of its first execution."""
        entry = self.journal.starts.pop(action.name, None)
        if entry is None:
            self.journal.add(
                journal={"type": "start", "name": action.name, "kind": action.kind, "value": value, "digest": digest},
                **along,
            )
            return value
        if entry["kind"] != action.kind or entry["digest"] not in (None, digest):
            self._diverge(entry, "now has a different target or request")
            raise asyncio.CancelledError
        action.recorded = True
        return entry["value"]

    def add_step(self, action: Action, execute: Callable[[], Awaitable[Any]], retry: Retry) -> Handle[Any]:
        self._queued[action.name] = Step(action, execute, retry, _loop.context_for(None))
        return Handle(self, action)

    def add_call(self, action: Action, request: Request, **options: object) -> Handle[Any]:
        self.start(action, request.value, request.digest)
        action.intent = {"id": action.name, **request.body, **options}
        self._calls[action.name] = action
        self._track(action)
        return Handle(self, action)

    def add_wait(self, action: Action, until: int | None) -> Handle[Any]:
        action.until = self.start(action, until)
        self._waits[action.name] = action
        return Handle(self, action)

    async def wait(self, action: Action) -> Any:
        self._check_caller()
        if not action.done:
            waiter = asyncio.get_running_loop().create_future()
            action.waiters.add(waiter)
            self._awaiting += 1
            try:
                await waiter
            finally:
                self._awaiting -= 1
                action.waiters.remove(waiter)
        if action.error:
            raise action.error
        return action.value

    def cause_of(self, error: BaseException | None) -> Action | None:
        while error is not None and not isinstance(error, errors.ActionFailed):
            error = error.exceptions[0] if isinstance(error, BaseExceptionGroup) else error.__context__
        return self.actions.get(error.name) if error else None

    # The end of the function.

    async def _execute(self, body: Callable[["Run"], Awaitable[Any]]) -> None:
        try:
            output = plain("the task's output", await body(self))
        except BaseException as error:  # SystemExit must not end the other runs
            if not self.closed and not self._ending:
                self._fail(error)
        else:
            skipped = [
                *self.journal.starts.values(),
                *(e for e in self.journal.results if e["name"] not in self.actions),
            ]
            if skipped:
                self._diverge(skipped[0])
            self._ending = self._ending or {"decision": "succeed", "output": output}
        self._cancel_steps()

    def _fail(self, error: BaseException) -> None:
        self._ending = {"decision": "fail", "failure": errors.describe(error)}
        if not isinstance(error, errors.Fail | errors.ActionFailed):
            log.warning("task %s raised an exception", self.context["task_id"], exc_info=error)
            self._ending["retry_after_ms"] = _backoff_ms(Retry(), self.context["failures"], error)
        if self.journal.replaying:
            self.journal.unsaved.clear()
            return
        # A retry repeats the action that failed, unless the function responded with an effect such as a refund.
        actions = list(self.actions.values())
        cause = self.cause_of(error)
        cut = cause.position if cause and not any(a.intent for a in actions[cause.position :]) else len(actions)
        names = [a.name for i, a in enumerate(actions) if i >= cut or (a.error and a.position >= cut)]
        self.journal.add(journal={"type": "reset", "names": names})

    def _diverge(self, entry: Object, problem: str = "was not reached") -> None:
        detail = f'replay diverged: recorded {entry["kind"]} "{entry["name"]}" {problem}; the code changed or is not deterministic'
        self.journal.unsaved.clear()
        self._ending = self._ending or {
            "decision": "fail",
            "failure": {"reason": "replay_diverged", "step": entry["name"], "detail": detail},
            "retry_after_ms": _backoff_ms(Retry(), self.context["failures"]),  # another pod may have the right code
        }
        self.activity.touch()

    # Steps.

    def _due_ms(self, name: str) -> int:
        return int(self.journal.attempts.get(name, {}).get("until", 0))

    async def _attempt(self, step: Step) -> None:
        name = step.action.name
        try:
            value = await step.execute()
            try:
                text = encode_result(step.action.function, value)
                encode("the result", text)  # the journal holds it as a string, which is longer
            except ValueError as error:
                raise errors.Fail(str(error), reason="invalid_result") from None
            self._finished.append((step.action, {"value": text}))
        except BaseException as error:
            if name in self._running:
                self._attempt_failed(step, error)
        self._running.pop(name, None)
        self.activity.touch()

    def _attempt_failed(self, step: Step, error: BaseException) -> None:
        name = step.action.name
        failures = self.journal.attempts.get(name, {}).get("failures", 0) + 1
        log.warning('task %s: attempt %d of step "%s" failed', self.context["task_id"], failures, name, exc_info=error)
        if isinstance(error, errors.Fail) or failures >= step.retry.attempts:
            self._finished.append((step.action, {"error": dumps(errors.describe(error))}))
            return
        until = self.now_ms() + _backoff_ms(step.retry, failures - 1, error)
        entry = self.journal.attempts[name] = {"type": "attempt", "name": name, "failures": failures, "until": until}
        self.journal.add(journal=entry)
        self._queued[name] = step

    def _cancel_steps(self) -> None:
        for task in self._running.values():
            task.cancel()
        self._running.clear()

    # Giving results to the function.

    def _status(self, name: str) -> str | None:
        return self._operations.get(name, {}).get("status")

    def _call_result(self, name: str) -> Object:
        operation = self._operations[name]
        if operation["status"] == "succeeded":
            return {}  # the ledger has the value
        return {"error": dumps(operation["result"] or {"reason": operation["status"]})}

    def _track(self, action: Action) -> None:
        self._unregistered.pop(action.name, None)
        if self._status(action.name) in _SETTLED:
            self._finished.append((action, self._call_result(action.name)))
        elif action.name not in self._operations and action.name not in self.journal.failed:
            self._unregistered[action.name] = action

    def _deliver(self, action: Action, result: Object) -> None:
        action.done, action.position = True, len(self.actions)
        for unfinished in (self._calls, self._unregistered, self._waits, self._queued):
            unfinished.pop(action.name, None)
        if "error" in result:
            action.error = _ERRORS[action.kind](action.name, json.loads(result["error"]))
        else:
            value = (
                self._operations[action.name]["result"] if action.intent else json.loads(result.get("value", "null"))
            )
            action.value = convert_result(action.function, value, escaped=action.kind == "call")
        for waiter in action.waiters:
            if not waiter.done():
                waiter.set_result(None)
        self.activity.touch()

    def _replay_one(self) -> bool:
        if not self.journal.results:
            self._diverge(next(iter(self.journal.starts.values())))
            return True
        entry = self.journal.results[0]
        action = self.actions.get(entry["name"])
        if action is None or action.kind != entry["kind"]:
            self._diverge(entry)
            return True
        if action.intent and "error" not in entry:
            if self._status(action.name) not in _SETTLED:
                return False  # a retry: the database must first adopt or repeat the earlier run's call
            entry = self._call_result(action.name)
        self.journal.results.popleft()
        self._deliver(action, entry)
        return True

    def _complete(self, action: Action, result: Object, **along: object) -> None:
        self.journal.add(journal={"type": "done", "name": action.name, "kind": action.kind, **result}, **along)
        self._deliver(action, result)

    def _awaited(self) -> list[Action]:
        return [action for action in self._waits.values() if action.waiters]

    def _complete_one(self) -> bool:
        while self._finished:
            action, result = self._finished.popleft()
            if not action.done:
                self._complete(action, result)
                return True
        ready: list[tuple[int, Action, Object | None]] = []
        for action in self._awaited():
            signal = next((s for s in self.context["signals"] if s["name"] == action.signal), None)
            # Signals are known only up to the time of the context, so a later timeout could overlook one.
            now = self.now_ms() if self._running and not action.signal else self._context_ms
            if signal and (action.until is None or epoch_ms(signal["at"]) <= action.until):
                ready.append((epoch_ms(signal["at"]), action, signal))
            elif action.until is not None and action.until <= now:
                ready.append((action.until, action, None))
        if not ready:
            return False
        _, action, signal = min(ready, key=lambda item: item[0])
        if signal:
            self.context["signals"].remove(signal)
            self._complete(action, {"value": dumps(signal["payload"])}, consume=signal["signal_id"])
        else:
            self._complete(action, {"error": dumps({"detail": "no signal arrived in time"})} if action.signal else {})
        return True

    # Decisions.

    def _advance(self) -> None:
        if self._send is None or self._saving:
            return
        if self._ending:
            self._end(self._ending)
        elif not self.journal.replaying:
            if not (self._awaiting and self._complete_one()):
                self._work()
        elif self._awaiting and not self._replay_one():
            self.journal.unsaved.extend({"intents": a.intent} for a in self._take_unregistered(recorded_only=True))
            self._park([self.journal.results[0]["name"]], [], [])

    def _take_unregistered(self, recorded_only: bool = False) -> list[Action]:
        return [
            self._unregistered.pop(name)
            for name, a in list(self._unregistered.items())
            if a.recorded or not recorded_only
        ]

    def _work(self) -> None:
        self.journal.unsaved.extend({"intents": a.intent} for a in self._take_unregistered())
        now, awaited = self.now_ms(), self._awaited()
        due = [name for name in self._queued if self._due_ms(name) <= now]
        retries = [self._due_ms(name) for name in self._queued if self._due_ms(name) > now]
        idle = self._awaiting and not self._running
        if idle and not due:
            self._park(
                list(self._calls),
                [a.signal for a in awaited if a.signal],
                retries + [a.until for a in awaited if a.until is not None],
            )
        elif idle and (
            self._draining or ((self._calls or awaited) and self._worked and now - self._context_ms > _STALE_CONTEXT_MS)
        ):
            self._commit({"decision": "continue", "keep": True})  # only a new context shows new results and signals
        elif self.journal.unsaved:
            self._commit(None)  # earlier results are durable before another step starts
        else:
            for name in () if self._draining else due:
                step = self._queued.pop(name)
                self._running[name] = asyncio.create_task(self._attempt(step), context=step.context)
                self._worked = True
            self._set_timer(
                min(retries + [a.until for a in awaited if a.until is not None and not a.signal], default=None)
            )

    def _set_timer(self, until: int | None) -> None:
        if self._timer:
            self._timer.cancel()
        if until is not None:
            self._timer = asyncio.get_running_loop().call_later(
                (until - self.now_ms() + 1) / 1000, self._on_timer, until
            )

    def _on_timer(self, until: int) -> None:
        self.activity.touch()

    def _operation_id(self, name: str) -> str:
        return f"{self.context['tenant_id']}/{self.context['run_id']}/{name}/1"

    def _park(self, calls: list[str], signals: list[str], times: list[int]) -> None:
        decision: Object = {"decision": "plan", "wait": "any", "keep": True}
        new = {item["intents"]["id"] for item in self.journal.unsaved if "intents" in item}  # waited for implicitly
        decision["operations"] = [
            self._operation_id(name) for name in calls[:_MAX_WAITED_OPERATIONS] if name not in new
        ]
        if len(calls) > _MAX_WAITED_OPERATIONS:
            times = [*times, self.now_ms() + _POLL_MS]
        if signals:
            decision["signals"] = sorted(set(signals))
        if times:
            decision["ms"] = min(max(0, min(times) - self.now_ms()), _MAX_WAIT_MS)
        self._commit(decision)

    def _end(self, ending: Object) -> None:
        if ending["decision"] == "fail":
            # A failed attempt takes neither consumed signals nor intents, so those are committed first.
            self._commit(
                None if any("consume" in item or "intents" in item for item in self.journal.unsaved) else ending
            )
            return
        self.journal.unsaved.extend({"intents": a.intent} for a in self._take_unregistered())
        unsettled = [
            a
            for a in self._calls.values()
            if self._status(a.name) not in _SETTLED and a.name not in self.journal.failed
        ]
        blocking = [
            a
            for a in unsettled
            if not a.detached or self._status(a.name) in (None, "prepared") or self._operations[a.name]["unsent"]
        ]
        if blocking:
            self._park([a.name for a in blocking], [], [self.now_ms() + _POLL_MS for a in blocking if a.detached])
        else:
            self._commit({**ending, "detach": [self._operation_id(a.name) for a in unsettled]})

    def _commit(self, decision: Object | None) -> None:
        """Send the decision, or only a save if there is none or the unsaved work needs several commits."""
        send = self._send
        assert send is not None
        batch = self.journal.take()
        if decision is None or self.journal.unsaved:
            self._saving = True
            send(
                "save",
                {"decision": "plan", "wait": "none", **batch}
                if "intents" in batch
                else {"decision": "continue", **batch},
            )
            return
        self._send = None
        self._set_timer(None)
        if not decision.get("keep"):
            del batch["consume"]  # the default consumes leftover signals, which must not reach the task's next run
            self.close()
        send("decide", decision | batch)
