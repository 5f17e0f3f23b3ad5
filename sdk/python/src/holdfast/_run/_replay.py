"""Executes a task function against its journal and turns what it waits for into decisions."""

import asyncio
import contextlib
import contextvars
import functools
import heapq
import itertools
import json
import logging
import sys
import threading
import time
import traceback
import weakref
from collections import Counter
from collections.abc import Awaitable, Callable, Collection, Generator, Mapping
from datetime import datetime
from typing import Any, NoReturn, Self, cast

from .. import errors
from .._tools import _arguments, _undo
from .._tools._requests import Request
from .._values import _inputs, _json
from .._values._values import Object, convert_result, dumps, plain
from .._worker import _jobs, _lingering, _sentry
from . import _awaits, _loop, _memo, _unused
from ._actions import NO_LIMIT, Action, Retry, Step, is_reported
from ._coroutines import Helper
from ._determinism import Watch
from ._event_waits import EventWaits
from ._foreign import awaits_external
from ._journal import MAX_BATCH_BYTES, PATCH, Journal
from ._loop import Branch, branch
from ._progress import PLAIN_JOB, Progress, Save
from ._step_order import StepOrder
from ._steps import Attempt, Steps, is_task_timeout
lazy from ..app import Tool

Send = Callable[[str, Any], None]
Order = tuple[int, bool, int]

log = logging.getLogger("holdfast")
current_run: contextvars.ContextVar[Run | None] = contextvars.ContextVar("holdfast_run", default=None)
"""Set in a task function and its steps, for adapters that are not given the context."""
_ERRORS = {
    "step": errors.StepFailed,
    "call": errors.CallFailed,
    "child": errors.ChildFailed,
    "signal": errors.SignalTimeout,
}
_SETTLED = ("succeeded", "failed_final", "cancelled")
_MAX_WAITED_OPERATIONS = 1000
_MAX_WAITED_SIGNALS = 100
_MAX_WAIT_MS = 365 * 86_400_000
_POLL_MS = 5000  # for conditions that a decision cannot wait for
_SHORT_TIMER_MS = 1000  # a run keeps its lease for a foreign timer up to this long
_MAX_SKIPPED_TIMERS = 1000
_KEEPALIVE_MS = 30_000
_REFUSAL = "$agent"
_MAX_PAUSE_MS = 3_600_000
_GRACE_TURNS = 20  # of the event loop, in which a step that has finished unnoticed can still beat a timer


def _last_failures(earlier: list[Object]) -> dict[str, Object]:
    """Return the last operation of each call of earlier runs, if it has failed or was cancelled."""
    last = {operation["step_id"]: operation for run in earlier for operation in run.get("operations", ())}
    return {name: operation for name, operation in last.items() if operation["status"] in ("failed_final", "cancelled")}


def _microseconds(text: str) -> int:
    return round(datetime.fromisoformat(text).timestamp() * 1_000_000)


def _divergence(failure: Object) -> Object:
    """Return the decision for a run that this code cannot replay. Another pod may have the right code."""
    return {"decision": "fail", "failure": failure, "retry": True, "consume": []}


class Handle[T]:
    """Work that has been started. Await it for the result, any number of times."""

    def __init__(self, run: Run, action: Action) -> None:
        self._run = run
        self._action = action

    def __await__(self) -> Generator[Any, None, T]:
        return cast("Generator[Any, None, T]", self._run.wait(self._action).__await__())

    def __bool__(self) -> bool:
        self._note_test()
        return True

    def __eq__(self, other: object) -> bool:
        if isinstance(other, str | int | float):
            self._note_test()
        return True if self is other else NotImplemented

    __hash__ = object.__hash__

    def _note_test(self) -> None:
        if self._action.kind != "sleep":  # it has no result to test
            self._run.tested[self._action] = _awaits.line_of(sys._getframe(2))

    def detach(self) -> Self:
        """Let the run succeed while this call is in flight or its outcome is unknown, or without this step."""
        self._action.detached = True
        return self


