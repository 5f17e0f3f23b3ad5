"""Keeps the function of a transactional tool from writing through a second connection."""

import contextlib
import contextvars
import re
from collections.abc import Iterator
from dataclasses import dataclass
from typing import NoReturn

from ..errors import Fail

_QUOTED = re.compile(r"--[^\n]*|/\*.*?\*/|'[^']*'|\"[^\"]*\"", re.DOTALL)
_WRITES = re.compile(r"(^|[;()])\s*(INSERT|UPDATE|DELETE|MERGE|TRUNCATE)\s", re.IGNORECASE)


@dataclass
class Confinement:
    connection: object
    source: object
    """The pool or alias that the connection came from."""
    over: bool = False
    failure: Fail | None = None

    def refuse(self, what: str = "use a second connection") -> NoReturn:
        detail = f"a transactional tool cannot {what}, because each attempt would repeat those writes"
        self.failure = Fail(f"{detail}; use the transaction that it receives, or another tool", reason="invalid_use")
        raise self.failure


_current: contextvars.ContextVar[Confinement | None] = contextvars.ContextVar("holdfast_transaction", default=None)


def current() -> Confinement | None:
    found = _current.get()
    return None if found is None or found.over else found


@contextlib.contextmanager
def confined(connection: object, source: object) -> Iterator[None]:
    token = _current.set(state := Confinement(connection, source))
    try:
        yield
    finally:
        state.over = True
        _current.reset(token)
    if state.failure:  # the function caught it, and so has left out a write
        raise state.failure


def check(connection: object, source: object, sql: object) -> None:
    """Raise Fail for a statement that a running tool may not send. It may read other databases."""
    if (state := current()) is None or connection is state.connection:
        return
    if source == state.source:
        state.refuse()
    if isinstance(sql, str) and _WRITES.search(_QUOTED.sub(" ", sql)):
        state.refuse("write through another engine or database alias")
