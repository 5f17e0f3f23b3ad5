"""Timers, threads and sockets that a task function uses outside steps, as asyncio.wait_for() and frameworks do.

A run must not park or report a divergence while one of them may still let the function continue.
"""

import asyncio
import contextvars
import gc
import inspect
import types
import weakref
from collections.abc import Callable, Collection
from dataclasses import dataclass
from typing import Any

_PRUNE_EVERY = 64
# Coroutines that wait on a future of their own, and the local variable with what completes that future, if anything.
_WAITERS = {
    ("asyncio.tasks", "_wait"): "fs",
    ("asyncio.tasks", "wait_for"): "fut",
    ("asyncio.tasks", "sleep"): "",
    ("asyncio.taskgroups", "_aexit"): "",
    ("holdfast._run._loop", "invoke"): "",
}
_PLUMBING = ("asyncio.", "anyio._backends.", "anyio._core.", "anyio.streams.", "anyio.abc.", "contextlib")
self_contained: dict[str, bool] = {}
"""Packages and modules whose coroutines wait only for other tasks of the same run. A module overrides its package."""
_creators: weakref.WeakKeyDictionary[asyncio.Future[Any], str] = weakref.WeakKeyDictionary()
# Results of gather() that wait only for the tasks of one run, so that a large one is examined once.
_internal: weakref.WeakKeyDictionary[asyncio.Future[Any], int] = weakref.WeakKeyDictionary()


def note_creator(task: asyncio.Future[Any], frame: types.FrameType | None) -> None:
    """Remember the calling module, because a task such as create_task(event.wait()) has no frame of it."""
    while frame and frame.f_globals.get("__name__", "").startswith(_PLUMBING):
        frame = frame.f_back
    _creators[task] = frame.f_globals.get("__name__", "") if frame else ""


def _waits_within_run(task: Any) -> bool:
    """Return whether the task awaits a handle, or its innermost frame outside _PLUMBING is `self_contained`."""
    awaitable, module = task.get_coro(), _creators.get(task, "")
    while awaitable is not None:
        if type(awaitable).__name__ in ("async_generator_asend", "async_generator_athrow", "anext_awaitable"):
            awaitable = next(iter(gc.get_referents(awaitable)), None)
            continue
        if type(awaitable).__name__ == "coroutine_wrapper":  # the result of an __await__()
            frame = gc.get_referents(awaitable)[0].cr_frame
            if frame and frame.f_globals.get("__name__") == "holdfast._run._replay":
                return True
        prefix = "ag" if inspect.isasyncgen(awaitable) else "cr"
        frame = getattr(awaitable, f"{prefix}_frame", None)
        if frame and not (name := frame.f_globals.get("__name__", "")).startswith(_PLUMBING):
            module = name
        awaitable = getattr(awaitable, f"{prefix}_await", None)
    return self_contained.get(module, self_contained.get(module.partition(".")[0], False))


def _awaited_by(task: Any) -> list[Any]:
    """Return the futures that a task waits for, other than handles and timers. asyncio has no public way to tell."""
    if _waits_within_run(task):
        return []
    coroutine = task.get_coro()
    while True:
        inner = getattr(coroutine, "cr_await", None)
        if inner is None or not hasattr(inner, "cr_frame"):
            break
        coroutine = inner
    if type(inner).__name__ == "coroutine_wrapper":  # the __await__() of a handle
        return []
    frame = getattr(coroutine, "cr_frame", None)
    local = _WAITERS.get((frame.f_globals.get("__name__"), frame.f_code.co_name)) if frame else None
    if local is None or not frame:
        return [task._fut_waiter]
    awaited = frame.f_locals.get(local)
    return list(awaited) if isinstance(awaited, Collection) else [awaited]


def _parts(future: Any) -> list[Any]:
    """Return the futures that complete the result of gather() or shield()."""
    for callback, _ in future._callbacks or ():
        if getattr(callback, "__qualname__", "") == "shield.<locals>._outer_done_callback":
            return [inspect.getclosurevars(callback).nonlocals["inner"]]
    return getattr(future, "_children", [])


def awaits_external(tasks: Collection[asyncio.Future[Any]], unblocked: Collection[object]) -> bool:
    """Return whether one of a run's tasks waits for a future that code outside the run may have to resolve."""
    futures = [future for task in unblocked for future in _awaited_by(task)]
    for future in futures:
        if not asyncio.isfuture(future) or future.done() or future in tasks or _internal.get(future) == id(tasks):
            continue
        if not (parts := _parts(future)):
            return True
        if all(asyncio.isfuture(part) and (part.done() or part in tasks) for part in parts):
            _internal[future] = id(tasks)
        else:
            futures += parts
    return False


@dataclass
class Timer:
    name: str  # the same on every replay, because timers are numbered as they are created
    handle: asyncio.TimerHandle
    callback: Callable[[], object]
    context: contextvars.Context

    def remaining_ms(self) -> int:
        return max(0, round((self.handle.when() - asyncio.get_running_loop().time()) * 1000))

    def fire(self) -> None:
        self.handle.cancel()
        asyncio.get_running_loop().call_soon(self.callback, context=self.context)


class Foreign:
    def __init__(self) -> None:
        self.threads = 0
        self.fired: str | None = None  # the timer that expired since the function was last idle
        self._count = 0
        self._timers: dict[str, Timer] = {}
        self._sockets: list[asyncio.Handle] = []

    def add_timer(
        self,
        schedule: Callable[[Callable[[], None]], asyncio.TimerHandle],
        callback: Callable[[], object],
        context: contextvars.Context,
    ) -> asyncio.TimerHandle:
        self._count += 1
        name = f"$timer:{self._count}"
        if self._count % _PRUNE_EVERY == 0:
            self.timers()

        def expire() -> None:
            self._timers.pop(name, None)
            self.fired = name
            callback()

        handle = schedule(expire)
        self._timers[name] = Timer(name, handle, expire, context)
        return handle

    def add_socket(self, handle: asyncio.Handle) -> None:
        self.has_sockets()
        self._sockets.append(handle)

    def timers(self) -> dict[str, Timer]:
        if self._timers:
            self._timers = {name: timer for name, timer in self._timers.items() if not timer.handle.cancelled()}
        return self._timers

    def has_sockets(self) -> bool:
        if self._sockets:
            self._sockets = [handle for handle in self._sockets if not handle.cancelled()]
        return bool(self._sockets)

    def pending(self) -> bool:
        return bool(self.threads or self.timers() or self.has_sockets())
