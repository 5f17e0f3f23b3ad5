"""Transactions on a connection of Django."""

import contextlib
import functools
import re
from collections.abc import Callable, Iterator
from typing import Any

from django.apps import apps
from django.db import connections, transaction

from ..errors import Fail
from .base import Transaction, check_statement, on_cursor

_WRITES = re.compile(r"\s*(INSERT|UPDATE|DELETE|MERGE)\b", re.IGNORECASE)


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
        with contextlib.ExitStack() as stack:
            for connection in connections.all():
                stack.enter_context(connection.execute_wrapper(self._guard))
            yield connections[self._alias]

    def _guard(self, execute: Callable[..., Any], sql: str, params: Any, many: bool, context: dict[str, Any]) -> Any:
        if (alias := context["connection"].alias) == self._alias:
            check_statement(sql)
        elif isinstance(sql, str) and _WRITES.match(sql):
            detail = f'the transaction is on database "{self._alias}", so a write to "{alias}" needs its own tool'
            raise Fail(detail, reason="invalid_use")
        return execute(sql, params, many, context)
