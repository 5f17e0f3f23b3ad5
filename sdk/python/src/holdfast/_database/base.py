"""What the adapters of the database libraries have in common."""

import re
from collections.abc import Callable
from contextlib import AbstractContextManager
from typing import Any, NamedTuple, Protocol

from ..errors import Fail, cause

Execute = Callable[[str, dict[str, Any]], Any]
"""Runs a statement with `%(name)s` parameters, and returns its first row or None."""
_ENDS_TRANSACTION = re.compile(r"\s*(COMMIT|END|ABORT|ROLLBACK(?!(\s+\w+)?\s+TO\b))\b", re.IGNORECASE)


class Transaction(NamedTuple):
    execute: Execute
    handle: Callable[[], AbstractContextManager[Any]]
    """Lends the transaction to the tool's function, in the library's own type."""


class Database(Protocol):
    vendor: str
    is_async: bool

    @property
    def creates_table(self) -> bool: ...

    def begin(self) -> AbstractContextManager[Transaction]:
        """Commits on exit, or rolls back after an exception."""


def library(value: object) -> str | None:
    """Return the library that an object belongs to, without importing any."""
    packages = (cls.__module__.partition(".")[0] for cls in type(value).__mro__)
    return next((name for name in packages if name in ("django", "sqlalchemy", "psycopg", "psycopg2")), None)


def on_cursor(connection: Any, sql: str, parameters: dict[str, Any]) -> Any:
    """An Execute for a DB-API connection."""
    with connection.cursor() as cursor:
        cursor.execute(sql, parameters or None)
        return next(iter(cursor.fetchall()), None) if cursor.description else None


def sqlstate(error: BaseException | None) -> str | None:
    for _ in range(5):  # Django and SQLAlchemy wrap the driver's exception
        if error is None:
            break
        if code := getattr(error, "sqlstate", None) or getattr(error, "pgcode", None):
            return str(code)
        error = cause(error)
    return None


def check_statement(sql: object) -> None:
    """Raise Fail for a statement that would separate a tool's writes from its result."""
    if isinstance(sql, str) and _ENDS_TRANSACTION.match(sql):
        raise Fail("a transactional tool cannot end its transaction; return, or raise Rejected", reason="invalid_use")
