"""Handles process signals without passing the handlers on to forked children, which multiprocessing ends by SIGTERM."""

import asyncio
import contextlib
import os
import signal
import threading
from collections.abc import Callable, Iterable, Iterator
from typing import Any

_callbacks: dict[int, Callable[[], object]] = {}
_previous: dict[int, Any] = {}
_forking = threading.local()


def _handle(number: int, _frame: object) -> None:
    if callback := _callbacks.get(number):  # a handler of the application may chain to this one later
        callback()


def _restore() -> None:
    for number, handler in _previous.items():
        if signal.getsignal(number) is _handle:
            signal.signal(number, handler or signal.SIG_DFL)
    _previous.clear()
    _callbacks.clear()


def _block() -> None:
    """Python discards a signal that a new child receives before its fork hooks have run."""
    _forking.mask = signal.pthread_sigmask(signal.SIG_BLOCK, list(_previous))


def _unblock() -> None:
    signal.pthread_sigmask(signal.SIG_SETMASK, _forking.mask)


if hasattr(os, "fork"):
    os.register_at_fork(after_in_child=_restore)
    os.register_at_fork(before=_block, after_in_parent=_unblock, after_in_child=_unblock)


@contextlib.contextmanager
def handled(numbers: Iterable[int], callback: Callable[[], None]) -> Iterator[None]:
    """Call `callback` on the running loop after each of these signals. Does nothing outside the main thread."""
    with contextlib.ExitStack() as stack:
        if threading.current_thread() is threading.main_thread():
            loop = asyncio.get_running_loop()
            stack.callback(_restore)
            for number in numbers:
                _callbacks[number] = lambda: loop.call_soon_threadsafe(callback)
                _previous[number] = signal.signal(number, _handle)
        yield
