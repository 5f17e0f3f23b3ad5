"""An event loop that can tell when the coroutines of one run are idle.

Results are given to a task function one at a time, each after the function has fully reacted to the previous one.
That makes asyncio.gather() and TaskGroup behave the same on every replay.
"""

import asyncio
import contextvars
import inspect
import sys
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Any

current: contextvars.ContextVar["Activity | None"] = contextvars.ContextVar("holdfast_activity", default=None)


class Activity:
    """Calls `on_idle` whenever no callback that was scheduled under this activity is left to run."""

    def __init__(self, on_idle: Callable[[], None]) -> None:
        self._on_idle = on_idle
        self._loop = asyncio.get_running_loop()
        self._outside = contextvars.Context()
        self._scheduled = False
        self._busy = False

    def touch(self) -> None:
        if self._scheduled:
            self._busy = True
        else:
            self._scheduled = True
            self._loop.call_soon(self._check, context=self._outside)

    def _check(self) -> None:
        self._scheduled = False
        if self._busy:
            self._busy = False
            self.touch()
        else:
            self._on_idle()


class Loop(asyncio.SelectorEventLoop):
    def __init__(self) -> None:
        super().__init__()
        # The pod limits concurrency. A limit here could fill the pool with tasks that wait for their own steps.
        self.set_default_executor(ThreadPoolExecutor(sys.maxsize, "holdfast"))

    def call_soon(self, callback: Any, *args: Any, context: contextvars.Context | None = None) -> asyncio.Handle:  # type: ignore[override]
        handle = super().call_soon(callback, *args, context=context)
        activity = current.get() if context is None else context.get(current)
        if activity is not None:
            activity.touch()
        return handle


def context_for(activity: Activity | None) -> contextvars.Context:
    context = contextvars.copy_context()
    context.run(current.set, activity)
    return context


async def invoke(function: Callable[..., Any], /, *args: Any, **kwargs: Any) -> Any:
    """Run a user function: on the loop if it is async, otherwise in a thread."""
    if inspect.iscoroutinefunction(function):
        return await function(*args, **kwargs)

    def call() -> Any:
        try:
            return function(*args, **kwargs)
        except StopIteration as error:  # a future cannot carry it and would never finish
            raise RuntimeError("function raised StopIteration") from error

    result = await asyncio.to_thread(call)
    return await result if inspect.isawaitable(result) else result
