"""Runs steps and tools on the event loop of the service that embeds the worker.

Task functions stay on the worker's loop, which must see each of their callbacks to replay them.
"""

import asyncio
import contextlib
import contextvars
import functools
from collections.abc import Awaitable, Callable, Iterator
from typing import Any

from . import _lingering, _offloaded
from ._threads import Threads

_Work = Callable[[], Awaitable[Any]]
_Loop = asyncio.AbstractEventLoop
_loops: contextvars.ContextVar[tuple[_Loop | None, _Loop | None]] = contextvars.ContextVar(
    "holdfast_loops", default=(None, None)
)
"""In a step or tool: the worker's loop and the service's."""


def running() -> _Loop | None:
    try:
        return asyncio.get_running_loop()
    except RuntimeError:
        return None


def refuse_blocking(service: _Loop | None, what: str) -> None:
    if service is not None and service is running():
        raise RuntimeError(f"{what} would block the event loop that executes steps; call it with asyncio.to_thread()")


async def enter(service: _Loop, work: _Work) -> Any:
    """Execute a step or tool, with its middleware. Call it on the worker's loop."""
    token = _loops.set((asyncio.get_running_loop(), service))
    try:
        return await run_on(service, work)
    finally:
        _loops.reset(token)


def on_worker(work: _Work) -> Awaitable[Any]:
    return run_on(_loops.get()[0], work)


def on_service(work: _Work) -> Awaitable[Any]:
    return run_on(_loops.get()[1], work)


async def run_on(loop: _Loop | None, work: _Work) -> Any:
    """Await `work()` on a loop. A cancellation is passed on, and this returns only when the work has ended."""
    here = asyncio.get_running_loop()
    if loop is None or loop is here:
        return await work()
    ended = asyncio.Event()
    tasks: list[asyncio.Task[tuple[Any, BaseException | None]]] = []

    async def execute() -> tuple[Any, BaseException | None]:
        try:
            return await work(), None
        except BaseException as error:  # SystemExit would end the service's loop
            return None, error

    def notify(_: object) -> None:
        with contextlib.suppress(RuntimeError):  # the waiting loop has closed
            here.call_soon_threadsafe(ended.set)

    def start() -> None:
        tasks.append(loop.create_task(execute()))
        tasks[0].add_done_callback(notify)

    loop.call_soon_threadsafe(start)
    while not ended.is_set():
        try:
            await ended.wait()
        except asyncio.CancelledError:
            if loop.is_closed():
                raise
            loop.call_soon_threadsafe(lambda: tasks[0].cancel())
    value, error = tasks[0].result()
    if error is not None:
        raise error
    return value


@contextlib.contextmanager
def tracking_jobs(loop: _Loop) -> Iterator[None]:
    """Count the threads and processes that steps start, as the worker's loop does. Other callers are not affected."""
    threads, in_executor = Threads(), loop.run_in_executor

    def run_in_executor(executor: Any, func: Any, *args: Any) -> Any:
        if (jobs := _lingering.threads.get()) is None:
            return in_executor(executor, func, *args)
        job = (executor or threads).submit(func, *args)
        if executor is not None:
            _lingering.track(job)
        future = asyncio.wrap_future(job, loop=loop)
        future.add_done_callback(jobs.wait_ended)
        return future

    async def spawn(original: Any, /, *args: Any, **options: Any) -> Any:
        transport, protocol = await original(*args, **options)
        _offloaded.track_process(transport)
        return transport, protocol

    spawners = {name: functools.partial(spawn, getattr(loop, name)) for name in ("subprocess_exec", "subprocess_shell")}
    with contextlib.ExitStack() as stack:
        for name, method in {"run_in_executor": run_in_executor, **spawners}.items():
            stack.callback(setattr, loop, name, getattr(loop, name))
            setattr(loop, name, method)
        yield
