"""Submits a task in the application's own transaction."""

import contextlib
import functools
import inspect
import re
import sys
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass
from datetime import datetime
from typing import Any, TypedDict, Unpack

from .._client._ids import new_id
from .._run import _loop
from .._values._values import Object, dumps, epoch_ms, plain_input
from ..app import Task
from ..errors import Fail, HoldfastError
from .base import library, on_cursor, sqlstate

_TYPES = (
    dict.fromkeys(("handler", "task_id", "tenant_id", "concurrency_key", "traceparent"), "text")
    | dict.fromkeys(("priority", "max_attempts", "concurrency_limit"), "integer")
    | dict.fromkeys(("not_before", "deadline"), "timestamptz")
    | dict.fromkeys(("input", "labels"), "jsonb")
)
_ELSEWHERE = (
    "holdfast is not installed in this database; enqueue() needs your tables and holdfast's schema in one "
    "PostgreSQL database. Otherwise use Client.submit()"
)
_PROBLEMS = {
    "3F000": _ELSEWHERE,
    "42883": _ELSEWHERE,
    "42501": "this database role may not enqueue tasks; run GRANT holdfast_submitter TO the role",
}
recorders: list[Callable[[Object], tuple[str, Object] | None]] = []
"""The last one takes the tasks of a test. It sets "run_id", and may return a statement to execute instead."""


class EnqueueOptions(TypedDict, total=False):
    task_id: str
    """If the task already has a run, no other is created. Default: random."""
    tenant_id: str
    priority: int
    max_attempts: int
    not_before: datetime
    deadline: datetime
    concurrency_key: str
    concurrency_limit: int
    labels: dict[str, str]
    traceparent: str
    schema: str
    """The schema of holdfast's functions. Default: holdfast_v1."""
    preserve_types: bool
    """As for a Client."""


@dataclass(frozen=True)
class Enqueued:
    """A task that exists once the transaction commits. Client.task(task_id) then gives its result."""

    task_id: str
    run_id: str


def _text(name: str, value: Any) -> str:
    if _TYPES[name] == "timestamptz":
        epoch_ms(value)  # raises without a time zone
    return dumps(value) if _TYPES[name] == "jsonb" else str(value)


def _statement(task: Task[Any, Any] | str, input: object, options: Mapping[str, Any]) -> tuple[str, Object]:
    if unknown := options.keys() - EnqueueOptions.__annotations__.keys():
        raise TypeError(f"enqueue() has no option {min(unknown)}")
    if not isinstance(task, Task | str):
        raise TypeError("enqueue() takes a function decorated with @app.task, or the name of a handler")
    given = {name: value for name, value in options.items() if value is not None}
    if _loop.current.get() is not None and "task_id" not in given:
        detail = "enqueue() in a task function would repeat on replay; use ctx.spawn(), or give it a fixed task_id"
        raise Fail(detail, reason="invalid_use")
    schema = given.pop("schema", "holdfast_v1")
    if not re.fullmatch(r"[a-z_][a-z0-9_]{0,62}", schema):
        raise ValueError(f"schema {schema!r} must be a lower-case SQL identifier")
    given.setdefault("task_id", new_id())
    preserve = given.pop("preserve_types", None)
    given |= {"handler": task if isinstance(task, str) else task.name, "input": plain_input(task, input, preserve)}
    # Every parameter is text, because the drivers convert other types in different ways.
    arguments = ", ".join(f"{name} => CAST(CAST(%({name})s AS text) AS {_TYPES[name]})" for name in given)
    return f'SELECT "{schema}".enqueue({arguments}) AS id', {name: _text(name, value) for name, value in given.items()}


@contextlib.contextmanager
def _explained() -> Iterator[None]:
    try:
        yield
    except Exception as error:
        if problem := _PROBLEMS.get(sqlstate(error) or ""):
            raise HoldfastError(problem) from error
        raise


def _enqueued(values: Object, row: Any) -> Enqueued:
    return Enqueued(values["task_id"], str(row["id"] if isinstance(row, Mapping) else row[0]))


def _in_django_test() -> bool:
    return hasattr(getattr(sys.modules.get("django.test.utils"), "_TestState", None), "saved_data")


def enqueue[In](
    connection: Any, task: Task[In, Any] | str, input: In | None = None, **options: Unpack[EnqueueOptions]
) -> Enqueued:
    """Submit a task in the connection's transaction, so that it exists only if that commits. Never commits.

    `connection` is a connection of Django or psycopg, or a Session or Connection of SQLAlchemy, to the database that
    holdfast is installed in. Raises ValueError for an input that cannot be stored, HoldfastError if holdfast or the
    privilege is missing, and the library's own error if the database refuses an option or does not know the handler.
    """
    kind = library(connection)
    if kind is None or not hasattr(connection, "commit"):
        raise TypeError(f"enqueue() takes the connection or session of a transaction, not {type(connection).__name__}")
    if inspect.iscoroutinefunction(connection.commit):
        raise TypeError("this connection is asynchronous; use `await holdfast.enqueue_async(...)`")
    sql, values = _statement(task, input, options)
    execute, vendor = functools.partial(on_cursor, connection), getattr(connection, "vendor", "postgresql")
    if kind == "sqlalchemy":
        from . import sqlalchemy

        execute = functools.partial(sqlalchemy.execute, connection)
        vendor = (connection if hasattr(connection, "dialect") else connection.get_bind()).dialect.name
    if recorders:
        if statement := recorders[-1](values):
            execute(*statement)
        return _enqueued(values, [values["run_id"]])
    if kind == "django" and _in_django_test():
        from ..django.testing import _record

        return _enqueued(values, [_record(connection.alias, values)])
    if vendor != "postgresql":
        raise HoldfastError(_ELSEWHERE)
    with _explained():
        return _enqueued(values, execute(sql, values))


async def enqueue_async[In](
    connection: Any, task: Task[In, Any] | str, input: In | None = None, **options: Unpack[EnqueueOptions]
) -> Enqueued:
    """Like enqueue(), for an AsyncSession or AsyncConnection of SQLAlchemy, or an AsyncConnection of psycopg."""
    if hasattr(connection, "run_sync"):
        enqueued: Enqueued = await connection.run_sync(enqueue, task, input, **options)
        return enqueued
    if library(connection) != "psycopg" or not inspect.iscoroutinefunction(getattr(connection, "commit", None)):
        raise TypeError(f"enqueue_async() takes an asynchronous connection or session, not {type(connection).__name__}")
    sql, values = _statement(task, input, options)
    if recorders:
        if statement := recorders[-1](values):
            await connection.execute(*statement)
        return _enqueued(values, [values["run_id"]])
    with _explained():
        return _enqueued(values, await (await connection.execute(sql, values)).fetchone())
