"""Transactions on an engine of SQLAlchemy. An asynchronous one is driven through SQLAlchemy's greenlet bridge."""

import contextlib
import functools
import re
from collections.abc import Iterator
from typing import Any

from sqlalchemy import Connection, Engine, QueuePool, event, text
from sqlalchemy.orm import Session, sessionmaker

from ..errors import Fail
from . import confinement, pools
from .base import Transaction, check_statement


def execute(target: Any, sql: str, parameters: dict[str, Any]) -> Any:
    """An Execute for a session or connection."""
    result = target.execute(text(re.sub(r"%\((\w+)\)s", r":\1", sql)), parameters)
    return next(iter(result.all()), None) if result.returns_rows else None


@event.listens_for(Engine, "before_cursor_execute")
def _guard(connection: Connection, _cursor: object, sql: str, *_: object) -> None:
    confinement.check(connection, connection.engine.pool, sql)


def _refuse_after_commit(session: Session) -> None:
    """The session commits only a savepoint, so its listeners would run too early, and again in every attempt."""
    session.flush()  # a mapper event may add a listener
    if session.dispatch.after_commit and (state := confinement.current()):
        names = ", ".join(getattr(it, "__qualname__", type(it).__name__) for it in session.dispatch.after_commit)
        state.failure = Fail(
            f"the session of a transactional tool cannot have an after_commit listener ({names}), because it would not "
            "run exactly once; call enqueue() directly, and give the tool a sessionmaker without that listener",
            reason="invalid_use",
        )
        raise state.failure


class AlchemyDatabase:
    creates_table = True

    def __init__(self, source: Any) -> None:
        self._factory = source if hasattr(source, "kw") else None
        self._bind: Any = source.kw.get("bind") if self._factory else source
        self._engine = getattr(self._bind, "sync_engine", self._bind)
        if not isinstance(self._engine, Engine) or hasattr(self._bind, "commit"):
            raise TypeError("transactional_tool() takes an engine, or a sessionmaker that is bound to one")
        if self._factory and source.kw.get("binds"):
            raise ValueError("a transactional tool has one transaction, so its sessionmaker cannot have `binds`")
        self.is_async = self._engine is not self._bind
        self.vendor: str = self._engine.dialect.name
        event.listen(self._engine, "checkout", self._guard_pool)

    def _guard_pool(self, *_: object) -> None:
        """The statements of raw_connection() cause no event."""
        if (state := confinement.current()) and state.source is self._engine.pool:
            state.refuse()

    def _connect(self) -> Connection:
        shared = self._engine.pool
        if not (self.is_async and isinstance(shared, QueuePool)):
            return Connection(self._engine)
        return Connection(self._engine, pools.for_this_loop(shared).connect())

    @contextlib.contextmanager
    def begin(self) -> Iterator[Transaction]:
        with self._connect() as connection:
            driver = connection.connection.dbapi_connection
            if self.vendor == "sqlite":
                connection.execution_options(isolation_level="SERIALIZABLE")
            elif getattr(driver, "autocommit", False):
                connection.execution_options(isolation_level="READ COMMITTED")
            with connection.begin():
                yield Transaction(functools.partial(execute, connection), functools.partial(self._session, connection))

    @contextlib.contextmanager
    def _session(self, connection: Connection) -> Iterator[Any]:
        """The session's commit() and rollback() act on a savepoint, so existing code may call them."""
        if self.is_async:
            from sqlalchemy.ext.asyncio import AsyncConnection, async_sessionmaker

            bind = AsyncConnection(self._bind, connection)
            given: Any = (self._factory or async_sessionmaker())(bind=bind, join_transaction_mode="create_savepoint")
            session = given.sync_session
        else:
            factory = self._factory or sessionmaker()
            given = session = factory(bind=connection, join_transaction_mode="create_savepoint")
        # A subclass, such as that of Flask-SQLAlchemy, may choose an engine by itself.
        session.get_bind = lambda *_, **__: connection

        def refuse_commit(_: object) -> None:
            connection.invalidate()  # SQLAlchemy would take the open transaction for ended
            check_statement("COMMIT")

        event.listen(session, "before_commit", _refuse_after_commit)
        event.listen(connection, "commit", refuse_commit)
        event.listen(connection, "before_cursor_execute", lambda *args: check_statement(args[2]))
        try:
            with confinement.confined(connection, self._engine.pool):
                yield given
                session.commit()
        finally:
            with contextlib.suppress(Exception):  # it must not hide the function's exception
                session.close()
        event.remove(connection, "commit", refuse_commit)
