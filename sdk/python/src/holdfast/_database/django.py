"""Transactions on a connection of Django."""

import contextlib
import functools
from collections.abc import Callable, Iterator
from typing import Any

from django.apps import apps
from django.db import connections, transaction
from django.db.backends.signals import connection_created

from ..errors import Fail
from . import confinement
from .base import Transaction, check_statement, on_cursor


def _guard(execute: Callable[..., Any], sql: str, params: Any, many: bool, context: dict[str, Any]) -> Any:
    if state := confinement.current():
        connection = context["connection"]
        confinement.check(connection, connection.alias, sql)
        if connection is state.connection:
            check_statement(sql)
    return execute(sql, params, many, context)


def _watch(connection: Any, **_: object) -> None:
    if _guard not in connection.execute_wrappers:
        connection.execute_wrappers.insert(0, _guard)  # execute_wrapper() removes the last one


connection_created.connect(_watch)


class DjangoDatabase:
    is_async = False

    def __init__(self, connection: Any) -> None:
        self.vendor: str = connection.vendor
        self._alias: str = connection.alias

    @property
    def creates_table(self) -> bool:
        return not apps.is_installed("holdfast.django")  # which has a migration

    @contextlib.contextmanager
    def begin(self) -> Iterator[Transaction]:
        connection = connections[self._alias]
        if not connection.settings_dict["AUTOCOMMIT"]:  # atomic() would not commit
            raise ValueError(f'a transactional tool needs AUTOCOMMIT in DATABASES["{self._alias}"]')
        # Only a test's transaction may enclose this one. Any other could roll back after success has been reported.
        with transaction.atomic(self._alias, durable=True):
            yield Transaction(functools.partial(on_cursor, connection), self._handle)

    @contextlib.contextmanager
    def _handle(self) -> Iterator[Any]:
        for connection in connections.all():
            _watch(connection)
        connection = connections[self._alias]
        earlier = len(connection.run_on_commit)  # those of a test's transaction
        with confinement.confined(connection, self._alias):
            yield connection
        for _, callback, *_ in connection.run_on_commit[earlier:]:
            name = getattr(getattr(callback, "func", callback), "__qualname__", type(callback).__name__)
            raise Fail(
                f"a transactional tool cannot use on_commit({name}), because a crash after the commit would lose it; "
                "call enqueue() directly, or do that work in the task's next step",
                reason="invalid_use",
            )
