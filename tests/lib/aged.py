"""Ages an installation of any release, by copying every row of a few real runs many times."""

import uuid

from tests.lib.installation import Database, intent, item

KINDS = ("finished", "failed", "sleeping")
MONTH_MS = 30 * 86400 * 1000
# The copies leave out the rows that a pod deletes within seconds.
TABLES = """
    SELECT c.oid::regclass::text AS name, string_agg(quote_ident(a.attname), ', ' ORDER BY a.attnum) AS columns,
           string_agg('(r).' || quote_ident(a.attname) || CASE WHEN a.atttypid = 'timestamptz'::regtype
                      THEN $$ - interval '1 day' - n * interval '1 s'$$ ELSE '' END, ', ' ORDER BY a.attnum) AS copies
    FROM pg_class c JOIN pg_attribute a ON a.attrelid = c.oid
    WHERE c.relnamespace = '@schema@'::regnamespace AND c.relkind = 'r'
      AND c.relname NOT IN ('outbox_events', 'claims', 'run_notices')
      AND a.attnum > 0 AND NOT a.attisdropped AND a.attidentity = '' AND a.attgenerated = ''
    GROUP BY c.oid HAVING bool_or(a.attname IN ('run_id', 'task_id', 'operation_id'))"""


def make_run(db: Database, task: str, kind: str) -> uuid.UUID:
    """A run that made one tool call, and is now in one of KINDS."""
    [made] = db.submit(task=task, key=task, own_key=True, input={"text": "x" * 200})
    [got] = db.acquire("aged/1", made.run_id)
    call = intent(got, "pay")
    [saved] = db.commit(item(got, "aged/1", intents=[call], checkpoint={}, journal=[{"step": "pay"}]))
    [claim] = db.dispatch("aged/1", call["operation_id"])
    answer = {"owner": "aged/1", "revision": claim.revision, "attempt": claim.attempt, "result": {}, "remote_id": task}
    db.answer({"operation_id": call["operation_id"], **answer})
    endings: dict[str, dict[str, object]] = {
        "finished": {"finish": "succeeded", "output": {}},
        "failed": {"finish": "failed", "output": {"reason": "error"}},
        "sleeping": {"wait_signal": "go", "wait_ms": MONTH_MS},
    }
    [done] = db.commit(item(got, "aged/1", revision=saved.revision, **endings[kind]))
    assert done.outcome == "ok", done
    return made.run_id


def age(db: Database, **counts: int) -> None:
    """Adds so many runs of each of KINDS, all more than a day old. Needs a superuser."""
    tables, statements = db.sql(TABLES), []
    for kind, count in counts.items():
        task = f"{kind}-{uuid.uuid4().hex[:8]}"
        run = make_run(db, task, kind)
        for table in tables:
            rows = db.one(f"SELECT array_agg(t::text) FROM {table.name} t WHERE t::text ~ '{run}|{task}'")
            copy = f"replace(replace(t, '{run}', md5('{run}' || n)::uuid::text), '{task}', '{task}-' || n)"
            source = f"SELECT {copy}::{table.name} AS r, n FROM generate_series({count}, 1, -1) n, unnest(%s::text[]) t"
            insert = f"INSERT INTO {table.name} ({table.columns}) SELECT {table.copies} FROM ({source} OFFSET 0) x"
            statements += [(insert, rows)] if rows else []
    with db.connection.transaction():
        db.sql("SET LOCAL session_replication_role = replica")
        for insert, rows in statements:
            db.sql(insert, rows)
