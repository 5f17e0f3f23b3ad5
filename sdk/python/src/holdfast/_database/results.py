"""The table holdfast_tool_results, which has the outcome of each call of a transactional tool."""

import contextlib
import logging
import time
from collections.abc import Iterator
from typing import NamedTuple

from .._values import _json
from ..errors import Fail, NotSent, describe
from .base import Database, Execute, sqlstate

log = logging.getLogger("holdfast")
Reply = tuple[str, object]
_NO_COMMIT = "a transactional tool cannot commit"
_BATCH = 1000
_CLEAN_SECONDS = 60
_LOCK = """
    SELECT pg_try_advisory_xact_lock(hashtextextended('holdfast ' || CAST(%(key)s AS text), 0)),
           set_config('idle_in_transaction_session_timeout', %(idle)s, true),
           CASE current_setting('synchronous_commit') WHEN 'off' THEN set_config('synchronous_commit', 'on', true) END"""
# If the table exists, the role needs no CREATE privilege. Migration tools leave another schema alone.
# Even with IF NOT EXISTS, a second CREATE INDEX would wait for every tool that has begun meanwhile.
_CREATE = """DO $$ BEGIN
IF to_regclass('holdfast_tool_results') IS NOT NULL THEN RETURN; END IF;
BEGIN
    IF to_regclass('holdfast_sdk.holdfast_tool_results') IS NOT NULL THEN RETURN; END IF;
    PERFORM pg_advisory_xact_lock(hashtextextended('holdfast_tool_results', 0));
    IF to_regnamespace('holdfast_sdk') IS NULL THEN CREATE SCHEMA holdfast_sdk; END IF;
    CREATE TABLE holdfast_sdk.holdfast_tool_results (
        key text PRIMARY KEY, outcome text, result text, expires_at timestamptz NOT NULL);
    CREATE INDEX holdfast_tool_results_expires_at ON holdfast_sdk.holdfast_tool_results (expires_at);
EXCEPTION WHEN insufficient_privilege THEN
    CREATE TABLE holdfast_tool_results (
        key text PRIMARY KEY, outcome text, result text, expires_at timestamptz NOT NULL);
    CREATE INDEX holdfast_tool_results_expires_at ON holdfast_tool_results (expires_at);
END;
EXCEPTION WHEN duplicate_table OR duplicate_schema OR duplicate_object OR unique_violation THEN NULL; END $$"""
_LOCATE = """SELECT concat(json_build_object(
    'visible', (pg_identify_object(to_regclass('pg_class'), to_regclass('holdfast_tool_results'), 0)).identity,
    'own', CASE WHEN has_schema_privilege(to_regnamespace('holdfast_sdk'), 'USAGE')
                THEN to_regclass('holdfast_sdk.holdfast_tool_results') END IS NOT NULL,
    'read_only', current_setting('transaction_read_only') = 'on',
    'role', current_setting('role'))) AS found"""
# Every pool discards a connection that the server has ended, and a new one can reach the primary.
_DISCARD = "SELECT set_config('role', 'none', true) || pg_terminate_backend(pg_backend_pid())"
_OWN = "holdfast_sdk.holdfast_tool_results"
_SET_ROLE = "SELECT set_config('role', %(role)s, true)"


class Table(NamedTuple):
    """The table as a transaction found it, before the tool's function could change the search path or the role."""

    name: str
    role: str | None = None
    hides_own: bool = False


def _ended() -> Fail:
    return Fail("the function ended its own transaction; some of its writes may be committed", reason="invalid_use")


