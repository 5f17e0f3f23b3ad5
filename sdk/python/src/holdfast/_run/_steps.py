"""Executes the steps of one run, with their timeouts and retries."""

import asyncio
import contextvars
import logging
import time
import weakref
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from .. import errors
from .._values._values import MAX_RETRY_MS, Object, Receiver, dumps, encode_result
from .._worker import _jobs, _lingering, _logs, _offloaded, _sentry, _service_loop
from ..hooks import executing
from . import _live, _loop
from ._actions import MAX_BILLED, Action, Step, allows_probe, backoff_ms, is_reported
lazy from ._replay import Run

log = logging.getLogger("holdfast")
_OUTLIVED = (
    'task %s: step "%s" kept executing after the task had returned, so no concurrency key covered it; '
    "to limit a step, use its timeout option instead of a race"
)
_CANCELLED = {"reason": "cancelled", "detail": "the task cancelled it"}
_LONG_MS = 3000
_warned: set[str] = set()  # task names


@dataclass(frozen=True, slots=True)
class Attempt:
    """What the context tells the code of a step."""

    number: int
    is_last: bool
    step: str
    restart_timeout: Callable[[], bool]  # False once the attempt has ended


current_attempt: contextvars.ContextVar[Attempt | None] = contextvars.ContextVar("holdfast_attempt", default=None)


def is_task_timeout(failure: Any) -> bool:
    """Return whether a step failed because it had no timeout of its own and reached the task's."""
    return isinstance(failure, dict) and (failure.get("reason"), failure.get("type")) == ("timeout", "TimeoutError")


