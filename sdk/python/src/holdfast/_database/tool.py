"""One attempt of a transactional tool (sdk/worker-protocol.md, "Transactional tools")."""

import inspect
import logging
import time
from collections.abc import Callable
from typing import Any

from .. import errors
from .._run._actions import NO_LIMIT, is_reported
from .._values import _json
from .._values._values import Object, dumps, plain_reply
from .._worker import _sentry
from .base import Database, Execute, library, sqlstate
from .results import Reply, Results, Table
lazy from ..app import Tool

log = logging.getLogger("holdfast")
_MARGIN_MS = 86_400_000  # a row outlives the time in which the ledger resends its key
_MAX_DELAY_MS = 3_600_000  # less than the margin, so that a frozen process cannot outlive the row
_MIN_IDLE_MS = 60_000
_RESPONSE_BYTES = _json.MAX_PAYLOAD_BYTES  # the default of max_response_bytes
_CONFLICTS = ("40001", "40P01")  # serialization failure and deadlock


def _adapt(source: object) -> Database:
    if library(source) == "django":
        from .django import DjangoDatabase

        return DjangoDatabase(source)
    if library(source) == "sqlalchemy":
        from .sqlalchemy import AlchemyDatabase

        return AlchemyDatabase(source)
    raise TypeError(
        "transactional_tool() takes django.db.connection, or an engine or sessionmaker of SQLAlchemy, "
        f"not {type(source).__name__}"
    )


class Transactions:
    """What the attempts of one tool share."""

    def __init__(self, source: object, max_attempts: int | None) -> None:
        if max_attempts is not None and (type(max_attempts) is not int or not 1 <= max_attempts <= 1000):
            raise ValueError(f"max_attempts must be an integer from 1 to 1000, not {max_attempts!r}")
        self.database = _adapt(source)
        self.results = Results(self.database)
        self.max_attempts = max_attempts


class Attempt:
    """`reply` is what the database proves. Middleware sees the function's result or exception, but cannot change it."""

    def __init__(self, tool: Tool[..., Any], shared: Transactions, call: Object) -> None:
        self.reply: Reply = "unknown", {"detail": "the transaction has not ended"}
        self._tool, self._shared, self._call = tool, shared, call
        self._max_attempts: int = shared.max_attempts or call.get("max_attempts", NO_LIMIT)
        self._max_bytes = call.get("max_response_bytes") or tool.options.get("max_response_bytes", _RESPONSE_BYTES)

    def start(self, function: Callable[[Any], Any]) -> Any:
        """Run `function(transaction)`. With an asynchronous database, return a coroutine that does."""
        if not self._shared.database.is_async:
            return self._run(function)
        from sqlalchemy.util import await_only, greenlet_spawn

        return greenlet_spawn(self._run, lambda session: await_only(function(session)))

    def _run(self, function: Callable[[Any], Any]) -> Any:
        results, entered = self._shared.results, False
        try:
            results.create()
            with self._shared.database.begin() as (execute, handle):
                table = results.locate(execute)
                if (reply := self._claim(execute, table)) is None:
                    entered = True
                    with results.refusing_commit(execute), handle() as transaction:
                        value = function(transaction)
                        reply = "succeeded", self._encode(value)
                    results.store(execute, table, self._call["key"], "succeeded", dumps(reply[1]))
        except (Exception, SystemExit) as error:
            results.exists &= entered
            self.reply = self._resolve(error) if entered else _not_sent(error)
            self._report(error)
            if self.reply[0] != "succeeded":
                raise
            return self.reply[1]
        self.reply = reply
        results.clean()
        if reply[0] != "succeeded":
            raise errors.Rejected("an earlier attempt was rejected", replayed=True)
        return value if entered else reply[1]

    def _claim(self, execute: Execute, table: Table) -> Reply | None:
        call, options = self._call, self._tool.options
        keep_ms = max(call.get("retention_ms", 0), options["retention_ms"]) + _MARGIN_MS
        idle_ms = max(options.get("timeout_ms", 0), _MIN_IDLE_MS)
        stored = self._shared.results.claim(execute, table, call["key"], keep_ms, idle_ms)
        if stored is None and time.time() * 1000 > call["start_before_ms"] + _MAX_DELAY_MS:
            raise errors.NotSent("the call reached the database long after its deadline")
        return stored

    def _encode(self, value: object) -> Any:
        tool, what = self._tool, f"the result of {self._tool.name}"
        if inspect.isawaitable(value):
            raise errors.Fail(f"{what} is awaitable, so its work would miss the transaction", reason="invalid_use")
        try:
            result = plain_reply(what, value, tool.function, preserve=tool.hooks.preserve_types, salvage=False)
            if _json.size(dumps(result)) > self._max_bytes:
                raise ValueError(f"it exceeds max_response_bytes ({self._max_bytes})")
        except ValueError as error:
            raise errors.Fail(f"{what} cannot be stored: {error}", reason="invalid_result") from None
        return result

    def _is_final(self, error: BaseException) -> bool:
        if isinstance(error, errors.Rejected | errors.Fail):
            return True
        transient = isinstance(error, errors.NotSent) or sqlstate(error) in _CONFLICTS
        return not transient and self._call["attempt"] >= self._max_attempts

    def _resolve(self, error: BaseException) -> Reply:
        """A commit that raised may have happened. A stored failure keeps every other attempt from applying the call."""
        key = self._call["key"]
        try:
            with self._shared.database.begin() as (execute, _):
                table = self._shared.results.locate(execute)
                if stored := self._claim(execute, table):
                    return stored
                if not self._is_final(error):
                    execute(f"DELETE FROM {table.name} WHERE key = %(key)s", {"key": key})
                    return _not_sent(error)
                failure = errors.describe(error)
                if _json.size(dumps(failure)) > self._max_bytes:
                    failure = {"reason": failure["reason"], "detail": failure["detail"][: self._max_bytes // 10]}
                self._shared.results.store(execute, table, key, "rejected", dumps(failure))
                return "rejected_again", failure
        except Exception as second:
            return "unknown", {"detail": errors.describe(second)["detail"]}

    def _report(self, error: BaseException) -> None:
        if isinstance(error, errors.Rejected | errors.NotSent):
            return
        name, verb = self._tool.name, self.reply[0]
        fate = {"succeeded": "is committed", "rejected_again": "has failed"}.get(verb, "will be sent again")
        log.warning("tool %s raised an exception; %s %s", name, self._call["operation_id"], fate, exc_info=error)
        endless = self._max_attempts == NO_LIMIT and is_reported(self._call["attempt"], NO_LIMIT)
        if verb in ("succeeded", "rejected_again") or endless:
            _sentry.report(error, self._call, tool=name)


def _not_sent(error: BaseException) -> Reply:
    delay_ms = error.retry_after_ms if isinstance(error, errors.NotSent) else 0
    return "not_sent", {"detail": errors.describe(error)["detail"], "retry_after_ms": delay_ms}
