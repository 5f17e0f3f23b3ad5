"""Runs tasks in unit tests, without a pod or any service.

The runner replaces the database with a model and uses the real worker code. It replays the function after every wait,
so code that is not deterministic fails here first.
"""

import asyncio
import contextlib
import copy
import functools
import itertools
import json
import math
import os
import time
import uuid
from collections.abc import Callable, Collection, Iterator, Mapping
from dataclasses import dataclass, field
from datetime import UTC, datetime
from pathlib import Path
from typing import Any, cast, overload

from ._run import _entity, _live, _loop, _publish, _replay, _replay_check, _unused
from ._run._actions import NO_LIMIT
from ._run._event_waits import EventKey, signal_name
from ._testing import _testing_options
from ._testing._testing_errors import Errors
from ._testing._testing_options import NotModelled as NotModelled
from ._testing._testing_recorder import EnqueuedTask as EnqueuedTask
from ._testing._testing_recorder import Recorder as Recorder
from ._testing._testing_rewind import before_kept_rollback, forgotten_signal, rewind, standing_step
from ._tools import _tools
from ._tools._requests import operation_name, stored_name
from ._tools._undo import EVENT_PREFIX
from ._values._json import stored
from ._values._type_changes import TypeChangeWarning as TypeChangeWarning
from ._values._values import (
    Duration,
    Object,
    convert_result,
    decode,
    dumps,
    milliseconds,
    plain,
    plain_input,
    plain_payload,
    signal_payload,
)
from ._worker import _django_connections, _worker
from ._worker._service_loop import refuse_blocking
from .app import App, Task, Tool
from .errors import HoldfastError, TaskFailed
from .records import KafkaRecord, to_json
from .streams import NoReply

_OPEN = ("prepared", "dispatching", "unknown")
_UNDO, _ROLLBACK = "holdfast.undo", "holdfast.rollback"  # built-in tools
_MAX_SENDS = 10
_SENT_UNDO = ".undo.compensate"
_STOP_SECONDS = 5  # the default of worker.NAME.stop_timeout_ms
_RESPONSE_BYTES = 16 * 1024 * 1024  # the default of tool.NAME.max_response_bytes
_RETRY_MS, _RETRY_MAX_MS = 1000, 3_600_000  # the defaults of handler.NAME
_MAX_IDLE_WAKES = 100  # a periodic asyncio timer would wake a blocked run for ever
_LOOKUP_MS, _LOOKUP_MAX_MS = 1000, 3_600_000  # between lookups of one call; the delay doubles
_STALL_MS = 5000  # added to a task's timeout, so that a busy machine does not fail a test


class Blocked(HoldfastError):
    """The run cannot finish until the test sends a signal or event, decides an approval or resolves an unknown outcome.

    It also reports an error that a pod would keep retrying.
    """


class Diverged(HoldfastError):
    """The code cannot replay a recorded history. `failure["step"]` names the first action that differs."""

    def __init__(self, task_id: str, failure: Object) -> None:
        super().__init__(f'task "{task_id}": {failure["detail"]}')
        self.failure = failure


@dataclass
class Call:
    """A tool call or child task in the simulated ledger."""

    name: str
    tool: str
    request: Any
    key: str
    status: str = "prepared"
    result: Any = None
    executions: int = 0
    child: Run[Any] | None = None
    lookups: int = 0
    """How often the tool's lookup function was called."""
    remote_id: str | None = None
    """From Accepted."""
    approval: str | None = None
    """None if the tool needs none; otherwise "pending", "approved", "denied", "expired" or "withdrawn"."""
    _approval_ms: float = math.inf  # when a pending approval times out
    _lookup_ms: float = math.inf
    _error: str | None = None  # of the last attempt
    _lookups_left: int = _MAX_IDLE_WAKES  # before a run counts as blocked
    _settled: tuple[int, int] | None = None  # the time, and a sequence number
    _created: int = 0  # a sequence number
    _decided: int = 0  # that of its decision
    _version: int = 1
    _detached: bool = False
    _intent: Object = field(default_factory=dict)
    _held: bool = False  # because it may repeat an earlier effect
    _registered: Object | None = None  # the tool and request of an undo that the task has registered
    _undo: Call | None = None  # its compensation
    _undone: Object | None = None  # of a compensation: what its function is told about the call
    _nth: int = 0  # orders the undos that new code has added after one effect
    _step: str | None = None  # of an undo: its step, if that last executed before the undo was sent
    _undone_before_retry: bool = False
    _stood_until: int = 0  # a sequence number: when it was undone
    _left: bool = False  # it holds no other name, because a changed request was sent as well
    _gone: bool | None = None  # decided by an operator, or for a child by a rollback

    def _target(self) -> str:
        return f"{EVENT_PREFIX}{self._intent['handler']}" if "handler" in self._intent else self.tool

    def _is_single(self) -> bool:
        """Return whether it is one effect: a call, or an event that an entity has taken."""
        return not self.child or (self.child._task.is_entity and self.status == "succeeded")

    def _is_atomic_event(self) -> bool:
        """Return whether the sender's rollback and retry stay outside the event."""
        return bool(self.child and self.child._task.is_entity)

    def _is_undone(self) -> bool:
        return bool(self._gone or (self._undo and self._undo.status == "succeeded"))

    def _remains(self) -> bool:
        return self.status == "succeeded" and not self._is_undone()

    def _below(self) -> list[Call]:
        """Return the calls that its child and the tasks below that have made."""
        family = self.child._family() if self.child and not self.child._applied else []
        return [effect for run in family for effect in run._effects if effect._is_single()]

    def _stands(self) -> bool:
        return any(call._remains() for call in (self, *self._below()))

    def _undo_failed(self) -> bool:
        return self._undo is not None and self._undo.status in ("failed_final", "cancelled") and self._gone is None


def _reached(old: Call, calls: Mapping[str, Call]) -> bool:
    """Return whether a run with these calls has made an earlier call or child again, or need not."""
    new = calls.get(old.name)
    if new is None or old._left:
        return old._left
    same_child = old.child and new.tool == old.tool and (new.request == old.request or old.status != "succeeded")
    return new is old or new._version > old._version or bool(same_child)


def _last_error(call: Call) -> str:
    return f" after {call._error}" if call._error else ""


def _state(call: Call) -> str:
    if call.child and call.child._stops_key:
        return f"{call.child.task_id} has failed and stops its key"
    if call.child and call.child.status == "running" and (waits := call.child._waits()):
        return f"waits for {waits}"
    return "needs approval" if call.approval == "pending" else call.status


def _refuse(call: Call, approval: str, reason: str, detail: str) -> None:
    call.approval, call.status, call.result = approval, "failed_final", stored({"reason": reason, "detail": detail})


def _timestamp(ms: int) -> str:
    return datetime.fromtimestamp(ms / 1000, UTC).isoformat()


