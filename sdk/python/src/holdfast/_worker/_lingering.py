"""Tracks the code of a run that was told to stop and is still executing."""

import asyncio
import contextvars
from collections.abc import Callable
from concurrent.futures import Future
from typing import Any

_Work = asyncio.Future[Any] | Future[Any]


class Jobs(set[Future[Any]]):
    """The threads and processes of a task function or an attempt. Cancelling a coroutine does not stop them."""

    abandoned = False
    given_up = False  # the code cancelled its own wait for one, as asyncio.wait_for() does

    def wait_ended(self, wait: asyncio.Future[Any]) -> None:
        self.given_up |= wait.cancelled()


threads: contextvars.ContextVar[Jobs | None] = contextvars.ContextVar("holdfast_threads", default=None)


def track(job: Future[Any]) -> None:
    """Count the job as part of the calling code's attempt."""
    if (jobs := threads.get()) is not None:
        jobs.add(job)
        job.add_done_callback(jobs.discard)


def is_abandoned() -> bool:
    """Return whether the calling code belongs to an attempt that was told to stop."""
    return (jobs := threads.get()) is not None and jobs.abandoned


class Lingering:
    """True while any such code is executing. Use it on the event loop."""

    def __init__(self, changed: Callable[[], None]) -> None:
        self._work: set[_Work] = set()
        self._changed = changed
        self._then: Callable[[], None] | None = None

    def __bool__(self) -> bool:
        return bool(self._work)

    def add(self, task: asyncio.Future[Any], jobs: Jobs) -> None:
        """Wait for a cancelled task, and then for the threads that it has left behind."""

        def ended(_: object) -> None:
            for job in list(jobs):
                self._watch(job)
            self._remove(task)

        jobs.abandoned = True
        self._work.add(task)
        task.add_done_callback(ended, context=contextvars.Context())

    def add_given_up(self, jobs: Jobs) -> None:
        """Wait for the threads of code that has ended, if it had cancelled its wait for one."""
        if jobs.given_up:
            jobs.abandoned = True
            for job in list(jobs):
                self._watch(job)

    def _watch(self, job: Future[Any]) -> None:
        loop = asyncio.get_running_loop()

        def ended(_: object) -> None:
            if not loop.is_closed():
                loop.call_soon_threadsafe(self._remove, job, context=contextvars.Context())

        self._work.add(job)
        job.add_done_callback(ended)

    def _remove(self, work: _Work) -> None:
        self._work.discard(work)
        if not self._work:
            then, self._then = self._then, None
            (then or self._changed)()

    def forget(self) -> None:
        self._work.clear()

    def when_over(self, then: Callable[[], None]) -> None:
        if self._work:
            self._then = then
        else:
            then()
