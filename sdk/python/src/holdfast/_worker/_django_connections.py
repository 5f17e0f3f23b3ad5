"""Manages Django's connections, which belong to threads. Does nothing unless the application has loaded Django."""

import contextlib
import contextvars
import functools
import logging
import sys
import threading
from collections.abc import Iterator
from typing import Any, NamedTuple

from ._slots import Slots

log = logging.getLogger("holdfast")
_MANY_THREADS = 50


class _Test(NamedTuple):
    depths: dict[Any, int]
    """The connections that are in the test's transaction, and how many atomic blocks each had open."""
    slots: Slots


_test: contextvars.ContextVar[_Test | None] = contextvars.ContextVar("holdfast_django_test", default=None)
default_slots: Slots | None = None
"""Set if holdfast.django is in INSTALLED_APPS."""


def _handler() -> Any:
    settings = getattr(sys.modules.get("django.conf"), "settings", None)
    if settings is None or not settings.configured:  # until then, even bool(settings) raises
        return None
    return getattr(sys.modules.get("django.db"), "connections", None)


def _connections() -> list[Any]:
    handler = _handler()
    return [handler[alias] for alias in handler if hasattr(handler._connections, alias)] if handler else []


def slots(own: Slots | None) -> Slots | None:
    """Return the limit that applies. Functions that share a test's connection take turns."""
    limit = test.slots if (test := _test.get()) else own or default_slots
    if limit is None and _handler() and threading.active_count() > _MANY_THREADS:
        _warn_unlimited()
    return limit


@functools.cache
def _warn_unlimited() -> None:
    log.warning(
        'more than %d threads may each open a Django connection; add "holdfast.django" to INSTALLED_APPS, '
        "or set App(max_threads=...)",
        _MANY_THREADS,
    )


def in_transaction() -> bool:
    """Return whether the calling function has opened an atomic block."""
    depths = test.depths if (test := _test.get()) else {}
    return any(len(connection.atomic_blocks) > depths.get(connection, 0) for connection in _connections())


def close(*, only_broken: bool = False) -> None:
    """Close the calling thread's connections, or return them to Django's pool."""
    for connection in _connections():
        if connection.connection is None or connection.allow_thread_sharing:
            continue
        try:
            if not only_broken or (connection.errors_occurred and not connection.is_usable()):
                connection.close()
        except Exception:
            log.warning("cannot close the database connection %s", connection.alias, exc_info=True)


def _on_orm_thread(function: Any, *args: Any, **kwargs: Any) -> None:
    """Django's asynchronous queries all run on one thread of asgiref."""
    with contextlib.suppress(RuntimeError):  # the interpreter is exiting
        sys.modules["asgiref.sync"].SyncToAsync.single_thread_executor.submit(function, *args, **kwargs)


def after_coroutine() -> None:
    if _handler() and "asgiref.sync" in sys.modules:
        _on_orm_thread(close, only_broken=True)


def _borrow(test: _Test) -> None:
    for connection in test.depths:
        connection.inc_thread_sharing()
        _handler()[connection.alias] = connection


def _give_back(test: _Test) -> None:
    for connection in test.depths:
        del _handler()[connection.alias]
        connection.dec_thread_sharing()


def for_job() -> contextlib.AbstractContextManager[None]:
    """Call it where a job is submitted, and enter the result on the job's thread."""
    return _job(_test.get()) if "django.db" in sys.modules else contextlib.nullcontext()


@contextlib.contextmanager
def _job(test: _Test | None) -> Iterator[None]:
    if test:
        _borrow(test)
    try:
        yield
    finally:
        if test:
            _give_back(test)
        close()


@contextlib.contextmanager
def sharing_test_transaction() -> Iterator[None]:
    """Let the functions that the test runner executes use the caller's open transactions."""
    depths = {it: len(getattr(it, "atomic_blocks", ())) for it in _connections() if it.in_atomic_block}
    if not depths:
        yield
        return
    test = _Test(depths, Slots(1))
    token = _test.set(test)
    _on_orm_thread(close)
    _on_orm_thread(_borrow, test)
    try:
        yield
    finally:
        _test.reset(token)
        _on_orm_thread(_give_back, test)