class Run[Out]:
    """A task under test. `status` is "running", "succeeded", "failed" or "cancelled"."""

    def __init__(self, runner: Runner, task: Task[Any, Out], input: object, task_id: str, max_attempts: int) -> None:
        self.task_id = task_id
        self.events: list[tuple[str, Object]] = []
        self.published: list[_publish.Message] = []
        self._runner, self._task, self._max_attempts = runner, task, max_attempts
        self._input = stored(plain_input(task, input))
        self._kafka_record: Object | None = None
        self._journal: list[Object] = []
        self._link, self._first_input = 1, None
        self._deadline_ms = math.inf
        self._earlier_links: list[Object] = []  # their journal rows, which hold replies
        self._signals: list[Object] = []
        self._consumed: set[str] = set()
        self._effects: list[Call] = []  # the calls and children that its runs have made, oldest first
        self._earlier_calls: list[dict[str, Call]] = []  # of each earlier run
        self._replayed: dict[str, Call] = {}  # the calls up to a rollback request that the latest run keeps
        self._parent: Run[Any] | None = None
        self._hook_of: Run[Any] | None = None
        self._rolling_back = False
        self._guarded = False  # the rollback is automatic
        self._blocked_by_call = False
        self._decided = 0  # the sequence number of its latest decision
        self._has_succeeded = False  # and has not been rolled back since
        self._key: tuple[str | None, int] = None, 1  # the concurrency key and its limit
        self._entity_key: tuple[str, str] | None = None  # the entity's name and the event's key
        self._entity: Object | None = None  # the context's field, once the event has had its turn
        self._applied = False  # to the entity's state
        self._executing = False
        self._begin()

    def _begin(self) -> None:
        self.status = "running"
        self._stops_key = False
        self.calls: dict[str, Call] = {}
        self._saved_progress: Object = {}
        self.state: Any = None
        """The last committed value of ctx.set_state()."""
        self.chunks: list[tuple[str, Any]] = []
        """The step and value of each chunk, as a reader has them after applying the resets."""
        self.rolled_back = False
        """Whether a rollback of the latest run has ended."""
        self.failure_hook: Run[Any] | None = None
        """The run of the `on_failure` task, once this one has failed."""
        self._diverged = False
        self._began = next(self._runner._sequence)
        self._streaming: set[str] = set()
        self._outcome: Any = None
        self._run_id = str(uuid.uuid4())
        self._revision = self._failures = self._idle_wakes = 0
        self._wake_ms: float = 0
        self._awaited_calls: list[str] = []
        self._awaited_signals: list[str] = []
        self._listen: list[str] = []

    def result(self) -> Out:
        """Skip time until the run ends, and return its output. Raises TaskFailed or Blocked."""
        self._runner._begin_wait()
        while self.status == "running":
            if not self._runner._wait():
                raise Blocked(f"{self.task_id} waits for {self._waits()}")
        if self.status != "succeeded":
            raise TaskFailed(self.task_id, self.status, self._outcome)
        return cast(Out, convert_result(self._task.function, self._outcome))

    def _waits(self) -> str:
        waits = [f'signal "{name}"' for name in self._awaited_signals]
        waits += [
            f'"{name}" ({_state(self.calls[name])}){_last_error(self.calls[name])}' for name in self._awaited_calls
        ]
        if ahead := self._ahead():
            waits.append(f"{ahead.task_id}, which {'has failed and stops' if ahead._stops_key else 'holds'} its key")
        return ", ".join(waits)

    def signal(self, name: str, payload: object = None, *, record: KafkaRecord | None = None) -> None:
        self._signal(name, payload, str(uuid.uuid4()), record)

    def request(self, name: str, payload: object = None) -> Any:
        """Send a signal, skip time until the task replies, and return the reply. Raises NoReply or Blocked."""
        signal_id = str(uuid.uuid4())
        self._signal(name, payload, signal_id)
        self._runner._begin_wait()
        while True:
            for entry in (entry for row in self._earlier_links + self._journal for entry in row["entries"]):
                if entry.get("name") == _live.REPLY + signal_id:
                    return decode(None, json.loads(entry["value"]))
            if self.status != "running":
                raise NoReply(f'task "{self.task_id}" has ended without replying to "{name}"')
            if not self._runner._wait():
                raise Blocked(f'{self.task_id} waits without having replied to "{name}"')

    def _signal(self, name: str, payload: object, signal_id: str, record: KafkaRecord | None = None) -> None:
        if self.status in ("succeeded", "cancelled"):
            return
        self._signals.append(
            {
                "signal_id": signal_id,
                "name": name,
                "payload": stored(signal_payload(name, payload, self._task.hooks.preserve_types)),
                "at": self._runner.now.isoformat(),
            }
            | ({"kafka_record": to_json(record)} if record else {})
        )
        self._runner._settle()

    def resolve(self, name: str, result: object = None, *, succeeded: bool = True) -> None:
        """Decide an unknown outcome, as an operator would."""
        call = self.calls.get(name) or self.calls[operation_name("a call name", name)]
        if call.status != "unknown":
            raise ValueError(f'call "{name}" is {call.status}, not unknown')
        call.status, call.result = "succeeded" if succeeded else "failed_final", plain("the result", result)
        if succeeded and self.status == "cancelled":
            self._compensate(call)
        self._runner._settle()

    def approve(self, name: str) -> None:
        """Let a call be sent that waits for approval, or that a retry holds because it may repeat an effect."""
        self._pending(name).approval = "approved"
        self._runner._settle()

    def deny(self, name: str, reason: str) -> None:
        """Fail a call that waits for approval."""
        _refuse(self._pending(name), "denied", "approval_denied", reason)
        self._runner._settle()

    def _pending(self, name: str) -> Call:
        call = self.calls.get(name) or self.calls.get(operation_name("a call name", name))
        if call is None or call.approval != "pending":
            raise ValueError(f'call "{name}" is not waiting for approval')
        return call

    def cancel(self) -> None:
        self._end("cancelled", {"reason": "cancelled"})
        self._runner._settle()

    def skip(self) -> None:
        """Let an entity's key go on without this failed event, like `holdfast skip`."""
        if not self._stops_key:
            raise ValueError(f"{self.task_id} stops no key")
        self._stops_key = False
        self._runner._settle()

    def rollback(self) -> None:
        """Cancel the run if it is active, and undo its effects, like `holdfast rollback`."""
        if self._parent and any(c.child is self and c._remains() and not c._detached for c in self._parent._effects):
            raise ValueError("the parent task relies on this child; roll back the parent")
        self._end("cancelled", {"reason": "cancelled"})
        self._rolling_back, self._guarded = True, False
        self._runner._settle()

    def undone(self, name: str, *, gone: bool = True) -> None:
        """Record whether an effect is gone after its compensation has failed, like `holdfast op undone`."""
        step = operation_name("a call name", name)
        failed = [call for call in self._effects if call.name == step and call._undo_failed()]
        if not failed:
            raise ValueError(f'call "{name}" has no failed compensation')
        failed[-1]._gone = gone
        self._runner._settle()

    def retry(
        self, *, from_step: str | None = None, allow_after_hook: bool = False, allow_succeeded: bool = False
    ) -> None:
        """Continue from the recorded steps. `from_step` and later work are executed again.

        Raises NotModelled if that goes back to before a consumed signal, for which `holdfast retry` needs a decision.
        """
        if self._applied:
            raise ValueError("the entity has already applied this event; to apply it twice, start it again")
        if not self._can_retry():
            raise ValueError("only a run that has ended without unknown outcomes or unfinished undos can be retried")
        recorded = (entry.get("name") for row in self._journal for entry in row["entries"])
        if from_step is not None and from_step not in recorded:
            raise ValueError(f'the run has recorded no step "{from_step}"')
        if self.status == "succeeded" and not allow_succeeded:
            raise ValueError("the task has succeeded; to execute it again, pass allow_succeeded")
        hooked = (run for run in self._family() if run.failure_hook and run.failure_hook._may_undo())
        if not allow_after_hook and any("name" in e for run in hooked for row in run._journal for e in row["entries"]):
            raise ValueError("the failure hook may undo work that this retry would reuse; pass allow_after_hook")
        self._restart([] if from_step is None else [from_step])
        self._runner._settle()

    def _may_undo(self) -> bool:
        notified = any(self._is_notice(call) for run in self._family() for call in run._effects)
        return self.status == "running" or not notified or bool(self._unreached({}))

    def _can_retry(self) -> bool:
        return not (self.status == "running" or self._rolling_back or self._is_unsettled())

    def _is_unsettled(self) -> bool:
        is_open = any(call.status in _OPEN and call.tool != _ROLLBACK for call in self.calls.values())
        return is_open or any(call._undo_failed() for call in self._effects)

    def _restart(self, steps: list[str]) -> None:
        is_plain = not steps
        for call in self._effects:
            call._undone_before_retry = call._is_undone()
        self._earlier_calls.append(self.calls)
        latest = {name: call for calls in self._earlier_calls for name, call in calls.items()}
        if self._has_requested_rollback():
            stands = {call.name: call._stands() and not self._is_notice(call) for call in self._effects}
            kept = before_kept_rollback(self._journal, steps, stands)
            self._replayed = {n: call for n, call in latest.items() if n in kept and call.status == "succeeded"}
            kept |= {call.name for call in self._effects if call._step in kept}
            steps = steps + [n for n, c in latest.items() if n not in kept and (c.tool == _ROLLBACK or c._is_undone())]
        self._rewind(steps, interrupted=self.status == "cancelled")
        for run in self._family():
            if signal := forgotten_signal(run._journal):
                context = f'the retry goes back to before the signal "{signal}", and would then wait for a new one'
                self._runner._refuse("task", run._task.name, "reuse_signals", context)
        self._begin()
        if self._task.is_entity and self._entity_key is None:
            self._join_key()
        later = itertools.takewhile(lambda run: run is not self, reversed(self._same_key()))
        if self._applied or any(run._entity is not None for run in later):
            why = (
                "the entity has already applied this event" if self._applied else "a later event of the key has started"
            )
            self._end("failed", {"reason": "superseded", "detail": why})
            self._stops_key = False
        if is_plain and any(call._registered for call in self._effects):
            if name := standing_step(self._journal, {call.name: call._remains() for call in self._effects}):
                detail = f'"{name}" was not undone; retry from that step to repeat it'
                self._end("failed", {"reason": "step_not_undone", "detail": detail})

    def _has_requested_rollback(self) -> bool:
        return any(call.tool == _ROLLBACK for calls in (*self._earlier_calls, self.calls) for call in calls.values())

    def _rewind(self, steps: list[str], *, interrupted: bool = False) -> None:
        notices = {call.name for call in self._effects if self._is_notice(call) and self.status != "succeeded"}
        if steps or interrupted or notices or any(call._registered for call in self._effects):
            self._revision += 1
            steps = steps + [call._step for call in self._effects if call._step and call.name in steps]
            entries = [rewind(self._journal, steps, notices, interrupted=interrupted)]
            self._journal.append({"run_id": self._run_id, "revision": self._revision, "entries": entries})

    def _end(self, status: str, outcome: Any) -> None:
        if self.status != "running":
            return
        self.status, self._outcome = status, stored(outcome)
        if self._entity_key:
            self._stops_key = status == "failed" and outcome.get("reason") != "invalid_input"
            if status == "succeeded":
                self._runner._entities[self._entity_key] = {"state": self._outcome}
                self._applied = True
        if status == "succeeded":  # otherwise they wait for a retry
            self._signals = []
        if status == "failed":
            children = [call.child for call in self.calls.values() if call.child and call.status == "failed_final"]
            self._diverged = outcome.get("reason") == "replay_diverged" or any(child._diverged for child in children)
        for call in self.calls.values():
            if call.status == "prepared" and not any(effect._undo is call for effect in self._effects):
                call.status, call.approval = "cancelled", call.approval and "withdrawn"
            elif call.child and call.status in _OPEN and status != "succeeded" and call._intent:  # not an undo
                call.child._diverged |= self._diverged
                call.child._end("cancelled", {"reason": "cancelled"})
                call.child._stops_key = False
            elif call.status == "unknown" and status == "cancelled":
                if self._runner._options(call).get("on_cancel") == "remote_cancel":
                    self._runner._refuse("tool", call.tool, "remote_cancel_tool")
        causes = self._task.options.get("rollback_on", "never").split("_or_")
        wanted = (
            any(call._registered for call in self._effects) or ("failure" if status == "failed" else "cancel") in causes
        )
        self._has_succeeded |= status == "succeeded" and not self._parent
        self._guarded |= not self._rolling_back
        self._rolling_back |= wanted and status != "succeeded" and not self._diverged and not self._has_succeeded
        hook = self._task.options.get("on_failure")
        hooked = status == "failed" or (status == "cancelled" and self._task.options.get("hook_on_cancel"))
        if hook and hooked and not self.task_id.startswith("failure:"):
            failed = {"task_id": self.task_id, "run_id": self._run_id, "handler": self._task.name}
            failed |= {"input": self._input, "failure": self._outcome}
            self.failure_hook = self._runner._create(hook, failed, f"failure:{self._run_id}", None)
            self.failure_hook._hook_of = self

    def _root(self) -> Run[Any]:
        return self._parent._root() if self._parent else self

    def _undone_by(self, tool: str) -> list[Call]:
        """Return the effects for which a rollback of this task calls the tool."""
        calls = (c for run in self._family() for c in run._effects if c.status in ("succeeded", "unknown"))
        declared = self._runner._options
        return [c for c in calls if tool == (c._registered or {}).get("tool", declared(c).get("compensate_tool"))]

    def _repeats_undo(self, call: Call) -> bool:
        """Return whether the call belongs to a failure hook, and a rollback of the failed run would make it too."""
        failed = self._root()._hook_of
        return failed is not None and any(
            old.tool != call.tool or (old._registered and old._registered["request"] == call.request)
            for old in failed._undone_by(call.tool)
        )

    def _note_steps(self, entries: list[Object]) -> None:
        for name in (entry["name"] for entry in entries if entry.get("kind") == "step"):
            undo = stored_name(f"{name}.undo")
            for call in (call for call in self._effects if call.name == undo):
                call._step = name if call._remains() else None

    def _family(self) -> list[Run[Any]]:
        """Return this task and the children that a rollback covers."""
        children = dict.fromkeys(
            call.child for call in self._effects if call.child and not call._detached and not call.child._applied
        )
        return [self, *(run for child in children for run in child._family())]

    def _advance_rollback(self) -> bool:
        """Start the next compensation, or end the rollback. Return False if it has to wait."""
        family, self.rolled_back = self._family(), False
        was_blocked, self._blocked_by_call = self._blocked_by_call, False
        for child in family[1:]:  # this rollback takes over the compensations of one that has ended
            child._rolling_back &= child.status == "running" or child._is_sending_undos()
        if any(run._is_unsettled() or (run.status == "running" and run is not self) for run in family):
            return False
        pending = [(run, call) for run in family for call in run._effects if call._remains() and not call._undo]
        for run, call in sorted(pending, key=lambda pair: (-pair[1]._created, -pair[1]._nth)):
            if call._registered or self._runner._options(call).get("compensate_tool"):
                if run._is_undo_blocked(call):
                    self._blocked_by_call = True
                    return not was_blocked
                later = [other for _, other in pending if other._created > call._created and not other._registered]
                run._start_undo(call, later)
                return True
        for run in reversed(family):  # children first
            for call in run._effects:
                if call.child and not call._detached and call.child.rolled_back:
                    call._gone, call._stood_until = True, call._stood_until or next(self._runner._sequence)
            undone = [call.name for call in run._effects if call._is_undone() and not call._undone_before_retry]
            if not run._has_requested_rollback():  # otherwise the retry does it
                run._rewind(undone)
            run.rolled_back |= run is self or bool(undone)
        self._rolling_back = self._has_succeeded = False
        for call in self.calls.values():
            if call.tool == _ROLLBACK and call.status == "prepared":
                call.status = "succeeded"
        return True

    def _is_undo_blocked(self, call: Call) -> bool:
        """Return whether an automatic rollback stops before the call's undo, because a later call stands."""
        line: list[Run[Any]] = [self]
        while (parent := line[-1]._parent) and line[-1] in parent._family():
            line.append(parent)
        while not line[-1]._rolling_back:
            line.pop()
        if not all(run._guarded for run in line if run._rolling_back):
            return False
        return any(run._blocks_undos(later) for run in line for later in run._effects if later._decided > call._decided)

    def _blocks_undos(self, call: Call) -> bool:
        def is_cleanup_of(effect: Call) -> bool:
            undo = effect._registered
            if undo and (undo["tool"], undo["request"]) == (call.tool, call.request):
                return True
            return self._runner._options(effect).get("compensate_tool") == call.tool

        options = self._runner._options(call)
        if call._registered or options.get("compensate_tool") or options.get("needs_no_undo"):
            return False
        stands = call._remains() and not call.tool.startswith("holdfast.") and self._is_effect(call)
        return stands and not any(map(is_cleanup_of, self._effects))

    def _compensate(self, call: Call) -> None:
        """Undo a call that has succeeded after the cancellation."""
        is_effect = any(call is effect for effect in self._effects) and not call._registered
        if is_effect and not call._undo and self._runner._options(call).get("on_cancel") == "compensate":
            self._start_undo(call, [])

    def _start_undo(self, call: Call, later: list[Call]) -> None:
        """With one of the `later` calls, the task may have undone the effect itself."""
        options, registered = self._runner._options(call), call._registered or {}
        name = call.name + (".undo.compensate" if registered and call.tool != _UNDO else ".compensate")
        tenant, run_id, _, version = call.key.split("/")
        original = self._runner._invocation(self, call) | {
            "run_id": run_id,
            "step_id": call.name,
            "result": call.result,
            "remote_id": _testing_options.remote_id(options, call.result) or call.remote_id,
        }
        tool = registered.get("tool") or options["compensate_tool"]
        undo = call._undo = Call(name, tool, None, f"{tenant}/{run_id}/{name}/{version}")
        if call.tool != _UNDO and not tool.startswith(EVENT_PREFIX):
            undo._undone = original | ({"result": None} if call.result == _tools.OMITTED else {})
        known = {
            field: value for field, value in (undo._undone or {}).items() if field == "result" or value is not None
        }
        call._stood_until = next(self._runner._sequence)
        own = [other for other in later if other._target() == tool]
        try:
            template = json.loads(options.get("compensate_request") or _testing_options.DEFAULT_COMPENSATION)
            source = (registered["request"], known) if registered else (template, original)
            undo.request = _testing_options.fill(*source)
            if same := [other for other in own if other.request == undo.request]:
                call._undo, call._gone, same[0]._gone = None, True, True
                call._stood_until = same[0]._created
                return
            after_failure = itertools.dropwhile(lambda other: other.status != "failed_final", self.calls.values())
            if any(other in own for other in after_failure) if registered else own and tool != call.tool:
                raise LookupError(f"the task called {tool} itself, with another request")
            self._request_approval(undo)
        except LookupError as error:
            undo.status, undo.result = "failed_final", {"detail": str(error)}
        if tool.startswith(EVENT_PREFIX) and undo.status == "prepared":
            entity = tool.removeprefix(EVENT_PREFIX)
            undo.child = self._runner._create(entity, undo.request, f"{self.task_id}:{name}", None)
            undo.status = "dispatching"
        self.calls[name] = undo

    def _request_approval(self, call: Call) -> None:
        options = self._runner._options(call)
        if options.get("approval") == "required" or call.tool in self._runner._require_approval:
            call.approval = "pending"
            call._approval_ms = self._runner._now_ms + (options.get("approval_timeout_ms") or math.inf)

    def _planned(self, intent: Object) -> Call:
        """Return the earlier effect that answers the intent, or else a new call."""
        name, version = intent["id"], intent.get("effect_version", 1)
        tool, request = intent.get("tool", "holdfast.task"), intent.get("request", intent.get("input"))
        detached = intent.get("detached", False)
        if name in self._replayed:
            return self._replayed[name]
        for earlier in reversed([call for call in self._effects if call.name == name and tool != _UNDO]):
            if earlier._remains() and (earlier.tool, earlier.request, earlier._detached) == (tool, request, detached):
                return earlier
            if earlier.status == "succeeded" and earlier._version > 1:  # it has replaced the lower versions
                break
        key = f"default/{self._run_id}/{name}/{version}"
        return Call(name, tool, request, key, _version=version, _detached=detached)

    def _changed(self, call: Call) -> list[Call]:
        """Return the effects that have the call's name and another request."""
        same = (old for old in self._effects if (old.name, old._version) == (call.name, call._version))
        return [old for old in same if (old.tool, old.request) != (call.tool, call.request) and old._remains()]

    def _register_undo(self, undo: Object) -> None:
        if "call" in undo:
            self.calls[undo["call"]]._registered = undo
            return
        self._register(undo | {"tool": _UNDO, "undo": undo})
        if "after" in undo:
            created, nth = max(((c._created, c._nth) for c in self._effects if c.name == undo["after"]), default=(0, 0))
            self._effects[-1]._created, self._effects[-1]._nth = created, nth + undo["nth"]
            earlier = (c._decided for c in self._effects if c.name == undo["after"])
            self._effects[-1]._decided = max(earlier, default=0)

    def _register(self, intent: Object) -> None:
        call = self.calls[intent["id"]] = self._planned(intent)
        call._left = False
        call._registered = intent.get("undo", call._registered)  # new code may add one to an adopted call
        if "undo" in intent and call._gone is False:  # it replaces an undo that failed
            call._undo = call._gone = None
        if call.status != "prepared":
            return
        if call.tool == _ROLLBACK:
            self._rolling_back, self._guarded = True, False
            return
        call._created, call._decided, call._intent = next(self._runner._sequence), self._decided, intent
        self._effects.append(call)
        if call.tool == _UNDO:
            call.status = "succeeded"
        elif self._has_rival(call):
            call._held, call.approval = True, "pending"
        else:
            self._admit(call)

    def _is_notice(self, call: Call) -> bool:
        return bool(self._runner._options(call).get("notice"))

    def _is_effect(self, call: Call) -> bool:
        repeatable = self._runner._options(call).get("capability") == "safe_to_repeat"
        return call.tool != _UNDO and not repeatable and not self._is_notice(call)

    def _has_rival(self, call: Call) -> bool:
        """Return whether the call or child must wait for an earlier effect."""
        if not self._is_effect(call):
            return False
        same = (c for c in self._effects if (c.name, c.tool, c.request) == (call.name, call.tool, call.request))
        since = max(old._stood_until for old in same if old is call or old._is_undone())
        return bool(self._changed(call)) or self._repeats_undo(call) or self._passes_over(call, since)

    def _passes_over(self, call: Call, since: int) -> bool:
        """Return whether this retry, or for a call one above it, has not reached an effect that began after `since`."""
        is_child = "handler" in call._intent
        task = self._runner._app.tasks.get(call._intent.get("handler", ""))
        is_call = not task or task.is_entity  # an event is both
        children = [c for c in self._effects if c.child and c._stands() and not _reached(c, self.calls)]
        approved = {c._target() for c in self._effects if c._created > self._began and c.approval == "approved"}
        calls = self._unreached(self.calls) if is_call and self._earlier_calls else []
        for old in (*calls, *(children if is_child and self._earlier_calls else ())):
            holds = old._target() == call._target() or old._target() not in approved
            if holds and since < old._created < self._began:
                return True
        above = self._parent if is_call and not self._task.is_entity else None
        return above is not None and above._passes_over(call, since)

    def _unreached(self, calls: Mapping[str, Call]) -> list[Call]:
        """Return the standing calls of this task and its children that a run with these `calls` has not reached."""
        standing = (c for c in self._effects if c._is_single() and (c._remains() or c.status == "unknown"))
        found = [c for c in standing if self._is_effect(c) and not _reached(c, calls)]
        latest = {c.child: c for c in self._effects if c.child and (not calls or c._created < self._began)}
        for child, old in latest.items():
            new = calls.get(old.name)
            if (
                old._left
                or old._is_single()
                or (new and (new._version > old._version or (new.status in _OPEN and new.request == old.request)))
            ):
                continue
            below = child._unreached(child.calls if new and new.child is child and new.status != "prepared" else {})
            found += [old] if below and old._detached else below
        return found

    def _control(self, call: Call) -> None:
        request, call.status = call.request, "succeeded"
        other = next((run for run in reversed(self._runner._runs) if run.task_id == request["task_id"]), None)
        if other and request["type"] == "cancel":
            other._end("cancelled", {"reason": "cancelled"})
        elif other and other.status == "running":
            signal = {"signal_id": call.key, "name": request["name"], "payload": request["payload"]}
            other._signals.append(signal | {"at": self._runner.now.isoformat()})
        else:
            call.status, call.result = "failed_final", {"reason": "terminal" if other else "missing"}

    def _admit(self, call: Call) -> None:
        intent, call._held = call._intent, False
        same = (c for c in reversed(self._effects) if c.child and (c.name, c._version) == (call.name, call._version))
        changed = self._changed(call)
        earlier = None if changed else next(same, None)
        for old in changed:
            old._left = True
        if call.approval == "pending":
            call.approval = None
        if call.tool == "holdfast.control":
            self._control(call)
        elif "handler" not in intent:
            if not call.approval:
                self._request_approval(call)
        elif earlier and (earlier._stands() or not earlier._is_atomic_event()):
            call.child = earlier.child
        else:
            task_id = f"{self.task_id}:{call.name}"
            call.child = self._runner._create(intent["handler"], call.request, task_id, intent.get("max_attempts"))
            call.child._parent = self
            call.child._key = intent.get("concurrency_key"), intent.get("concurrency_limit", 1)
            call.child._deadline_ms = self._runner._now_ms + intent.get("deadline_ms", math.inf)
            call.status = "succeeded" if call._detached else "dispatching"

    @staticmethod
    def _rejoin(call: Call, child: Run[Any]) -> None:
        """Take the child of an earlier run, or retry it, so that its effects are not repeated."""
        changed = (child._input if child._link == 1 else child._first_input) != call.request
        if changed or child.status in ("failed", "cancelled") or child.rolled_back:
            if not child._can_retry():
                return
            if changed and child._link > 1:
                detail = "the child has continued as new, so its request cannot change"
                call.status, call.result = "failed_final", {"reason": "child_continued", "detail": detail}
                return
            if changed:
                child._input = stored(call.request)
            child._restart([])
            child._deadline_ms = child._runner._now_ms + call._intent.get("deadline_ms", math.inf)
        call.status = "succeeded" if call._detached else "dispatching"

    def _is_sending_undos(self) -> bool:
        """Return whether new work waits for its rollback. It does not wait for a blocked one that has no undos."""
        family = self._family() if self._rolling_back else []
        if any(call._registered for run in family for call in run._effects):
            return True
        return self._rolling_back and not any(run._is_blocked() for run in family)

    def _is_blocked(self) -> bool:
        waits = any(call.status == "unknown" or call.approval == "pending" for call in self.calls.values())
        return waits or self._blocked_by_call or any(call._undo_failed() for call in self._effects)

    def _has_result(self) -> bool:
        """Return whether its parent may continue. The response to a failure must not overtake an undo."""
        if self.status in ("running", "succeeded"):
            return self.status == "succeeded"
        return not self._stops_key and not any(run._is_sending_undos() for run in self._family())

    def _join_key(self) -> None:
        name, key_by = self._task.name, self._task.options["key_by"]
        key = _testing_options.entity_key(name, key_by, self._input, self._kafka_record, self._runner._ignored)
        if key is None:
            self._end("failed", {"reason": "invalid_key", "detail": "key_by finds no string, number or boolean"})
        else:
            self._entity_key = name, key

    def _same_key(self) -> list[Run[Any]]:
        return [run for run in self._runner._runs if run._entity_key == self._entity_key] if self._entity_key else []

    def _ahead(self) -> Run[Any] | None:
        """Return the earlier event that holds or stops the entity's key."""
        earlier = itertools.takewhile(lambda run: run is not self, self._same_key())
        return next((run for run in earlier if not run._has_result()), None)

    def _is_queued(self) -> bool:
        if self.status == "running" and self._ahead():
            return True
        key, limit = self._key
        if key is None:
            return False
        earlier = [run for run in self._runner._runs if run._key[0] == key and run._began < self._began]
        return sum(run.status == "running" or run._is_sending_undos() for run in earlier) >= limit

    def _apply(self, decision: Object) -> None:
        for intent in decision.get("intents", ()):
            tool = self._runner._tools.get(intent.get("tool"))
            if "undo" in intent and tool and tool.options.get("capability") == "safe_to_repeat":
                problem = "cannot have an undo, because a safe_to_repeat tool can fail after it has acted"
                return self._end("failed", {"reason": "decision_refused", "detail": f'call "{intent["id"]}" {problem}'})
        if decision.get("failure", {}).get("reason") == "replay_diverged":
            default = "wait" if decision["failure"].get("code") == _unused.CODE else None
            if self._task.options.get("on_diverged", default) == "wait":
                self._runner._refuse("task", self._task.name, "on_diverged", decision["failure"]["detail"])
        self._revision += 1
        self._journal.append(
            {"run_id": self._run_id, "revision": self._revision, "entries": decision.get("journal", [])}
        )
        self._saved_progress |= decision.get("progress", {})
        if "checkpoint" in decision:
            self.state = stored(decision["checkpoint"]["$state"])
        entries = decision.get("journal", ())
        self._note_steps(entries)
        self._note_errors(decision)
        self._streaming -= {entry["name"] for entry in entries if entry["type"] == "done"}
        self._reset(self._streaming & {entry["name"] for entry in entries if entry["type"] == "attempt"})
        self.events += [(event["type"], event["body"]) for event in decision.get("events", ())]
        self.published += map(_publish.message, decision.get("publish", ()))
        self._signals = [s for s in self._signals if s["signal_id"] not in decision.get("consume", ())]
        self._consumed.update(decision.get("consume", ()))
        self._listen = decision.get("listen", [])
        self._match_events()
        self._decided = next(self._runner._sequence)
        for undo in decision.get("undos", ()):
            self._register_undo(undo)
        for intent in decision.get("intents", ()):
            self._register(intent)
        for name in decision.get("cancel", ()):
            if (call := self.calls.get(name)) and call.status == "prepared":
                call.status, call.approval = "cancelled", call.approval and "withdrawn"
            elif call and call.child and call.status in _OPEN:
                call.child._end("cancelled", {"reason": "cancelled"})
                call.child._stops_key = False
        for name in decision.get("withdraw", ()):
            if (call := self.calls.get(name)) and call.approval == "pending":
                call.status, call.approval = "cancelled", "withdrawn"
        self._wake_ms, self._awaited_calls, self._awaited_signals = 0, [], decision.get("signals", [])
        if decision["decision"] == "succeed":
            self._end("succeeded", decision["output"])
        elif decision["decision"] == "continue_as_new":
            self._continue(decision["input"])
        elif decision["decision"] == "fail":
            longest_ms = int(self._task.options.get("retry_max_ms", _RETRY_MAX_MS))
            first_ms = int(self._task.options.get("retry_ms", _RETRY_MS))
            backoff_ms = min(first_ms << min(self._failures, 30), longest_ms)
            self._failures += self._max_attempts != NO_LIMIT or "retry_after_ms" not in decision
            self._wake_ms = self._runner._now_ms + decision.get("retry_after_ms", backoff_ms)
            if not ("retry" in decision or "retry_after_ms" in decision) or self._failures >= self._max_attempts:
                self._end("failed", decision["failure"])
        elif decision.get("wait") == "any":
            self._failures = 0
            progressed = any(entry["type"] != "timer" for entry in decision.get("journal", ()))
            self._idle_wakes = 0 if progressed else self._idle_wakes + 1
            wait_ms = decision.get("ms", math.inf) if self._idle_wakes < _MAX_IDLE_WAKES else math.inf
            self._wake_ms = self._runner._now_ms + wait_ms
            self._awaited_calls = [o.split("/")[2] for o in decision["operations"]] + [
                i["id"] for i in decision.get("intents", ())
            ]

    def _note_errors(self, decision: Object) -> None:
        note = self._runner._errors.note
        for entry in decision.get("journal", ()):
            if entry["type"] == "attempt":
                subject = f'step "{self._stream_name(entry["name"])}" of {self.task_id}'
                note(subject, json.loads(entry["error"]), requested="requested" in entry)
        if "retry" in decision or "retry_after_ms" in decision:
            note(self._stream_name(self.task_id), decision["failure"], requested="retry" not in decision)

    def _continue(self, input: Object) -> None:
        """Start the next link. The state, the stream and the concurrency slot belong to the task."""
        if self._link == 1:
            self._first_input = self._input
        self._input, self._link = stored(input), self._link + 1
        self._earlier_links += self._journal
        self._journal, self._effects, self._earlier_calls, self._replayed = [], [], [], {}
        kept = self.state, self.chunks, self._began
        self._begin()
        self.state, self.chunks, self._began = kept

    def _stream_name(self, step: str) -> str:
        return step if self._link == 1 else f"{step}@{self._link}"

    def _reset(self, steps: set[str]) -> None:
        if steps:
            self.chunks[:] = [chunk for chunk in self.chunks if chunk[0] not in map(self._stream_name, steps)]
            self._streaming = self._streaming - steps

    def _match_events(self) -> None:
        for expires_ms, event in self._runner._events:
            wanted = event["name"] in self._listen and all(s["name"] != event["name"] for s in self._signals)
            if wanted and self._runner._now_ms <= expires_ms and event["signal_id"] not in self._consumed:
                self._signals.append(event)

    def _is_due(self) -> bool:
        if self._is_queued():
            return False
        return self.status == "running" and (
            self._wake_ms <= self._runner._now_ms
            or any(self.calls[name].status not in _OPEN for name in self._awaited_calls)
            or any(signal["name"] in self._awaited_signals for signal in self._signals)
        )

    def history(self) -> Object:
        """Return what the run has recorded, as JSON values that replay() accepts."""
        identity = {"tenant_id": "default", "task_id": self.task_id, "run_id": self._run_id, "handler": self._task.name}
        state = {"epoch": 1, "revision": self._revision, "failures": self._failures, "now": self._runner.now}
        state["max_attempts"] = self._max_attempts
        if self._saved_progress:
            state["progress"] = self._saved_progress
        if self._kafka_record and self._link == 1:
            state["record"] = self._kafka_record
        if self._entity is not None:
            state["entity"] = self._entity
        if self._earlier_calls:
            state["earlier"] = [{"operations": self._operations(calls)} for calls in self._earlier_calls]
        history: Object = json.loads(dumps(identity | state | {"input": self._input, "journal": self._journal}))
        return history | self._news()

    @staticmethod
    def _operations(calls: dict[str, Call]) -> list[Object]:
        return [
            {
                "step_id": call.name,
                "status": call.status,
                "result": call.result,
                "unsent": False,
                "settled_at": call._settled and _timestamp(call._settled[0]),
            }
            for call in sorted(calls.values(), key=lambda call: call._settled or (0, 0))
        ]

    def _news(self) -> Object:
        self._stamp()
        operations = self._operations(self.calls)
        news = {"operations": operations, "signals": self._signals, "as_of": _timestamp(self._runner._now_ms)}
        return cast(Object, json.loads(dumps(news)))

    def _stamp(self) -> None:
        for call in self.calls.values():
            if call.status not in _OPEN and not call._settled:
                call._settled = self._runner._now_ms, next(self._runner._sequence)

    async def _execute(self) -> None:
        if self._deadline_ms <= self._runner._now_ms:
            self._deadline_ms = math.inf  # a retry drops it
            self._end("failed", {"reason": "deadline_exceeded"})
            return
        if self._entity_key and self._entity is None:
            self._entity = self._runner._entities.get(self._entity_key, {})
        context, runner = self.history(), self._runner
        messages: asyncio.Queue[tuple[str, Object]] = asyncio.Queue()
        watch = _worker.watch(self._task, development=os.environ.get("HOLDFAST_DEV") != "0")
        run = _Execution(context, functools.partial(_worker.run_task, self._task), watch)
        run.timeout_ms = int(self._task.options.get("timeout_ms", run.timeout_ms))
        run.resume(context, lambda verb, body: messages.put_nowait((verb, json.loads(dumps(body)))))
        timer: asyncio.TimerHandle | None = None
        self._executing = True
        self._reset(self._streaming)
        try:
            while self.status == "running":
                try:
                    verb, body = await asyncio.wait_for(messages.get(), (run.timeout_ms + _STALL_MS) / 1000)
                except TimeoutError:
                    failure = {"reason": "timeout", "detail": "the task recorded nothing within its timeout"}
                    verb, body = "decide", {"decision": "fail", "failure": failure, "retry": True}
                if verb == "timer":  # time passes at its real speed while a step executes
                    if timer:
                        timer.cancel()
                    delay = (body["at"] - runner._now_ms) / 1000
                    timer = asyncio.get_running_loop().call_later(delay, messages.put_nowait, ("expired", body))
                elif verb == "chunk":
                    self._streaming.add(body["step"])
                    self.chunks.append((self._stream_name(body["step"]), json.loads(body["data"])))
                elif verb == "expired":
                    runner._now_ms = max(runner._now_ms, body["at"])
                    await runner._progress()
                    run.deliver(self._news())
                elif verb in ("save", "decide"):
                    if runner._crashes():
                        return
                    self._apply(body)
                    if verb == "decide" or self.status != "running" or runner._crashes():
                        return
                    if "listen" in body:
                        run.deliver(self._news())
                    run.saved(drain=False)
                    if "intents" in body or "withdraw" in body or "cancel" in body:
                        await runner._progress()
                        run.deliver(self._news())
        finally:
            self._executing = False
            self._wake_ms = min(self._wake_ms, self._deadline_ms)
            if timer:
                timer.cancel()
            run.close()
            # Neither an undo nor the code after ctx.cancel() may overtake it.
            if run.lingering and (run.cancelled or any(call._registered for call in self._effects)):
                stopped = asyncio.Event()
                run.lingering.when_over(stopped.set)
                with contextlib.suppress(TimeoutError):
                    await asyncio.wait_for(stopped.wait(), _STOP_SECONDS)

    async def _progress(self) -> bool:
        """Do what is possible without time passing. Return whether there was anything."""
        before = self._statuses()
        for call in list(self.calls.values()):
            if call._held and call.status == "prepared" and (call.approval == "approved" or not self._has_rival(call)):
                self._admit(call)
            if call.approval == "pending":
                if call._approval_ms <= self._runner._now_ms:
                    _refuse(call, "expired", "approval_timeout", "the call was not approved in time")
            elif call.status == "prepared" and call.child:
                self._rejoin(call, call.child)
            elif call.status == "prepared" and call.tool != _ROLLBACK:
                await self._runner._dispatch(self, call)
            if call.result == _tools.OMITTED:
                detail = f"call {call.name} succeeded, but its result is too large or too deeply nested"
                self._end("failed", {"reason": "result_too_large", "detail": detail})
            elif call.status == "unknown" and call._lookup_ms <= self._runner._now_ms:
                if await self._runner._look_up(self, call) and self.status == "cancelled":
                    self._compensate(call)
            elif call.child and call.status == "dispatching" and call.child._has_result():
                call.status, call.result = (
                    "succeeded" if call.child.status == "succeeded" else "failed_final",
                    call.child._outcome,
                )
        self._stamp()
        if not self._executing and self._is_due():
            await self._execute()
            return True
        if self._rolling_back and self._advance_rollback():
            return True
        return before != self._statuses()

    def _statuses(self) -> list[str]:
        return [self.status, *(call.status for call in self.calls.values())]


