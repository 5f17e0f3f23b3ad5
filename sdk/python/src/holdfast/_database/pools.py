"""Gives the worker's event loop its own copy of each asynchronous pool of SQLAlchemy.

A connection that two loops use can stay in a transaction, and then silently loses the commits of later requests.
"""

import functools
import sys
import weakref
from typing import Any

from .._run import _loop
from .._worker import _service_loop

_copies: weakref.WeakKeyDictionary[Any, weakref.WeakKeyDictionary[_loop.Loop, Any]] = weakref.WeakKeyDictionary()
_is_copy: weakref.WeakSet[Any] = weakref.WeakSet()


def for_this_loop(pool: Any) -> Any:
    loop = _service_loop.running()
    if not isinstance(loop, _loop.Loop) or pool in _is_copy:
        return pool
    copies = _copies.setdefault(pool, weakref.WeakKeyDictionary())
    if loop not in copies:
        copies[loop] = pool.recreate()
        _is_copy.add(copies[loop])
    return copies[loop]


def separate() -> None:
    """Apply for_this_loop() to the application's own sessions too, if it has imported SQLAlchemy."""
    if pool_class := getattr(sys.modules.get("sqlalchemy.pool"), "AsyncAdaptedQueuePool", None):
        _redirect(pool_class)


@functools.cache
def _redirect(pool_class: Any) -> None:
    connect, dispose = pool_class.connect, pool_class.dispose
    pool_class.connect = lambda pool: connect(for_this_loop(pool))
    pool_class.dispose = lambda pool: dispose(for_this_loop(pool))