class Run:
    """One execution of a task function. It outlives a lease if the worker keeps it. Not thread-safe."""

    timeout_ms = 300_000  # the task's, which also applies to steps that have none
    preserve_types = False
    is_plain = False
    tools: Mapping[str, Tool[..., Any]] = frozendict()  # of the task's App
    batch_records: tuple[Object | None, ...] = ()
    max_poll_ms = 3_600_000  # between two looks at a future that code outside the run resolves
    patience_ms = 10_000  # how long foreign timers and sockets can delay a decision

    def __init__(self, context: Object, body: Callable[[Run], Awaitable[Any]], watch: Watch | None = None) -> None:
        self.context = context
        self.tested: dict[Action, str] = {}  # handles that were used as a condition, with the line
        self.journal = Journal(context)
        # After its last recorded result, the function has already run until it was next idle, unless it failed there.
        self._caught_up = bool(context.get("failures")) or all(
            row["run_id"] != context["run_id"] for row in context.get("journal") or ()
        )
        self.actions: dict[str, Action] = {}
        self.races = 0
        self.cancelled: list[Action] = []
        self.progress = Progress()
        self.shutting_down = False
        self.memos = _memo.Calls()
        self.undoable: list[Action] = []  # steps with an undo
        self.unused: set[Action] = set()  # steps that the run has yet to finish after the function has returned
        self.last_effect = ""  # the name of the latest call, child or undo of a step
        self.steps_since_effect = 0
        self.rollbacks: list[Action] = []
        self._unanswered = False  # the function has received a failure, and started no step since
        self._failed_before = any(e["type"] == "reset" for row in context.get("journal") or () for e in row["entries"])
        self.closed = False
        self.divergence: Object | None = None
        self.continuing = False  # the function has called continue_as_new
        self.next_input: Object | None = None  # and has ended with it
        self.link_failure: Object | None = None  # the run has failed, although the task continues
        self.input_rejected = False  # or a signal's payload; another build may accept it
        self.mismatch: tuple[Object, str] | None = None  # the first result that did not match its annotation
        self._created_at = time.monotonic()
        self.progressed_at = 0.0  # the monotonic time at which the journal last grew
        self.activity = _loop.Activity(self._advance, watch)
        self.lingering = _lingering.Lingering(self.activity.touch)
        self._threads = _lingering.Jobs()  # of the function
        self._steps = Steps(self)
        self.step_order = StepOrder(self)
        self._helpers: list[tuple[Helper, list[Action]]] = []  # that the function had not used when it returned
        self._events = EventWaits(self.journal)
        self._names: Counter[str] = Counter()
        self._operations: dict[str, Object] = {}
        self._earlier_failures = _last_failures(context.get("earlier") or [])
        self._signals: list[Object] = []
        self._more: set[str] = set()  # names of which the pod has signals beyond the list
        self._consumed: set[str] = set()
        self._calls: dict[str, Action] = {}  # unfinished calls and children
        self._unregistered: dict[str, Action] = {}
        self._waits: dict[str, Action] = {}  # unfinished sleeps and signal waits
        self._finished: list[tuple[Order, Action, Object]] = []  # a heap
        self._sequence = itertools.count()
        self.awaited: set[Action] = set()
        self._uncut: dict[str, list[Branch]] = {}  # losers that release 0.2.0 did not stop
        self._unfollowed: list[Object] = []  # unsaved patch entries that lack `next`
        self._first_new: int | None = None  # the index of the first start that was not in the journal
        self._changes = self._changes_seen = 0
        self._overlapped = False  # the function was awaiting durable work when it was last idle
        self._skipped_timers = self._grace_turns = 0
        self._saved_at = 0.0  # when the pod last restarted the task's timeout
        self._ending: Object | None = None
        self._pause_ms = 0  # until the next look at code that await_other_code() has refused
        self._send: Send | None = None  # set while the pod holds the lease
        self._saving = False
        self._draining = False
        self._wide_wait: int | None = None  # so many listed operations stand for all
        self._timer_ms: int | None = None  # the call's timer in the pod
        self._keepalive: asyncio.TimerHandle | None = None
        self._recheck: asyncio.TimerHandle | None = None
        self._held_since: float | None = None
        self._as_of = 0  # microseconds
        self._clock_ms = 0
        self._received = 0.0
        self._task: asyncio.Task[None] | None = asyncio.create_task(
            self._execute(body), context=_loop.context_for(self.activity)
        )

    # Messages from the pod.

    def has_step(self, task: asyncio.Task[object]) -> bool:
        return any(step.task is task for step in list(self._steps.running))

    def long_attempts(self) -> list[Object]:
        return self._steps.long_attempts()

    def blocking_deadline(self, *, in_function: bool) -> float:
        """Return the monotonic time until which a step, or also the function, may block the loop. Thread-safe."""
        own = max(self._created_at, self.progressed_at) + self.timeout_ms / 1000
        return self._steps.deadline() or (own if in_function else 0)

    def resume(self, context: Object, send: Send, age_ms: float = 0) -> None:
        self.context = context if context is self.context else self.context | context
        self._send, self._timer_ms, self._draining = send, None, False
        self._wide_wait = context.get("wide_wait")
        self.lingering.forget()  # the pod has waited for it
        self.progress.load(context)
        self.shutting_down = False
        if context.get("woke_reason") == "retry":
            self._steps.end_backoff()
        self._clock_ms, self._received = _microseconds(context["now"]) // 1000 + int(age_ms), time.monotonic()
        self._saved_at = time.monotonic() - age_ms / 1000
        self._events.committed(0)
        self.deliver(context)
        if context.get("since_epoch") != context["epoch"]:
            for action in self._calls.values():
                if action.name not in self._operations:
                    self._track(action)

    def deliver(self, news: Object) -> None:
        self._as_of = max(self._as_of, _microseconds(news.get("as_of") or news["now"]))
        if self._as_of // 1000 > self.now_ms():
            self._clock_ms, self._received = self._as_of // 1000, time.monotonic()
        if self._timer_ms is not None and self._timer_ms * 1000 <= self._as_of:
            self._timer_ms = None
        if "signals" in news:
            kept = {s["signal_id"]: s for s in self._signals}
            waiting = [s for s in news["signals"] or () if s["signal_id"] not in self._consumed]
            self._signals = [kept[s["signal_id"]] if s.get("kept") else s for s in waiting]
            self._more = {s["name"] for s in news["signals"] or () if s.get("more")}
        for operation in news.get("operations") or ():
            name = operation["step_id"]
            if self._status(name) not in _SETTLED:
                self._operations[name] = operation
                if name in self._calls:
                    self._track(self._calls[name])
        self.activity.touch()

    def saved(self, drain: bool) -> None:
        self._saving, self._draining, self._saved_at = False, drain, time.monotonic()
        self._events.committed(self.now_ms() * 1000)
        self.progress.settle(durable=True)
        self.activity.touch()

    def close(self) -> None:
        """Stop the function. Also breaks reference cycles, so that the run is freed without the garbage collector."""
        self.closed, self._send = True, None
        self.activity.close()
        if self._recheck:
            self._recheck.cancel()
        if self._keepalive:
            self._keepalive.cancel()
        self._steps.cancel()
        self._steps.queued.clear()
        self._helpers = []
        self.progress.settle(durable=False)
        if self._task:
            if self._task.cancel():
                self.lingering.add(self._task, self._threads)
            self._task = None
        for action in self.awaited:
            for waiter in action.waiters:
                waiter.cancel()

    # Requests from the task function.

    def now_ms(self) -> int:
        return self._ms_at(time.monotonic())

    def _ms_at(self, monotonic: float) -> int:
        return self._clock_ms + int((monotonic - self._received) * 1000)

    def refuse_if_plain(self) -> None:
        if self.is_plain:
            raise errors.Fail("a task with plain=True cannot call the methods of ctx", reason="invalid_use")

    def _check_caller(self) -> Branch | None:
        self.refuse_if_plain()
        is_own = _loop.current.get() is self.activity and threading.get_ident() == self.activity.thread
        if is_own and self.activity.helpers.unused and isinstance(task := asyncio.current_task(), Helper):
            task.is_durable = True
        if self.closed or self._ending:
            raise asyncio.CancelledError
        if not is_own:
            raise errors.Fail(
                "ctx and its handles cannot be used inside a step or another thread; move this to the task function",
                reason="invalid_use",
            )
        scope = branch.get()
        if scope and scope.lost:
            raise asyncio.CancelledError
        _memo.note_action()
        return scope

    @property
    def has_ended(self) -> bool:
        return self._ending is not None

    def next_name(self, base: str) -> str:
        """Return the name that the next step or value called `base` will get."""
        return f"{base}#{self._names[base] + 2}" if base in self.actions else base

    def create(self, kind: str, name: str) -> Action:
        scope = self._check_caller()
        if self.activity.watch and kind not in ("value", "event"):
            self.activity.watch.report()
        if kind not in ("call", "child", "undo"):  # numbering an effect would hide a repeated one
            base = name
            while name in self.actions:
                self._names[base] += 1
                name = f"{base}#{self._names[base] + 1}"
        elif name in self.actions:
            raise errors.Fail(f'the name "{name}" is used twice; add a key, as in "{name}:42"', reason="invalid_use")
        elif self.rollbacks and not self.rollbacks[-1].done:
            raise errors.Fail(f'"{name}" cannot start while another branch waits for a rollback', reason="invalid_use")
        while self._unfollowed and not name.startswith(PATCH):
            self._unfollowed.pop()["next"] = name
        action = self.actions[name] = Action(name, kind, len(self.actions), scope)
        self.steps_since_effect += kind == "step"
        self._changes += 1
        self._held_since = None
        self.activity.touch()
        return action

    def recorded_start(self, action: Action) -> Object | None:
        entry = self.journal.starts.pop(action.name, None)
        if entry is None:
            if self._first_new is None:
                self._first_new = action.index
        elif entry["kind"] != action.kind:
            self.diverge_here(entry, f"is now a {action.kind}")
        action.recorded = entry is not None
        return entry

    @staticmethod
    def start_entry(action: Action, value: Any = None) -> Object:
        return {"type": "start", "name": action.name, "kind": action.kind, "value": value, "digest": None}

    def start(self, action: Action, value: Any = None, **along: object) -> Any:
        """Record that the action started, and return the `value` of its first execution."""
        if entry := self.recorded_start(action):
            return entry["value"]
        self.journal.add(journal=self.start_entry(action, value), **along)
        return value

    def set_state(self, value: object) -> None:
        if self.is_plain:
            self.activity.post(self._set_state, value)
        else:
            self._check_caller()
            self._set_state(value)

    def _set_state(self, value: object) -> None:
        self.journal.set_state(value)
        self.activity.touch()

    def progress_key(self, attempt: Attempt | None) -> str:
        if attempt is None and self.actions:
            raise errors.Fail("progress belongs to a step or a plain job; move this into a step", reason="invalid_use")
        return attempt.step if attempt else PLAIN_JOB

    def save_progress(self, attempt: Attempt | None, key: str, text: str, save: Save) -> None:
        if self.closed or (not attempt.restart_timeout() if attempt else self._ending):
            save.future.set_result(False)
        elif self.journal.replaying:  # the function has passed this point before
            save.future.set_result(True)
        else:
            self.progress.add(key, text, save)
            self.activity.touch()

    def send_chunk(self, step: str, text: str) -> None:
        if self._send:
            self._send("chunk", {"step": step, "data": text})

    def patched(self, change: str) -> bool:
        name = PATCH + change
        if name not in self.actions:
            action = self.create("value", name)
            if self.journal.patches.pop(name, None):
                action.value = True
            elif not self.journal.replaying:
                action.value = True
                self._unfollowed.append(self.start_entry(action, True))
                self.journal.add(journal=self._unfollowed[-1])
        return bool(self.actions[name].value)

    @property
    def max_attempts(self) -> int:
        return int(self.context.get("max_attempts", NO_LIMIT))

    def attempt_limit(self, retry: Retry) -> int:
        return retry.attempts or self.max_attempts

    def is_requested(self, error: BaseException, limit: int) -> bool:
        """Return whether the error asks for a retry that uses no attempt."""
        return (
            (limit == NO_LIMIT or self.shutting_down)
            and isinstance(error, errors.RetryAfter)
            and not isinstance(error, errors.ModelBusy)
        )

    def add_step(
        self, action: Action, execute: Callable[[], Awaitable[Any]], retry: Retry, timeout_ms: int | None
    ) -> Handle[Any]:
        if self._unanswered and not self.journal.replaying:
            self.journal.add(journal={"type": "response", "name": action.name})
        self._unanswered = False
        self._steps.queued[action.name] = Step(action, execute, retry, timeout_ms, _loop.context_for(None))
        return Handle(self, action)

    def swap_steps(self, first: Action, second: Action) -> None:
        """Exchange the names of two steps that have not begun to execute."""
        queued = self._steps.queued
        steps = [queued.pop(action.name) for action in (first, second) if action.name in queued]
        first.name, second.name = second.name, first.name
        self.actions = {action.name: action for action in self.actions.values()}
        queued.update({step.action.name: step for step in steps})

    def add_call(self, action: Action, sent: _arguments.Request, source: Object, **options: Any) -> Handle[Any]:
        request = Request(sent.body, sent.body | source, text=sent.text)
        value, version = request.value, options.get("effect_version", 1)
        entry = self.recorded_start(action)
        if entry is None:
            entry = self.start_entry(action, sent.value) | request.record(sent.value is None) | {"digest": sent.digest}
            if version != 1:
                entry["version"] = version
            size = len(entry["fields"]) + len(entry.get("defaults", "")) + len(sent.value or "")
            self.journal.add(size * 2, journal=entry)
        elif entry["digest"] != sent.digest and not self.context.get("masked"):
            # In a retry, an unfinished call may change its request. The database refuses that if it had an effect.
            may_change = "inherited" in entry and (not entry["finished"] or version > entry.get("version", 1))
            if not entry["value"] and (recorded := request.as_recorded(entry)):
                value = recorded
            elif not may_change:
                self.diverge_here(entry, request.difference(entry))
        if "undo" in options:
            options["undo"] = _undo.attach(self, action, sent, options["undo"])
        elif entry and self._operations.get(action.name + ".undo", {}).get("tool_name") == "holdfast.undo":
            self.diverge_here(entry, "now has no undo")  # an adoption registers an undo before its entry
        self.last_effect, self.steps_since_effect = action.name, 0
        action.intent, action.size = {"id": action.name, **value, **options}, request.size
        if "undo" in options:
            action.size += len(dumps(options["undo"]).encode())
        self._calls[action.name] = action
        self._track(action)
        return Handle(self, action)

    def add_wait(self, action: Action, until: int | None) -> Handle[Any]:
        action.until = self.start(action, until)
        self._waits[action.name] = action
        return Handle(self, action)

    async def wait(self, action: Action) -> Any:
        scope = self._check_caller()
        action.used = True
        if not action.done:
            waiter = asyncio.get_running_loop().create_future()
            action.waiters[waiter] = scope
            self.awaited.add(action)
            task = asyncio.current_task()
            self.activity.unblocked.discard(task)
            try:
                await waiter
            except asyncio.CancelledError:
                if not self.closed:
                    for frame, _ in traceback.walk_stack(sys._getframe(1)):
                        self.activity.helpers.spare(frame)
                raise
            finally:
                if task in self.activity.tasks:
                    self.activity.unblocked.add(task)
                del task  # the traceback of its cancellation would make a reference cycle
                del action.waiters[waiter]
                if not action.waiters:
                    self.awaited.discard(action)
                    action.abandoned = not action.done
                    self._changes += 1
        action.observed = True
        if action.error:
            raise action.error
        return action.value

    async def cancel(self, handles: tuple[Handle[Any], ...]) -> None:
        self._check_caller()
        if not all(isinstance(h, Handle) and h._run is self and h._action.kind in ("step", "child") for h in handles):
            raise errors.Fail("cancel() takes the handles of this task's steps and children", reason="invalid_use")
        for action in (handle._action for handle in handles if not handle._action.done):
            action.cancelled = True
            self.cancelled.append(action)
            self._steps.interrupt(action)
            self.journal.add(0)
        for handle in handles:
            with contextlib.suppress(errors.ActionFailed):
                await handle

    def lose(self, race: str, branches: list[Branch]) -> None:
        """Stop the losing branches of a race."""
        if self.closed or self._ending:
            return
        if race not in self.journal.lost:
            if self.journal.replaying:
                self._uncut[race] = branches
                return
            self.journal.lost.add(race)
            self.journal.add(0, journal={"type": "lost", "name": race})
        self._cut(branches)

    def _cut(self, branches: list[Branch]) -> None:
        for loser in branches:
            loser.cut = True
        for action in self.awaited:
            for waiter, scope in action.waiters.items():
                if scope and scope.lost:
                    waiter.cancel()
        self.activity.touch()

    def finishes_before(self, action: Action, finished: Action) -> bool:
        """Return whether `action` is a sleep or signal wait that would have ended earlier, had it been awaited."""
        due = self._due(action) if action.name in self._waits else None
        return due is not None and due[0][:2] < finished.order[:2]

    def cause_of(self, error: BaseException | None) -> Action | None:
        for _ in range(100):  # causes can form a cycle
            if error is None:
                break
            error = errors.unwrap(error)
            if isinstance(error, errors.ActionFailed):
                return self.actions.get(error.name)
            error = error.__context__ if error.__cause__ is None else error.__cause__
        return None

    # The end of the function.

    async def _execute(self, body: Callable[[Run], Awaitable[Any]]) -> None:
        _lingering.threads.set(self._threads)
        run = weakref.proxy(self)  # the task's context must not keep the run alive
        _jobs.while_queued.set((lambda: run._restart_timeout(), self.timeout_ms / 3000))  # noqa: PLW0108
        try:
            output = plain("the task's output", await body(self))
            _awaits.warn_if_only_tested(self)
        except BaseException as error:  # SystemExit must not end the other runs
            if not self.closed and not self._ending:
                self.lingering.add_given_up(self._threads)
                self._fail(error)
        else:
            if skipped := self._skipped():
                self.diverge(skipped)
            self._refuse_unused(_unused.dropped_coroutine(self))
            self._helpers = _unused.open_helpers(self)
            if self.next_input is not None:
                failure = {"failure": self.link_failure} if self.link_failure else {}
                self._ending = self._ending or {"decision": "continue_as_new", "input": self.next_input, **failure}
            self._ending = self._ending or {"decision": "succeed", "output": output}
        ending = self._ending or {}
        if ending and "failure" not in ending:
            self._keep_unused_steps()
        self._steps.cancel(succeeded=ending.get("decision") in ("succeed", "continue_as_new"))
        self.activity.touch()

    def _keep_unused_steps(self) -> None:
        self.unused = {action for action in self.actions.values() if action.is_unused_step}
        if self.unused:
            self._steps.queued = {name: step for name, step in self._steps.queued.items() if step.action in self.unused}
            self._waits.clear()

    def _collect_unused_steps(self) -> bool:
        """Return whether any is unfinished. Other results are not given, so that no branch continues."""
        while self.unused and self.journal.results:
            entry = self.journal.results.popleft()
            self.step_order.prepare(entry)
            if entry["type"] == "done" and (action := self.actions.get(entry["name"])) in self.unused:
                self._give(action, entry)
        while self.unused and self._finished:
            order, action, result = heapq.heappop(self._finished)
            if action in self.unused:
                self._record(action, order, result)
        return bool(self.unused)

    def _skipped(self) -> Object | None:
        """Return a recorded action that the function has not reached."""
        results = (e for e in self.journal.results if e["type"] == "done" and e["name"] not in self.actions)
        entries = itertools.chain(self.journal.starts.values(), results)
        return min(entries, key=lambda entry: entry["index"], default=None) or self._missing_patch()

    def _missing_patch(self) -> Object | None:
        """Return a patch that this code predates. Code that only dropped the guard starts the same action next."""
        for entry in self.journal.patches.values():
            following = self.actions.get(entry.get("next", ""))
            if following is None or (
                self._first_new is not None and self._first_new < following.index and "inherited" not in entry
            ):
                return entry
        return None

    def _fail(self, error: BaseException) -> None:
        failure, main = errors.describe(error), errors.unwrap(error)
        final = isinstance(main, errors.Fail | errors.ActionFailed)
        if self.mismatch and isinstance(main, AttributeError | TypeError):  # it got plain JSON instead of a model
            self.diverge(*self.mismatch, cause=failure)
            return
        self.input_rejected |= isinstance(main, errors.InvalidSignal)
        if not final:
            log.warning("task %s raised an exception", self.context["task_id"], exc_info=error)
        if skipped := self._skipped():
            self.diverge(skipped, f"was not reached, because the task raised {failure['detail']}", cause=failure)
            return
        if isinstance(main, errors.StepFailed) and is_task_timeout(main.failure):
            failure["reason"] = "timeout"
        attempt, limit = self.context.get("failures", 0) + 1, self.max_attempts
        last = is_reported(attempt, limit) and not self.is_requested(main, limit)
        if (final or last) and not isinstance(main, errors.StepFailed):  # the step has reported its own exception
            _sentry.report(error, self.context)
        self._ending = {"decision": "fail", "failure": failure}
        if isinstance(main, errors.RetryAfter):
            self._ending["retry_after_ms"] = main.delay_ms
        elif not final:
            self._ending["retry"] = True
        if self.journal.replaying:
            self.journal.discard()
            return
        # A retry repeats the action that failed, unless the function responded with work such as a refund.
        actions = list(self.actions.values())
        cause = self.cause_of(error)
        responded = cause and any(a.intent or a.kind == "step" for a in actions[cause.position :])
        cut = cause.position if cause and not responded else len(actions)
        # The failure of a race's loser stands if a later action has succeeded.
        went_on = max((i for i, a in enumerate(actions[:cut]) if a.done and not a.error), default=0)
        losers = {a.name for a in actions[:went_on] if a is not cause and a.unwanted_call(leaving=True)}
        names = [a.name for i, a in enumerate(actions) if i >= cut or (a.error and a.position >= cut)]
        names = [name for name in names if name not in losers]
        self.journal.add(journal={"type": "reset", "names": names, "count": self.journal.resets + 1})

    def diverge(self, entry: Object, problem: str = "was not reached", **more: object) -> None:
        what = "patch" if entry["name"].startswith(PATCH) else entry["kind"]
        name = entry["name"].removeprefix(PATCH)
        detail = f'replay diverged: recorded {what} "{name}" {problem}; the code changed or is not deterministic'
        if self._failed_before:
            detail += ", or an earlier attempt started this in response to an error, such as in `except` or `finally`"
        if not self._ending:
            self.journal.discard()
            self.divergence = {"reason": "replay_diverged", "step": entry["name"], "detail": detail, **more}
            self._ending = _divergence(self.divergence)
        self.activity.touch()

    def _refuse_unused(self, problem: _unused.Problem | None) -> bool:
        """Like a divergence, this makes the run wait for other code."""
        if not problem or self.divergence or self.link_failure or not self.journal.checks_unused_work:
            return False
        self.journal.discard()
        self.divergence = {"reason": "replay_diverged", "code": _unused.CODE, **problem._asdict()}
        self._ending = _divergence(self.divergence)
        return True

    def is_notice(self, action: Action) -> bool:
        return action.notice or bool(action.intent and self._operations.get(action.name, {}).get("notice"))

    def failure_of(self, action: Action) -> str | None:
        """Describe the failure of a step, call or child, even if the function has not been given it."""
        if action.intent and self._status(action.name) in _SETTLED:
            return self._call_result(action.name).get("error")
        return str(action.error) if action.error and action.kind != "signal" else None

    def await_other_code(self, detail: str) -> NoReturn:
        """Refuse this code. It is recorded like a step's failed attempt, so the run is reported but never fails."""
        if not self._ending:
            failures = self.journal.attempts.get(_REFUSAL, {}).get("failures", 0) + 1
            self._pause_ms = min(1000 << min(failures, 12), _MAX_PAUSE_MS)
            entry = {"type": "attempt", "name": _REFUSAL, "failures": failures, "until": self.now_ms() + self._pause_ms}
            error = dumps({"reason": "exception", "detail": detail[:1000]})  # which the pod reports as failing
            self.journal.add(journal=entry | {"ms": 0, "probe": True, "error": error})
            self.divergence = {"reason": "replay_diverged", "step": _REFUSAL, "detail": detail}  # for holdfast replay
            self._ending = _divergence(self.divergence)
        self.activity.touch()
        raise asyncio.CancelledError

    def diverge_here(self, entry: Object, problem: str) -> NoReturn:
        self.diverge(entry, problem)
        raise asyncio.CancelledError

    def _report_unawaited(self) -> None:
        for action in self.actions.values():
            if action.observed or action.detached:
                continue
            if action.unwanted_call(leaving=True) and self._status(action.name) == "cancelled":
                continue
            if action.intent and self._status(action.name) in ("failed_final", "cancelled"):
                problem = f"failed: {self._call_result(action.name)['error']:.200}"
            elif action.kind == "step" and action.error:
                problem = f"failed: {action.error}"
            elif action.kind == "step" and not action.done and action.wanted:
                problem = "had not finished when the task returned"
            else:
                continue
            log.warning(
                'task %s: %s "%s" was not awaited and %s', self.context["task_id"], action.kind, action.name, problem
            )

    # Giving results to the function.

    def has_operation(self, name: str) -> bool:
        return name in self._operations

    def _status(self, name: str) -> str | None:
        operation = self._operations.get(name)
        return operation["status"] if operation else None

    def _call_result(self, name: str) -> Object:
        operation = self._operations[name]
        if operation["status"] == "succeeded":
            return {}  # the ledger has the value
        return {"error": dumps(self.journal.ordered(operation["result"]) or {"reason": operation["status"]})}

    def _track(self, action: Action) -> None:
        operation = self._operations.get(action.name)
        if operation is None:
            if not (action.recorded or self.journal.replaying):  # it follows the cut, so it is tried again
                self._earlier_failures.pop(action.name, None)
            if action.name not in self.journal.failed:
                self._unregistered[action.name] = action
            return
        self._unregistered.pop(action.name, None)
        if operation["status"] in _SETTLED:
            at = _microseconds(operation["settled_at"]) if operation.get("settled_at") else 0
            heapq.heappush(self._finished, ((at, False, next(self._sequence)), action, self._call_result(action.name)))

    def step_finished(self, action: Action, result: Object, monotonic: float | None = None) -> None:
        if monotonic is None:
            # If the event loop was blocked, the step may have finished long ago. It beats timers that have not yet won.
            at = min([self.now_ms(), *(a.until for a in self._waits.values() if a.waiters and a.until is not None)])
        else:
            at = self._ms_at(monotonic)
        heapq.heappush(self._finished, ((at * 1000, False, next(self._sequence)), action, result))

    def _give(self, action: Action, entry: Object) -> None:
        action.done, action.position = True, len(self.actions)
        timer = action.kind == "sleep" or (action.kind == "signal" and "error" in entry)
        action.order = entry.get("at", 0), timer, next(self._sequence)
        self._held_since, self._skipped_timers, self._grace_turns = None, 0, 0
        for unfinished in (self._calls, self._unregistered, self._waits, self._steps.queued):
            unfinished.pop(action.name, None)
        self.unused.discard(action)
        self.step_order.note_result(action, entry)
        if "error" in entry:
            self._unanswered = True
            action.error = _ERRORS[action.kind](action.name, json.loads(entry["error"]))
        elif action.payload:
            _inputs.receive(action, _json.parse(entry["value"]), entry.get("source_types"))
        else:
            if action.intent:
                value = self.journal.ordered(self._operations[action.name]["result"])
            else:
                value = json.loads(entry.get("value", "null"))
            note = functools.partial(self._note_mismatch, entry)
            action.value = convert_result(action.function, value, escaped=action.kind == "call", on_mismatch=note)
        if action.as_request and not action.error:
            action.value = action.as_request(action.value, entry)
        for waiter in action.waiters:
            if not waiter.done():
                waiter.set_result(None)
        self.activity.touch()

    def _note_mismatch(self, entry: Object, problem: str) -> None:
        self.mismatch = self.mismatch or (entry, f"has a result that does not match its annotation ({problem})")

    def _replay_one(self) -> None:
        journal, foreign = self.journal, self.activity.foreign
        entry = journal.results[0] if journal.results else None
        start = next(iter(journal.starts.values()), None)
        if entry:
            self.step_order.prepare(entry)
        if self._ending:
            return
        if entry and entry["type"] == "lost":
            self._cut(self._uncut.pop(journal.results.popleft()["name"], []))
        elif entry and entry["type"] == "fired":
            if timer := foreign.timers().get(entry["name"]):
                timer.fire()
            elif foreign.threads:
                return
            journal.results.popleft()
            self.activity.touch()
        elif start and (entry is None or start["index"] < entry["index"]) and self._await_foreign():
            return
        elif entry and (action := self.actions.get(entry["name"])) and action.kind == entry["kind"]:
            if action.intent and "error" not in entry:
                if self._status(action.name) not in _SETTLED:
                    self._adopt(action)
                    return
                entry = entry | self._call_result(action.name)
            journal.results.popleft()
            self._give(action, entry)
        elif not self._await_foreign():
            self.diverge(entry or cast(Object, start))

    def _adopt(self, action: Action) -> None:
        """In a retry, let the database adopt or repeat the earlier run's calls. Nothing new is committed."""
        recorded = [a for a in self._unregistered.values() if a.recorded]
        recorded = [
            a for a in recorded if a is action or a.name not in self._earlier_failures
        ]  # it may yet lose a race
        intents: list[Object | None] = []
        size = 0
        for call in recorded[:_MAX_WAITED_OPERATIONS]:
            size += call.size
            if intents and size > MAX_BATCH_BYTES:
                break
            intents.append(self._unregistered.pop(call.name).intent)
        decision: Object = {"decision": "plan", "wait": "any", "keep": True, "consume": [], "intents": intents}
        decision["operations"] = [self._operation_id(action)] if action.name in self._operations else []
        self._decide(decision)

    def _await_foreign(self) -> bool:
        """Return whether the function may yet reach a recorded action. Its timers are not waited for again."""
        foreign = self.activity.foreign
        soon = any(timer.remaining_ms() <= _SHORT_TIMER_MS for timer in foreign.timers().values())
        external = foreign.has_sockets() or (not soon and awaits_external(self.activity.tasks, self.activity.unblocked))
        if foreign.threads or (external and self._hold()):
            return True
        if not foreign.timers() or self._skipped_timers >= _MAX_SKIPPED_TIMERS:
            return False
        self._skipped_timers += 1
        min(foreign.timers().values(), key=lambda timer: timer.remaining_ms()).fire()
        return True

    def _due(self, action: Action) -> tuple[Order, Object | None] | None:
        """Return when a sleep or signal wait ends, as far as is known, and with which signal."""
        deadline = None if action.until is None else action.until * 1000
        for index, signal in enumerate(self._signals if action.signal else ()):
            if signal["name"] == action.signal:
                at = _microseconds(signal["at"])
                if deadline is None or at <= deadline:
                    return (at, False, index), signal
                break
        return None if deadline is None else ((deadline, True, 0), None)

    def _awaits_unseen_signal(self) -> bool:
        """Return whether the pod has yet to show a signal that may precede every other signal and timer."""
        unseen = self._more and self._more - {signal["name"] for signal in self._signals}
        return bool(unseen) and any(action.waiters and action.signal in unseen for action in self._waits.values())

    def _keep_failures_of_losers(self) -> None:
        """In a retry, a call that has lost a race keeps its earlier failure, because later work may replace it."""
        for action in list(self._unregistered.values()) if self._earlier_failures else ():
            if action.name in self._earlier_failures and action.unwanted_call(leaving=True):
                self._operations[action.name], action.withdrawn = self._earlier_failures[action.name], True
                self._track(action)

    def _complete_one(self) -> bool:
        self._keep_failures_of_losers()
        while self._finished and self._finished[0][1].done:
            heapq.heappop(self._finished)
        first: tuple[Order, Action, Object | None] | None = None
        as_of = self._as_of if self._events.timers_may_fire(self._waits.values(), self._as_of) else 0
        for action in () if self._awaits_unseen_signal() else self._waits.values():
            due = self._due(action) if action.waiters else None
            if due and (due[1] or due[0][0] <= as_of) and (first is None or due[0] < first[0]):
                first = due[0], action, due[1]
        along: Object = {}
        if self._finished and (first is None or self._finished[0][0][:2] <= first[0][:2]):
            order, action, result = heapq.heappop(self._finished)
        elif first is None:
            return False
        elif not first[2] and self._steps.running and self._grace_turns < _GRACE_TURNS:
            self._grace_turns += 1
            self.activity.touch()
            return True
        else:
            order, action, signal = first
            result = {"error": dumps({"detail": "no signal arrived in time"})} if action.signal else {}
            if signal:
                self._signals.remove(signal)
                self._consumed.add(signal["signal_id"])
                payload = _inputs.completed_payload(action, self.journal.ordered(signal["payload"]))
                result, along = {"value": _json.exact_text(payload, dumps)}, {"consume": signal["signal_id"]}
                result |= _inputs.signal_fields(action, signal)
        self._record(action, order, result, **along)
        return True

    def _record(self, action: Action, order: Order, result: Object, **along: object) -> None:
        entry = {"type": "done", "name": action.name, "kind": action.kind, "at": order[0], **result}
        if action.arguments:
            entry["args"] = action.arguments
        self.journal.add(None if result else 0, journal=entry, **along)
        self._give(action, entry)

    # Decisions.

    def is_repeating(self) -> bool:
        """Return whether the function is executing code that it has executed before."""
        return not self.closed and (self.journal.replaying or not self._caught_up)

    def _advance(self) -> None:
        self._caught_up |= not self.journal.replaying
        foreign = self.activity.foreign
        # A timer that ended or overtook a durable wait must do so again on replay.
        mattered = foreign.fired and self._overlapped and self._changes != self._changes_seen
        if mattered and not self._ending and not self.journal.replaying:
            self.journal.add(0, journal={"type": "fired", "name": foreign.fired})
        foreign.fired, self._changes_seen, self._overlapped = None, self._changes, bool(self.awaited)
        if self._send is None or self._saving:
            return
        # The run records nothing after a dropped coroutine, so that the code with `await` can replay it.
        if self.activity.helpers.dropped and not self._ending:
            self._refuse_unused(_unused.dropped_coroutine(self))
        if self._collect_unused_steps():
            self._work()
        elif self._ending:
            self._end(self._ending)
        elif self.journal.replaying:
            if self.awaited:
                self._replay_one()
        elif self.journal.patches and (patch := self._missing_patch()):
            if self.awaited and not self._await_foreign():
                self.diverge(patch)
        elif self._uncut:
            race, branches = self._uncut.popitem()
            self.journal.add(0, journal={"type": "lost", "name": race, "late": True})
            self._cut(branches)
        elif not (self.awaited and self._complete_one()):
            self._work()

    def _register(self) -> None:
        self._keep_failures_of_losers()
        for action in self._unregistered.values():
            self.journal.add(action.size, intents=action.intent)
        self._unregistered.clear()

    def _work(self) -> None:
        if not self.lingering:  # a call may undo what that attempt has yet to do
            self._register()
        self._events.register(self._waits.values())
        now, steps = self.now_ms(), self._steps
        steps.abort_unwanted()
        waits = [action for action in self._waits.values() if action.waiters]
        queued = [step for step in steps.queued.values() if step.action.wanted]
        due = [step for step in queued if steps.due_ms(step) <= now]
        times = [steps.due_ms(step) for step in queued if steps.due_ms(step) > now]
        times += [action.until for action in waits if action.until is not None]
        idle, hold = bool(self.awaited or self.unused) and not steps.running, False
        if self.awaited and not self._ending and (self.activity.foreign.pending() or (idle and not due)):
            if self._fire_recorded_timer(times):
                return
            if idle and not due:
                hold = self._hold_for_foreign(times)
        if idle and not due and not hold and not self._unregistered:
            self._park(() if self._ending else self._calls.values(), [a.signal for a in waits if a.signal], times)
        elif idle and self._draining:
            self._commit({"decision": "continue", "keep": True})
        elif self.journal.unsaved:
            if self.awaited or self.unused or due or not self._unfollowed:
                self._commit(None)  # earlier results are durable before another step starts
        elif idle and (due or self._unregistered) and self.lingering:
            self._commit({"decision": "continue", "keep": True})  # the pod resumes it once that attempt has stopped
        else:
            for step in () if self._draining or self.lingering else due:
                steps.start(step)
            self._tell_pod(min(times, default=None))
            if self.progress.unsent:  # last, so that frequent saves hold back no other step
                self._commit(None)

    def _tell_pod(self, timer_ms: int | None) -> None:
        assert self._send is not None
        if timer_ms is not None and timer_ms != self._timer_ms:
            self._timer_ms = timer_ms
            self._send("timer", {"at": timer_ms})
        if not self._keepalive and self._steps.running:
            self._keepalive = asyncio.get_running_loop().call_later(self._keepalive_seconds(), self._keep_alive)

    def _keepalive_seconds(self) -> float:
        return self._saved_at + min(_KEEPALIVE_MS, self.timeout_ms / 3) / 1000 - time.monotonic()

    def _keep_alive(self) -> None:
        """An empty save restarts the pod's timeout, so that a step's timeout and attempts apply."""
        self._keepalive = None
        if self._send and self._steps.running:
            if not self._saving and self._keepalive_seconds() <= 0:
                self.journal.add(0)
            self.activity.touch()

    def _restart_timeout(self) -> None:
        """The time that the function waits for a thread is not its own."""
        if not self._send or self._saving or self._ending:
            return
        if self.journal.replaying:  # new entries are held back until the replay has succeeded
            self._saving = True
            self._send("save", {"decision": "continue", "consume": []})
        else:
            self._commit(None)

    def _fire_recorded_timer(self, times: list[int]) -> bool:
        """Keep the deadline of a foreign timer that a replay has restarted."""
        for name, timer in self.activity.foreign.timers().items():
            if (until := self.journal.timers.get(name)) is not None:
                if until * 1000 <= self._as_of:
                    timer.fire()
                    return True
                times.append(until)
        return False

    def _hold_for_foreign(self, times: list[int]) -> bool:
        """Return whether to keep the lease for foreign work. If not, add to `times` when to look at it again."""
        foreign = self.activity.foreign
        timers = [timer for name, timer in foreign.timers().items() if name not in self.journal.timers]
        soon = foreign.has_sockets() or any(timer.remaining_ms() <= _SHORT_TIMER_MS for timer in timers)
        external = awaits_external(self.activity.tasks, self.activity.unblocked)
        if foreign.threads or ((soon or external) and self._hold()):
            return True
        if soon:
            times.append(self.now_ms() + _POLL_MS)
        elif external and self.max_poll_ms:
            times.append(self._next_poll())
        for timer in timers:
            if timer.remaining_ms() > _SHORT_TIMER_MS:
                until = self.journal.timers[timer.name] = self.now_ms() + timer.remaining_ms()
                self.journal.add(0, journal={"type": "timer", "name": timer.name, "until": until})
                times.append(until)
        return False

    def _next_poll(self) -> int:
        """Nothing wakes a parked run when an external future completes, so it looks again at growing intervals."""
        name, now = f"$poll:{len(self.actions)}", self.now_ms()
        if name not in self.journal.timers:
            self.journal.timers[name] = now
            self.journal.add(0, journal={"type": "timer", "name": name, "until": now})
        return now + min(max(_POLL_MS, (now - self.journal.timers[name]) // 2), self.max_poll_ms)

    def _hold(self) -> bool:
        """Return True until the function has made no progress for `patience_ms`."""
        self._held_since = self._held_since or time.monotonic()
        if (time.monotonic() - self._held_since) * 1000 >= self.patience_ms:
            return False
        if self._recheck:
            self._recheck.cancel()
        self._recheck = asyncio.get_running_loop().call_later(0.1, self.activity.touch)
        return True

    def _operation_id(self, action: Action) -> str:
        if known := self._operations.get(action.name, {}).get("operation_id"):
            return str(known)
        version = cast(Object, action.intent).get("effect_version", 1)
        return f"{self.context['tenant_id']}/{self.context['run_id']}/{action.name}/{version}"

    def _park(self, calls: Collection[Action], signals: list[str], times: list[int]) -> None:
        decision: Object = {"decision": "plan", "wait": "any", "keep": True}
        new = {item["intents"]["id"] for _, item in self.journal.unsaved if "intents" in item}  # waited for implicitly
        listed = itertools.islice(calls, self._wide_wait or _MAX_WAITED_OPERATIONS)
        decision["operations"] = [self._operation_id(a) for a in listed if a.name not in new]
        if signals:
            signals = sorted(set(signals))
            decision["signals"] = signals[:_MAX_WAITED_SIGNALS]
        if (len(calls) > _MAX_WAITED_OPERATIONS and not self._wide_wait) or len(signals) > _MAX_WAITED_SIGNALS:
            times = [*times, self.now_ms() + _POLL_MS]
        if times:
            decision["ms"] = min(max(0, min(times) - self.now_ms()), _MAX_WAIT_MS)
        self._commit(decision)

    def _end(self, ending: Object) -> None:
        if self._pause_ms:
            self._commit({"decision": "plan", "wait": "any", "operations": [], "ms": self._pause_ms})
            return
        if self.divergence:
            self.journal.discard()
            self._decide(ending)
            return
        if ending["decision"] == "fail":
            # A failed attempt takes neither consumed signals nor intents, so those are committed first.
            # A rejected signal ends the run, and must stay unconsumed in case another build accepts it.
            kinds = {"intents"} if self.input_rejected else {"consume", "intents"}
            first = any(kinds & item.keys() for _, item in self.journal.unsaved)
            self._commit(None if first else ending)
            return
        self._register()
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
            self._park(blocking, [], [self.now_ms() + _POLL_MS for a in blocking if a.detached])
        elif self._refuse_unused(_unused.first_problem(self, self._helpers)):
            self.activity.touch()
        else:
            self._commit({**ending, "detach": [self._operation_id(a) for a in unsettled]})

    def _withdraw(self) -> list[str]:
        """Return the calls of losing branches that the pod has not been told about."""
        leaving = self._ending["decision"] != "fail" if self._ending else any(not a.done for a in self.rollbacks[-1:])
        if not (self.races or leaving):
            return []
        calls = [a for a in self._calls.values() if a.unwanted_call(leaving) and not a.withdrawn]
        calls = [a for a in calls if a.name not in self._unregistered]
        del calls[_MAX_WAITED_OPERATIONS:]
        for call in calls:
            call.withdrawn = True
        return [call.name for call in calls]

    def _commit(self, decision: Object | None) -> None:
        """Send the decision, or only a save if there is none or the unsaved work needs several commits."""
        assert self._send is not None
        self._unfollowed.clear()
        batch = self.journal.take()
        if self.progress.unsent:
            batch["progress"] = self.progress.take()
        if "journal" in batch:
            self.progressed_at = time.monotonic()
        if listen := self._events.listen(() if self._ending else self._waits.values()):
            batch["listen"] = listen
        if not self.journal.unsaved and (withdraw := self._withdraw()):
            batch["withdraw"] = withdraw
        if children := [action.name for action in self.cancelled if action.intent and not action.done]:
            batch["cancel"] = children[:_MAX_WAITED_OPERATIONS]
        if decision is None or self.journal.unsaved:
            self._saving = True
            kind = {"decision": "plan", "wait": "none"} if "intents" in batch else {"decision": "continue"}
            self._send("save", kind | batch)
            return
        self._decide(decision | batch)

    def _decide(self, decision: Object) -> None:
        send, self._send = self._send, None
        self.progress.settle(durable=False)
        assert send is not None
        if decision["decision"] in ("succeed", "continue_as_new"):
            self._report_unawaited()
        if not decision.get("keep"):
            self.close()
        send("decide", decision)
