"""Runs a task, step or tool function under the application's thread limit and thread middleware."""

import asyncio
import concurrent.futures
import contextlib
import contextvars
import functools
import inspect
import threading
from collections.abc import Awaitable, Callable, Iterator
from typing import Any

from .._database import pools
from .._run import _loop
from ..errors import Fail
from ..hooks import executing
from . import _django_connections, _offloaded, _service_loop, _slots

while_queued: contextvars.ContextVar[tuple[Callable[[], object], float]] = contextvars.ContextVar("holdfast_queued")
"""What to call while the function waits for a thread, and every how many seconds."""
_slot: contextvars.ContextVar[_slots.Slot | None] = contextvars.ContextVar("holdfast_slot", default=None)
_PRIORITIES = {"task": _slots.NEW_RUN, "step": _slots.STARTED_RUN, "tool": _slots.TOOL, "lookup": _slots.TOOL}


async def invoke(function: Callable[..., Any], /, *args: Any, **kwargs: Any) -> Any:
    """Call it inside Hooks.around()."""
    hooks, invocation = executing.get()
    _offloaded.track_anyio()
    if hooks.embedded:
        pools.separate()
    try:
        if inspect.iscoroutinefunction(function):
            return await function(*args, **kwargs)
        call: Callable[[], Any] = functools.partial(function, *args, **kwargs)
        if (activity := _loop.current.get()) and activity.watch:
            call = functools.partial(activity.watch.call, call)
        for middleware in reversed(hooks.thread_middleware):
            call = functools.partial(middleware, invocation, call)
        if slots := _django_connections.slots(hooks.slots):
            slot = _slots.Slot(slots, *while_queued.get())
            return await _service_loop.on_worker(lambda: _in_slot(slot, _PRIORITIES[invocation.kind], call))
        return await _service_loop.on_worker(lambda: _loop.invoke(call))
    finally:
        _django_connections.after_coroutine()


async def _in_slot(slot: _slots.Slot, priority: int, call: Callable[[], Any]) -> Any:
    owner = threading.Lock()  # whoever takes it releases the slot: the thread, unless it is cancelled before it starts

    def job() -> Any:
        if not owner.acquire(blocking=False):
            return None
        _slot.set(slot)
        try:
            return call()
        finally:
            _django_connections.close()
            slot.release()

    try:
        await _outside_run(slot.acquire(priority))
        return await _loop.invoke(job)
    finally:
        if owner.acquire(blocking=False):
            slot.release()


async def _outside_run(work: Awaitable[None]) -> None:
    """The timers of this wait are not the task function's, so a replay must not count them."""
    token = _loop.current.set(None)
    try:
        await work
    finally:
        _loop.current.reset(token)


@contextlib.contextmanager
def waiting(loop: asyncio.AbstractEventLoop) -> Iterator[None]:
    """Give up the slot and the connections of a `def` task while it waits, because its own steps need them."""
    if (slot := _slot.get()) is None:
        yield
        return
    if _django_connections.default_slots and _django_connections.in_transaction():
        raise Fail(
            "a task cannot wait for ctx inside transaction.atomic(), because steps and tools do not join that "
            "transaction and a replay repeats it; move the writes to a transactional tool",
            reason="invalid_use",
        )
    if not _django_connections.in_transaction():
        _django_connections.close()
    slot.release()

    def resume() -> None:
        _loop.context_for(None).run(asyncio.run_coroutine_threadsafe, slot.acquire(_slots.STARTED_RUN), loop).result()

    try:
        yield
    except concurrent.futures.CancelledError:  # the function only unwinds, and the loop may be gone
        raise
    except Exception:
        resume()
        raise
    resume()