class _Execution(_replay.Run):
    """Its clock moves only when the runner's does."""

    patience_ms = 1000
    max_poll_ms = 0

    def _ms_at(self, monotonic: float) -> int:
        return self._as_of // 1000


class Runner:
    """Executes an app's tasks. Every method returns once all runs have ended or are waiting.

    `tools` replaces tool functions by name and supplies configured tools: each is `function(op, **request)`.
    `lookups` replaces lookup functions by the tool's name. A replaced tool has only the lookup that is given there.
    `require_approval` names configured tools that have approval = required.
    `ignore_options` names options that the runner may ignore instead of raising NotModelled.
    `crash_at` simulates one crash; see each_crash().
    """

    def __init__(
        self,
        app: App,
        *,
        tools: Mapping[str, Callable[..., Any]] | None = None,
        lookups: Mapping[str, Callable[..., Any]] | None = None,
        require_approval: Collection[str] = (),
        ignore_options: Collection[str] = (),
        crash_at: int | None = None,
    ) -> None:
        self.crashed = False
        self._app, self._crash_at, self._points = app, crash_at, itertools.count()
        app.hooks.finish_registration()
        self._tools, self._require_approval, self._ignored = dict(app.tools), require_approval, ignore_options
        for name, function in (tools or {}).items():
            self._tools[name] = Tool(name, function, app.tools[name].options if name in app.tools else {})
            self._tools[name].hooks.preserve_types = app.hooks.preserve_types and name in app.tools
        for name, function in (lookups or {}).items():
            if name not in self._tools:
                raise LookupError(f'the app has no tool "{name}" for this lookup')
            self._tools[name] = copy.copy(self._tools[name])
            self._tools[name].lookup_function = function
        self._now_ms = int(time.time() * 1000)
        self._runs: list[Run[Any]] = []
        self._events: list[tuple[int, Object]] = []  # when each expires, and the signal that it becomes
        self._sequence = itertools.count()
        self._errors = Errors()
        self._unknown: dict[str, bool] = {}
        self._entities: dict[tuple[str, str], Object] = {}

    @property
    def now(self) -> datetime:
        return datetime.fromtimestamp(self._now_ms / 1000, UTC)

    @overload
    def start[In, Out](
        self,
        task: Task[In, Out],
        input: In = ...,
        *,
        task_id: str | None = ...,
        max_attempts: int | None = ...,
        record: KafkaRecord | None = ...,
    ) -> Run[Out]: ...
    @overload
    def start(
        self,
        task: str,
        input: object = ...,
        *,
        task_id: str | None = ...,
        max_attempts: int | None = ...,
        record: KafkaRecord | None = ...,
    ) -> Run[Any]: ...
    def start(
        self,
        task: Task[Any, Any] | str,
        input: object = None,
        *,
        task_id: str | None = None,
        max_attempts: int | None = None,
        record: KafkaRecord | None = None,
    ) -> Run[Any]:
        """Execute a task until it ends or waits. `record` becomes ctx.record, as if a source had started it."""
        name = task if isinstance(task, str) else task.name
        run = self._create(name, input, task_id or f"task-{len(self._runs) + 1}", max_attempts, record)
        self._settle()
        return run

    def entity_state[Out](self, entity: Task[Any, Out], key: object) -> Out:
        """Return the state of a key, or the initial state if it has none."""
        return cast(Out, _entity.read(entity, self._entities.get((entity.name, _entity.key_text(key)), {})))

    def set_entity_state[Out](self, entity: Task[Any, Out], key: object, state: Out) -> None:
        """Set the state that the key's next event receives."""
        self._entities[entity.name, _entity.key_text(key)] = {"state": _entity.encode(entity, state)}

    def advance(self, duration: Duration) -> None:
        """Let time pass."""
        end = self._now_ms + milliseconds(duration)
        self._renew_lookups()
        while self._skip(end + 1):
            pass
        self._now_ms = max(self._now_ms, end)

    def send_event(
        self,
        name: str,
        key: EventKey,
        payload: object = None,
        *,
        keep: Duration = "24h",
        record: KafkaRecord | None = None,
    ) -> None:
        """Deliver an event to the runs that wait for its name and key, now or within `keep`, as a source would."""
        event: Object = {"signal_id": str(uuid.uuid4()), "name": signal_name(name, key), "at": self.now.isoformat()}
        if record:
            event["kafka_record"] = to_json(record)
        self._events.append((self._now_ms + milliseconds(keep), event | {"payload": stored(plain_payload(payload))}))
        for run in self._runs:
            if run.status == "running":
                run._match_events()
        self._settle()

    def inject_unknown(self, name: str, *, executed: bool = True) -> None:
        """Lose the response of the next call with this name, or with `executed=False` its request."""
        self._unknown[operation_name("a call name", name)] = executed

    def _create(
        self, name: str, input: object, task_id: str, max_attempts: int | None, record: KafkaRecord | None = None
    ) -> Run[Any]:
        if name not in self._app.tasks:
            raise LookupError(f'the app has no task "{name}"')
        task = self._app.tasks[name]
        earlier = (run.status for run in self._runs if run._task is task)
        _testing_options.check_queue(name, task.options, earlier, self._ignored)
        declared = task.options.get("max_attempts", NO_LIMIT)
        run = Run(self, task, input, task_id, max_attempts or declared)
        run._kafka_record = to_json(record) if record else None
        if task.is_entity:
            run._join_key()
        self._runs.append(run)
        return run

    def _options(self, call: Call) -> Object:
        return self._tools[call.tool].options if call.tool in self._tools else {}

    def _refuse(self, kind: str, name: str, option: str, context: str = "") -> None:
        _testing_options.refuse(kind, name, option, self._ignored, context)

    def _crashes(self) -> bool:
        crashes = next(self._points) == self._crash_at
        self.crashed |= crashes
        return crashes

    def _begin_wait(self) -> None:
        self._renew_lookups()
        self._errors = Errors()

    def _wait(self) -> bool:
        if self._errors.lasting:
            raise Blocked(self._errors.lasting)
        return self._skip(math.inf)

    def _skip(self, before_ms: float) -> bool:
        active = [run for run in self._runs if run.status == "running" and not run._is_queued()]
        wake_ms = min((run._wake_ms for run in active), default=math.inf)
        wake_ms = min([wake_ms, *(call._lookup_ms for call in self._unknown_calls() if call._lookups_left > 0)])
        pending = [call for run in self._runs for call in run.calls.values() if call.approval == "pending"]
        wake_ms = min([wake_ms, *(call._approval_ms for call in pending)])
        if wake_ms >= before_ms:
            return False
        self._now_ms = max(self._now_ms, int(wake_ms))
        self._settle()
        return True

    async def _progress(self) -> None:
        while sum([await run._progress() for run in self._runs]):
            pass

    def _settle(self) -> None:
        refuse_blocking(self._app.hooks.service_loop, "the test runner")
        with _django_connections.sharing_test_transaction():
            asyncio.run_coroutine_threadsafe(self._progress(), _loop.background()).result()

    def _unknown_calls(self) -> list[Call]:
        return [call for run in self._runs for call in run.calls.values() if call.status == "unknown"]

    def _renew_lookups(self) -> None:
        """The test may have changed what a lookup finds."""
        for call in self._unknown_calls():
            call._lookups_left = _MAX_IDLE_WAKES

    @staticmethod
    def _invocation(run: Run[Any], call: Call) -> Object:
        identity = {"tenant_id": "default", "task_id": run.task_id, "run_id": run._run_id, "operation_id": call.key}
        request = json.loads(json.dumps(plain("the request", call.request), sort_keys=True))  # as the pod sends it
        state = {"remote_id": call.remote_id, "attempt": call.executions, "start_before_ms": math.inf}
        return identity | state | {"key": call.key, "request": request, "undone": copy.deepcopy(call._undone)}

    def _schedule_lookup(self, call: Call, accepted: Object) -> None:
        call.remote_id = accepted.get("remote_id") or call.remote_id
        if self._tools[call.tool].lookup_function:
            delay_ms = max(accepted.get("retry_after_ms", 0), min(_LOOKUP_MS << call.lookups, _LOOKUP_MAX_MS))
            call._lookup_ms, call._lookups_left = self._now_ms + delay_ms, call._lookups_left - 1
        elif self._options(call).get("query_url"):
            self._refuse("tool", call.tool, "query_url")

    async def _look_up(self, run: Run[Any], call: Call) -> bool:
        """Call the lookup function, and return whether it found a result."""
        call.lookups += 1
        verb, body = await _tools.run_lookup(self._tools[call.tool], self._invocation(run, call))
        if verb in ("found", "rejected"):
            call.status, call.result = "succeeded" if verb == "found" else "failed_final", stored(body)
        elif verb == "absent" and self._options(call).get("absent_is_final_after_ms"):
            self._refuse("tool", call.tool, "absent_is_final_after_ms")
        if call.status == "unknown":
            self._schedule_lookup(call, body if verb == "accepted" else {})
        return verb == "found"

    async def _dispatch(self, run: Run[Any], call: Call) -> None:
        if call.tool not in self._tools:
            raise LookupError(f'the app has no tool "{call.tool}"; pass Runner(app, tools={{"{call.tool}": function}})')
        tool = self._tools[call.tool]
        capability = tool.options.get("capability")
        repeatable = capability in ("idempotency_key", "safe_to_repeat")
        call.status, in_doubt = "unknown", False
        own = tool._transactions.max_attempts if tool._transactions else tool.options.get("max_attempts")
        most = own or run._max_attempts
        for attempt in range(1, _MAX_SENDS + (most if tool._transactions and most != NO_LIMIT else 1)):
            executed, verb, body = self._unknown.pop(call.name, None), "unknown", None
            if executed is not False:
                call.executions += 1
                verb, body = await _tools.run_tool(
                    tool, self._invocation(run, call) | {"attempt": attempt, "max_attempts": most}
                )
                call._error = body["detail"] if verb in ("unknown", "not_sent") else None
            limit = tool.options.get("max_response_bytes", _RESPONSE_BYTES)
            if body == _tools.OMITTED or len(dumps(body).encode(errors="replace")) > limit:
                if capability == "safe_to_repeat":
                    call.status, call.result = "failed_final", {"error": "response_too_large", "attempts": attempt}
                elif verb == "succeeded":
                    call.status, call.result = "succeeded", _tools.OMITTED
                break
            if verb == "accepted" and not executed:
                self._schedule_lookup(call, cast(Object, body))
                return
            if executed or verb == "unknown" or (repeatable and self._crashes()):
                in_doubt = capability != "safe_to_repeat"
                is_last = attempt >= most
                if not in_doubt and is_last and not call.name.endswith(_SENT_UNDO):
                    call.status, call.result = "failed_final", {"error": "attempts_exhausted", "attempts": attempt}
                    return
                if repeatable and tool.lookup_function:  # a lookup precedes each repeat
                    await self._look_up(run, call)
                if not repeatable or call.status != "unknown":
                    break
            elif verb != "not_sent":
                if (
                    verb == "succeeded"
                    or not in_doubt
                    or (verb == "rejected_again" and tool.options.get("replays_errors"))
                ):
                    call.status, call.result = "succeeded" if verb == "succeeded" else "failed_final", stored(body)
                break
        if call.status == "unknown":
            self._schedule_lookup(call, {})