class Steps:
    def __init__(self, run: Run) -> None:
        self._run: Run = weakref.proxy(run)  # the run owns this object
        self.queued: dict[str, Step] = {}
        self.running: set[Step] = set()

    def due_ms(self, step: Step) -> int:
        attempt = self._run.journal.attempts.get(step.action.name)
        return attempt["until"] if attempt and not step.action.cancelled else 0

    def end_backoff(self) -> None:
        attempts = self._run.journal.attempts
        attempts.update({name: entry | {"until": 0} for name, entry in attempts.items() if "requested" not in entry})

    def _failures(self, step: Step) -> int:
        attempt = self._run.journal.attempts.get(step.action.name)
        return attempt["failures"] if attempt else 0

    def _measured(self, step: Step) -> Object:
        """Return what the journal keeps about this attempt for operators."""
        ms, failures = round((time.monotonic() - step.started_at) * 1000), self._failures(step)
        return {"ms": ms, "failures": failures} if failures else {"ms": ms}

    def start(self, step: Step) -> None:
        del self.queued[step.action.name]
        if step.action.cancelled:  # nothing lingers when a step may start
            self._run.step_finished(step.action, {"error": dumps(_CANCELLED), "ms": 0})
            self._run.activity.touch()
            return
        self.running.add(step)
        step.started_at, step.action.billed = time.monotonic(), False
        step.context.run(_logs.enter_step, step.action.name)
        step.threads = _lingering.Jobs()
        step.context.run(_lingering.threads.set, step.threads)
        step.task = asyncio.create_task(self._attempt(step), context=step.context.copy())
        step.timer = asyncio.get_running_loop().call_later(self._limit(step), self._expire, step)

    def deadline(self) -> float:
        """Return the monotonic time at which the last running step times out, or 0. Any thread may call it."""
        return max((step.timer.when() for step in list(self.running) if step.timer), default=0)

    def long_attempts(self) -> list[Object]:
        """Describe the attempts that have been executing for a while, for operators."""
        ages = ((step, self._measured(step)["ms"]) for step in self.running)
        return [
            {"name": step.action.name, "attempt": self._failures(step) + 1, "ms": ms}
            for step, ms in ages
            if ms >= _LONG_MS
        ]

    def _limit(self, step: Step) -> float:
        return (self._run.timeout_ms if step.timeout_ms is None else step.timeout_ms) / 1000

    def cancel(self, *, succeeded: bool = False) -> None:
        """A success waits only for steps with an undo, which a later rollback must not overtake."""
        for step in list(self.running):
            if succeeded and step.action in self._run.unused:
                continue
            linger = not succeeded or step.action in self._run.undoable
            self._cancel(step, linger=linger)
            if not linger and step.threads and (handler := self._run.context["handler"]) not in _warned:
                _warned.add(handler)
                log.warning(_OUTLIVED, self._run.context["task_id"], step.action.name)

    def interrupt(self, action: Action) -> None:
        for step in [step for step in self.running if step.action is action]:
            self._cancel(step)
            self.queued[action.name] = step

    def abort_unwanted(self) -> None:
        """The attempt does not count as a failure. The step starts again if something awaits it."""
        for step in [step for step in self.running if step.action.abortable and not step.action.wanted]:
            self._cancel(step, linger=False)
            name, error = step.action.name, {"reason": "aborted", "detail": "the task no longer waits for the result"}
            entry = {"type": "attempt", "name": name, "failures": self._failures(step), "until": 0}
            self._run.journal.add(journal=entry | {"ms": self._measured(step)["ms"], "error": dumps(error)})
            self.queued[name] = step

    def _cancel(self, step: Step, *, linger: bool = True) -> None:
        task = self._stop(step)
        task.cancel()
        if linger:
            self._run.lingering.add(task, step.threads)

    def _stop(self, step: Step) -> asyncio.Task[None]:
        task, step.task = step.task, None
        assert task is not None
        if step.timer:
            step.timer.cancel()
        self.running.remove(step)
        self._run.activity.touch()
        return task

    def _expire(self, step: Step) -> None:
        run, own = self._run, step.timeout_ms is not None
        # The task's timeout restarts whenever the run records something.
        if not own and (left := run.progressed_at + run.timeout_ms / 1000 - time.monotonic()) > 0:
            step.timer = asyncio.get_running_loop().call_later(left, self._expire, step)
            return
        self._cancel(step)
        limit = f"{step.timeout_ms} ms" if own else f"the task's timeout of {run.timeout_ms} ms"
        self._failed(step, TimeoutError(f"no result within {limit}"), **({} if own else {"reason": "timeout"}))

    async def _attempt(self, step: Step) -> None:
        task = step.task
        assert task is not None
        ends: list[float] = []
        _loop.thread_ends.set(ends)
        own = weakref.ref(task)  # the task's context holds send_chunk, so a strong reference would be a cycle

        def send_chunk(text: str) -> None:
            if step.task and step.task is own():  # a thread may outlive its attempt
                self._run.send_chunk(step.action.name, text)

        def restart_timeout() -> bool:
            if not (step.timer and step.task and step.task is own()):
                return False
            step.timer.cancel()
            step.timer = asyncio.get_running_loop().call_later(self._limit(step), self._expire, step)
            return True

        _jobs.while_queued.set((restart_timeout, self._limit(step) / 3))
        _live.writer.set(writer := _live.ChunkWriter(send_chunk))
        number = self._failures(step) + 1
        current_attempt.set(
            Attempt(number, number >= self._run.attempt_limit(step.retry), step.action.name, restart_timeout)
        )
        try:
            value = await (_execute_whole(step) if step.action in self._run.undoable else step.execute())
            writer.flush()
            try:
                receiver = Receiver(f'the result of step "{step.action.name}"', self._run.preserve_types)
                text = encode_result(step.action.function, value, receiver)
            except ValueError as error:
                raise errors.Fail(str(error), reason="invalid_result") from None
        except BaseException as error:
            if step.task is task:
                self._stop(step)
                self._run.lingering.add_given_up(step.threads)
                self._failed(step, error)
        else:
            if step.task is task:
                self._stop(step)
                if step.threads.given_up and step.action in self._run.undoable:
                    self._run.lingering.add_given_up(step.threads)
                self._run.step_finished(step.action, {"value": text} | self._measured(step), ends[-1] if ends else None)

    def _failed(self, step: Step, error: BaseException, **more: str) -> None:
        run, name, failures = self._run, step.action.name, self._failures(step) + 1
        message = 'task %s: attempt %d of step "%s" failed'
        step.context.copy().run(log.warning, message, run.context["task_id"], failures, name, exc_info=error)
        error = errors.unwrap(error)
        failure, measured = errors.describe(error) | more, self._measured(step)
        retry, limit = step.retry, run.attempt_limit(step.retry)
        requested = run.is_requested(error, limit)
        final = isinstance(error, errors.Fail) or (failures >= limit and not requested)
        if final or (is_reported(failures, limit) and not requested):
            step.context.copy().run(_sentry.report, error, run.context, step=name)
        if final:
            run.step_finished(step.action, {"error": dumps(failure)} | measured)
            return
        until = run.now_ms() + backoff_ms(retry, failures - 1, error)
        cut_off = run.journal.attempts.get(name, {}).get("cut_off", 0) + step.action.billed
        detail = failure["detail"]
        entry = run.journal.attempts[name] = {"type": "attempt", "name": name, "failures": failures, "until": until}
        if cut_off:
            entry["cut_off"] = cut_off
        if requested:
            entry.update(failures=failures - 1, requested=True)
        elif step.action.billed and cut_off >= MAX_BILLED:
            detail = f"{cut_off} billed responses have failed, so the run waits for holdfast retry: {detail}"
            entry["until"] = run.now_ms() + MAX_RETRY_MS
        elif allows_probe(retry, limit, error):
            entry["probe"] = True
        summary = {"reason": failure["reason"], "detail": detail[:1000]}  # the log has the traceback
        run.journal.add(journal=entry | {"ms": measured["ms"], "error": dumps(summary)})
        self.queued[name] = step


async def _execute_whole(step: Step) -> Any:
    """A step with an undo leaves no work running when it fails, because the undo would overtake it."""
    jobs = step.threads
    try:
        return await step.execute()
    except Exception:
        jobs.given_up = True
        await _service_loop.run_on(executing.get()[0].service_loop, _offloaded.finish_gathered)
        raise
