"""Tracks the asyncio tasks and coroutines that a task function creates, until it uses them."""

import asyncio
import functools
import gc
import inspect
import threading
import warnings
from collections.abc import Callable, Collection, Generator, Iterable
from types import CodeType, FrameType
from typing import Any, override

lazy from ._loop import Branch

_collector = threading.local()


class Helpers:
    """Those of one run."""

    def __init__(self) -> None:
        self.unused: dict[Helper, None] = {}  # unfinished or failed tasks, oldest first
        self.dropped: CodeType | None = None  # of the first coroutine that was discarded before it had started
        self._spared: list[object] = []

    def spare(self, frame: FrameType) -> None:
        """Keep the coroutines that a cancelled frame has yet to await, so that they do not count as dropped."""
        for value in frame.f_locals.values():
            items = value.values() if type(value) is dict else value if type(value) in (list, tuple) else (value,)
            self._spared += filter(_is_unstarted, items)

    def close(self) -> None:
        self.unused.clear()
        self._spared.clear()


def _is_unstarted(value: object) -> bool:
    return inspect.iscoroutine(value) and inspect.getcoroutinestate(value) == inspect.CORO_CREATED


class Helper(asyncio.Task[Any]):
    """A task that notes its first use. asyncio's combinators use a task through add_done_callback()."""

    branch: Branch
    helpers: Helpers | None = None
    is_durable = False  # it has used the run's context

    def _use(self) -> None:
        if self.helpers:
            self.helpers.unused.pop(self, None)

    def arguments(self) -> Iterable[object]:
        frame = getattr(self.get_coro(), "cr_frame", None)
        return frame.f_locals.values() if frame else ()

    def failure(self) -> BaseException | None:
        """Like exception(), but it is no use of the task."""
        return None if self.cancelled() else super().exception()

    @override
    def __await__(self) -> Generator[Any, None, Any]:
        self._use()
        return super().__await__()

    @override
    def add_done_callback(self, fn: Callable[[Any], object], /, **options: Any) -> None:
        if not isinstance(getattr(fn, "__self__", None), Collection):  # `tasks.discard` ignores the outcome
            self._use()
        super().add_done_callback(fn, **options)

    @override
    def cancel(self, msg: Any = None) -> bool:
        self._use()
        if self.helpers and inspect.iscoroutine(coroutine := self.get_coro()) and coroutine.cr_frame:
            self.helpers.spare(coroutine.cr_frame)
        return super().cancel(msg)

    @override
    def result(self) -> Any:
        self._use()
        return super().result()

    @override
    def exception(self) -> BaseException | None:
        self._use()
        return super().exception()


@functools.cache
def watch_coroutines(current: Callable[[], Helpers | None]) -> None:
    """CPython reports a discarded coroutine to this function of `warnings`, whatever the filters are."""
    warn = vars(warnings)["_warn_unawaited_coroutine"]

    def note(coroutine: Any) -> None:
        # The garbage collector interrupts any code, so what it finds may belong to another run.
        if not getattr(_collector, "active", False) and (helpers := current()):
            helpers.dropped = helpers.dropped or coroutine.cr_code
        if coroutine.cr_origin:
            warn(coroutine)
        else:  # `warn` would name this line instead of the application's
            text = f"coroutine '{coroutine.__qualname__}' was never awaited"
            warnings.warn(text, RuntimeWarning, stacklevel=2, source=coroutine)

    vars(warnings)["_warn_unawaited_coroutine"] = note
    gc.callbacks.append(lambda phase, _: setattr(_collector, "active", phase == "start"))