def each_crash(
    app: App,
    *,
    tools: Mapping[str, Callable[..., Any]] | None = None,
    lookups: Mapping[str, Callable[..., Any]] | None = None,
    require_approval: Collection[str] = (),
    ignore_options: Collection[str] = (),
) -> Iterator[Runner]:
    """Yield a runner for each point at which the loop's body can crash, and last one that does not crash.

    The points are before and after each commit, and after each execution of a tool that may be resent.
    """
    for point in itertools.count():
        runner = Runner(
            app,
            tools=tools,
            lookups=lookups,
            require_approval=require_approval,
            ignore_options=ignore_options,
            crash_at=point,
        )
        yield runner
        if not runner.crashed:
            return


def replay(app: App, history: Object | str | os.PathLike[str]) -> None:
    """Check that the app can continue a recorded run, without executing a step or tool. Raises Diverged.

    `history` comes from Run.history(), or is the path of a JSON file such as `holdfast replay` exports.
    """
    context = history if isinstance(history, dict) else json.loads(Path(history).read_bytes())
    context = context.get("context", context) if isinstance(context, dict) else {}
    if missing := {"tenant_id", "task_id", "run_id", "handler", "input"} - context.keys():
        raise ValueError(f"this is not the history of a run: it lacks {', '.join(sorted(missing))}")
    if failure := _replay_check.check(app, context):
        raise Diverged(context["task_id"], failure)
