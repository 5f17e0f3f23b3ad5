"""Fills a database with ended runs by copying the rows of real ones. Tables and columns are read from the catalog."""

from concurrent.futures import ThreadPoolExecutor
from typing import Any

import psycopg
from psycopg import sql

TABLES = """
    SELECT c.relname, json_object_agg(a.attname, a.atttypid::regtype::text)
    FROM pg_class c JOIN pg_attribute a ON a.attrelid = c.oid
    WHERE c.relnamespace = 'holdfast'::regnamespace AND c.relkind = 'r' AND c.relname <> 'outbox_events'
      AND a.attnum > 0 AND NOT a.attisdropped AND a.attidentity = '' AND a.attgenerated = ''
    GROUP BY c.oid HAVING bool_or(a.attname IN ('run_id', 'task_id')) ORDER BY pg_total_relation_size(c.oid) DESC"""


def copied(column: str, kind: str) -> sql.Composable:
    """The column's value in a copy. Each copy is older by 65.536 s, the unit of the first 32 bits of a UUIDv7."""
    template = "{0}"
    if kind == "uuid" and column.endswith("run_id"):
        template = (
            "(lpad(to_hex(('x' || left({0}::text, 8))::bit(32)::bigint - copy), 8, '0') || substr({0}::text, 9))::uuid"
        )
    elif kind == "timestamp with time zone":
        template = "{0} - copy * interval '65.536 s'"
    elif column in ("task_id", "request_key"):
        template = "copy || '-' || {0}"
    return sql.SQL(template).format(sql.Identifier(column))


def copy_table(dsn: str, table: str, columns: dict[str, str], copies: int) -> None:
    name = sql.Identifier("holdfast", table)
    # OFFSET 0 keeps the copies in the outer loop, so that rows are stored in order of age.
    insert = sql.SQL(
        "INSERT INTO {} ({}) SELECT r.* FROM generate_series({}, 1, -1) copy, LATERAL (SELECT {} FROM original OFFSET 0) r"
    ).format(
        name,
        sql.SQL(", ").join(map(sql.Identifier, columns)),
        sql.Literal(copies),
        sql.SQL(", ").join(copied(*column) for column in columns.items()),
    )
    with psycopg.connect(dsn, autocommit=True) as db:
        db.execute("SET session_replication_role = replica")  # triggers allow only pending runs to be inserted
        db.execute(sql.SQL("CREATE TEMPORARY TABLE original AS TABLE {}").format(name))
        if db.execute(insert).rowcount:
            db.execute(sql.SQL("VACUUM ANALYZE {}").format(name))


def multiply(db: psycopg.Connection[Any], dsn: str, total: int) -> int:
    """Copies all runs, which must have ended, until there are at least `total`. Returns their number. Needs a superuser."""
    count = "SELECT count(*), count(*) FILTER (WHERE status IN ('pending', 'running')) FROM holdfast.agent_runs"
    [(runs, unfinished)] = db.execute(count)
    if unfinished or not runs:
        raise RuntimeError(f"only ended runs can be copied; found {runs} runs, {unfinished} of them unfinished")
    with ThreadPoolExecutor(2) as threads:
        for copy in [
            threads.submit(copy_table, dsn, table, columns, (total - 1) // runs)
            for table, columns in db.execute(TABLES)
        ]:
            copy.result()
    [(runs, _)] = db.execute(count)
    return int(runs)
