"""An event loop that can tell when the coroutines of one run are idle.

Results are given to a task function one at a time, each after the function has fully reacted to the previous one.
That makes asyncio.gather() and TaskGroup behave the same on every replay.
"""

import asyncio
import contextvars
import functools
import inspect
import sys
import threading
import time
from collections.abc import Callable
from typing import Any

from .._worker import _lingering, _offloaded, _service_loop
from .._worker._threads import Threads
from ._coroutines import Helper, Helpers, watch_coroutines
from ._determinism import Watch
from ._foreign import Foreign, note_creator, self_contained

current: contextvars.ContextVar[Activity | None] = contextvars.ContextVar("holdfast_activity", default=None)


class Branch:
    """One asyncio task of a run, with every task that it creates. ctx.race() cuts those that lose."""

    def __init__(self, parent: Branch | None) -> None:
        self.cut = False
        self.parent = parent

    @property
    def lost(self) -> bool:
        outer: Branch | None = self
        while outer and not outer.cut:
            outer = outer.parent
        return outer is not None


branch: contextvars.ContextVar[Branch | None] = contextvars.ContextVar("holdfast_branch", default=None)
thread_ends: contextvars.ContextVar[list[float]] = contextvars.ContextVar("holdfast_thread_ends")
"""In a step, receives the monotonic time at which its synchronous function returned."""


class Activity:
    """Calls `on_idle` whenever no callback that was scheduled under this activity is left to run."""

    def __init__(self, on_idle: Callable[[], None], watch: Watch | None = None) -> None:
        self.watch = watch
        self.tasks: dict[asyncio.Future[Any], Branch] = {}  # unfinished ones
        self.unblocked: set[asyncio.Future[Any] | None] = set()  # those that are not waiting for an action
        self.foreign = Foreign()
        self.helpers = Helpers()
        self.thread = threading.get_ident()
        self._on_idle: Callable[[], None] | None = on_idle
        self._loop = asyncio.get_running_loop()
        self._outside = contextvars.Context()
        self._scheduled = False
        self._busy = False

    def forget(self, task: asyncio.Future[Any]) -> None:
        del self.tasks[task]
        self.unblocked.discard(task)
        if isinstance(task, Helper) and task in self.helpers.unused and not (task.cancelled() or task._exception):
            del self.helpers.unused[task]

    def touch(self) -> None:
        if self._scheduled:
            self._busy = True
        else:
            self._scheduled = True
            self._loop.call_soon(self._check, context=self._outside)

    def post(self, callback: Callable[..., None], *args: Any) -> None:
        """Call a function of the engine on its event loop. Thread-safe."""
        self._loop.call_soon_threadsafe(callback, *args, context=contextvars.Context())

    def _check(self) -> None:
        self._scheduled = False
        if self._busy:
            self._busy = False
            self.touch()
        elif self._on_idle:
            self._on_idle()

    def close(self) -> None:
        self._on_idle = None
        self.helpers.close()


def _current_helpers() -> Helpers | None:
    activity, scope = current.get(), branch.get()
    return activity.helpers if activity and not (scope and scope.lost) else None


class Loop(asyncio.SelectorEventLoop):
    def __init__(self) -> None:
        super().__init__()
        self.set_default_executor(Threads())
        watch_coroutines(_current_helpers)

    async def shutdown_default_executor(self, *_: object, **__: object) -> None:
        """Threads has nothing to join, and asyncio's thread for this can crash an interpreter that is exiting."""

    def create_task(self, coro: Any, *, context: contextvars.Context | None = None, **options: Any) -> Any:
        activity = current.get() if context is None else context.get(current)
        if activity is None:
            return super().create_task(coro, context=context, **options)
        if context is None:
            context, own = contextvars.copy_context(), Branch(branch.get())
            context.run(branch.set, own)
        else:  # the caller's context may be shared, so it is left unchanged
            own = Branch(None)
        if current.get() is activity and self.get_task_factory() is None:
            task: asyncio.Task[Any] = Helper(coro, loop=self, context=context, **options)
        else:
            task = super().create_task(coro, context=context, **options)
        activity.tasks[task] = own
        activity.unblocked.add(task)
        if self_contained:
            note_creator(task, sys._getframe(1))
        task.add_done_callback(activity.forget, context=contextvars.Context())
        if isinstance(task, Helper):
            task.branch, task.helpers = own, activity.helpers
            activity.helpers.unused[task] = None
        return task

    def call_soon(self, callback: Any, *args: Any, context: contextvars.Context | None = None) -> asyncio.Handle:  # type: ignore[override]
        activity = current.get() if context is None else context.get(current)
        if activity is not None and activity.watch:
            callback, args = activity.watch.call, (callback, *args)
        handle = super().call_soon(callback, *args, context=context)
        if activity is not None:
            activity.touch()
        return handle

    def call_at(  # type: ignore[override]
        self, when: float, callback: Any, *args: Any, context: contextvars.Context | None = None
    ) -> asyncio.TimerHandle:
        activity = current.get() if context is None else context.get(current)
        if activity is None:
            return super().call_at(when, callback, *args, context=context)
        if context is None:
            context = contextvars.copy_context()

        def expire() -> None:
            activity.touch()
            callback(*args)

        return activity.foreign.add_timer(functools.partial(super().call_at, when, context=context), expire, context)

    def run_in_executor(self, executor: Any, func: Any, *args: Any) -> asyncio.Future[Any]:  # type: ignore[override]
        jobs = _lingering.threads.get()
        if executor is None or jobs is None:
            future = super().run_in_executor(executor, func, *args)
        else:
            _lingering.track(job := executor.submit(func, *args))
            future = asyncio.wrap_future(job, loop=self)
        if jobs is not None:
            future.add_done_callback(jobs.wait_ended)
        if activity := current.get():
            foreign = activity.foreign
            foreign.threads += 1

            def finished(_: object) -> None:
                foreign.threads -= 1

            future.add_done_callback(finished)
        return future

    async def _make_subprocess_transport(self, *args: Any, **options: Any) -> Any:
        transport = await super()._make_subprocess_transport(*args, **options)  # type: ignore[misc]
        _offloaded.track_process(transport)
        return transport

    # Transports and sock_*() register through these two, not through the public methods.

    def _add_reader(self, *args: Any, **options: Any) -> Any:
        return _watch(super()._add_reader(*args, **options))  # type: ignore[misc]

    def _add_writer(self, *args: Any, **options: Any) -> Any:
        return _watch(super()._add_writer(*args, **options))  # type: ignore[misc]


def _watch(handle: asyncio.Handle) -> asyncio.Handle:
    if activity := handle.get_context().get(current):
        activity.foreign.add_socket(handle)
    return handle


@functools.cache
def background() -> Loop:
    """Return the loop of the test runner. There is one, because async clients at module level stay bound to the first."""
    loop = Loop()
    threading.Thread(target=loop.run_forever, name="holdfast-testing", daemon=True).start()
    return loop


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
        finally:
            thread_ends.get([]).append(time.monotonic())

    # The base method, because the thread of a `def` task is not foreign work.
    loop: Any = asyncio.get_running_loop()
    result = await asyncio.BaseEventLoop.run_in_executor(loop, None, contextvars.copy_context().run, call)
    if not inspect.isawaitable(result):
        return result
    thread_ends.get([]).clear()
    return await _service_loop.on_service(lambda: result)
