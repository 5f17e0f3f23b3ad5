"""Finds the work of an attempt that can outlive its coroutine and is no executor job."""

import asyncio
import contextvars
import functools
import importlib
import inspect
import sys
from collections.abc import Callable
from concurrent.futures import Future
from typing import Any

from . import _lingering


def track_process(transport: asyncio.SubprocessTransport) -> None:
    """Count a process as a job until it exits. Only its protocol is notified of that, so this polls."""
    if _lingering.threads.get() is None:
        return
    job: Future[None] = Future()
    _lingering.track(job)

    def poll() -> None:
        if transport.get_returncode() is None:
            asyncio.get_running_loop().call_later(0.1, poll, context=contextvars.Context())
        else:
            job.set_result(None)

    poll()


def track_anyio() -> None:
    """Count AnyIO's worker threads as jobs, if the application has imported it. Starlette uses them."""
    if "anyio" in sys.modules:
        _wrap_anyio()


@functools.cache
def _wrap_anyio() -> None:
    try:
        backend = importlib.import_module("anyio._backends._asyncio").AsyncIOBackend
        original = backend.run_sync_in_worker_thread
    except ImportError, AttributeError:  # not AnyIO 4
        return

    async def tracked(jobs: _lingering.Jobs, func: Callable[..., Any], *args: Any, **options: Any) -> Any:
        job: Future[None] = Future()

        def execute(*arguments: Any) -> Any:
            if not job.set_running_or_notify_cancel():
                return None
            try:
                return func(*arguments)
            finally:
                job.set_result(None)

        _lingering.track(job)
        try:
            return await original(execute, *args, **options)
        finally:
            job.cancel()
            jobs.given_up |= not job.done()

    def run_sync(*args: Any, **options: Any) -> Any:
        jobs = _lingering.threads.get()
        return original(*args, **options) if jobs is None else tracked(jobs, *args, **options)

    backend.run_sync_in_worker_thread = staticmethod(run_sync)


async def finish_gathered() -> None:
    """Wait for the tasks that a failed asyncio.gather() of the calling attempt has left running."""
    jobs = _lingering.threads.get()
    while left := [task for task in asyncio.all_tasks() if _is_left_behind(task, jobs)]:
        await asyncio.gather(*left, return_exceptions=True)


def _is_left_behind(task: asyncio.Task[Any], jobs: _lingering.Jobs | None) -> bool:
    # Other tasks of the attempt, such as those of a connection pool, may never end.
    for callback, context in getattr(task, "_callbacks", None) or ():
        if context.get(_lingering.threads) is jobs and getattr(callback, "__qualname__", "").startswith("gather."):
            gathering = inspect.getclosurevars(callback).nonlocals.get("outer")
            if asyncio.isfuture(gathering) and gathering.done():
                return True
    return False