class Results:
    """Thread-safe."""

    def __init__(self, database: Database) -> None:
        if database.vendor not in ("postgresql", "sqlite"):
            raise ValueError(f"a transactional tool needs PostgreSQL or SQLite, not {database.vendor}")
        self.exists = False
        self._database, self._postgres = database, database.vendor == "postgresql"
        self._clean_at = 0.0

    def create(self) -> None:
        if self.exists or not self._database.creates_table:
            return
        with self._database.begin() as (execute, _):
            if self._postgres:
                self.locate(execute)
                execute(_CREATE, {})
            else:
                columns = "key text PRIMARY KEY, outcome text, result text, expires_at timestamptz NOT NULL"
                execute(f"CREATE TABLE IF NOT EXISTS holdfast_tool_results ({columns})", {})
                index = "holdfast_tool_results_expires_at ON holdfast_tool_results (expires_at)"
                execute(f"CREATE INDEX IF NOT EXISTS {index}", {})
        self.exists = True

    def locate(self, execute: Execute) -> Table:
        """A table on the search path comes first, because workers of 0.4.0 use that one."""
        if not self._postgres:
            return Table("holdfast_tool_results")
        found = _json.parse(execute(_LOCATE, {})[0])
        if found["read_only"]:
            with contextlib.suppress(Exception):
                execute(_DISCARD, {})
            raise NotSent("the database server is read-only; the connection was discarded")
        name = found["visible"] or _OWN
        return Table(name, found["role"], found["own"] and name != _OWN)

    def insertion(self, table: Table, keep_ms: int) -> str:
        keep = f"'{keep_ms // 1000:d} seconds'"
        expires = f"now() + interval {keep}" if self._postgres else f"datetime('now', {keep})"
        insert = f"INSERT INTO {table.name} (key, expires_at) VALUES (%(key)s, {expires})"
        return f"{insert} ON CONFLICT (key) DO NOTHING RETURNING 1"

    def claim(self, execute: Execute, table: Table, key: str, keep_ms: int, idle_ms: int) -> Reply | None:
        """Return the stored reply, or reserve the key until the transaction ends. Raises NotSent if it is reserved.

        The server ends a transaction that is idle for `idle_ms`, so a host that has vanished does not keep the key.
        """
        if self._postgres and not execute(_LOCK, {"key": key, "idle": str(idle_ms)})[0]:
            raise NotSent("another attempt of this call is still in its transaction")
        if table.hides_own:
            copy = f"INSERT INTO {table.name} (key, outcome, result, expires_at) SELECT * FROM {_OWN}"
            execute(f"{copy} WHERE key = %(key)s ON CONFLICT DO NOTHING", {"key": key})
        if execute(self.insertion(table, keep_ms), {"key": key}):
            return None
        outcome, result = execute(f"SELECT outcome, result FROM {table.name} WHERE key = %(key)s", {"key": key})
        if outcome is None:
            return "rejected_again", describe(_ended())
        return "succeeded" if outcome == "succeeded" else "rejected_again", _json.parse(result)

    @contextlib.contextmanager
    def refusing_commit(self, execute: Execute) -> Iterator[None]:
        """Make any COMMIT fail, however it is sent: PostgreSQL evaluates a held cursor then, and this one raises."""
        if not self._postgres:
            yield
            return
        execute(f"DECLARE holdfast_guard CURSOR WITH HOLD FOR SELECT current_setting('{_NO_COMMIT}')", {})
        try:
            yield
        except Exception as error:
            if sqlstate(error) == "42704" and _NO_COMMIT in str(error):
                raise Fail(f"{_NO_COMMIT}; return instead", reason="invalid_use") from None
            raise
        try:
            execute("CLOSE holdfast_guard", {})
        except Exception as error:
            if sqlstate(error) == "34000":
                raise _ended() from None
            raise

    def store(self, execute: Execute, table: Table, key: str, outcome: str, result: str) -> None:
        role = table.role and execute("SELECT current_setting('role')", {})[0]
        if role != table.role:
            execute(_SET_ROLE, {"role": table.role})
        update = f"UPDATE {table.name} SET outcome = %(outcome)s, result = %(result)s"
        values = {"key": key, "outcome": outcome, "result": result}
        if not execute(f"{update} WHERE key = %(key)s AND outcome IS NULL RETURNING 1", values):
            raise _ended()
        if role != table.role:  # for deferred triggers
            execute(_SET_ROLE, {"role": role})

    def clean(self) -> None:
        """Delete a batch of expired rows, if that is due. Never raises."""
        if time.monotonic() < self._clean_at:
            return
        self._clean_at = time.monotonic() + _CLEAN_SECONDS
        try:
            with self._database.begin() as (execute, _):
                name = self.locate(execute).name
                expired = f"SELECT key FROM {name} WHERE expires_at < CURRENT_TIMESTAMP LIMIT {_BATCH}"
                delete = f"DELETE FROM {name} WHERE key IN ({expired}{' FOR UPDATE SKIP LOCKED' * self._postgres})"
                if self._postgres:
                    count = execute(f"WITH gone AS ({delete} RETURNING 1) SELECT count(*) FROM gone", {})[0]
                else:
                    execute(delete, {})
                    count = execute("SELECT changes()", {})[0]
            if count == _BATCH:
                self._clean_at = 0
        except Exception:
            log.warning("cannot delete the expired rows of holdfast_tool_results", exc_info=True)
