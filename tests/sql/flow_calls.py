"""The rounds of flow control as a pod without encryption makes them, and a clock for them."""

import hashlib

import workflow_calls
from psycopg.types.json import Jsonb


def declare(db, flow=None):
    workflow_calls.declare(db, **({"flow": {"key_by": "/k"} | flow} if flow else {}))


def digest(text):
    return text and "sha256:" + hashlib.sha256(text.encode()).hexdigest()


def items_of(row):
    if row.kind.endswith("key"):
        digests = {s: digest(row.value.get(s[1:])) for s in row.selectors}
        return [("key", row.run_id, {"bytes": 1, "digests": digests, "record_key": row.value.get("row")})]
    if row.kind == "journal":
        return [
            (
                "steps",
                row.run_id,
                {"number": row.items[0], "steps": [row.task_id + s for s in row.value if isinstance(s, str)]},
            )
        ]
    if row.value == {"reason": "invalid_input"}:
        return [("invalid_input", run, {"from": str(row.run_id), "failure": row.value}) for run in row.members]
    if isinstance(row.value, dict) and "outcomes" in row.value:
        return [(row.value["outcomes"][n], member, {}) for n, member in zip(row.items, row.members, strict=True)]
    kind = "batch_failed" if row.batch_size and row.kind == "failed" else row.kind
    return [(kind, member, row.value) for member in row.members]


def apply(db, rows, items=()):
    items = [*items, *(item for row in rows if row.kind != "member" for item in items_of(row))]
    items += [("batch", run, {}) for run in {row.run_id for row in rows if row.kind == "member"}]
    kinds, runs, values = ([item[n] for item in items] for n in range(3))
    return db.one("SELECT applied FROM @iface@.flow_apply(500, %s, %s, %s)", kinds, runs, list(map(Jsonb, values)))


def claim(db, limit=100):
    while apply(db, db.sql("SELECT * FROM @iface@.flow_due(500)")):
        pass
    return db.claim("pod", limit) if limit else []


def submit(db, *tasks, **fields):
    db.submit(*({"task": task, "input": {"k": task[0]}} | fields for task in tasks))


def elapse(db, hours):
    ago = f"- interval '{hours} hours'"
    db.sql(f"UPDATE @schema@.flow_runs SET at = at {ago}, unreadable_at = unreadable_at {ago}")
    db.sql(f"UPDATE @schema@.flow_policies SET settles_at = settles_at {ago}")
    db.sql(f"UPDATE @schema@.flow_endings SET due_at = due_at {ago}")
    db.sql(f"UPDATE @schema@.flow_keys SET due_at = due_at {ago}, full_at = full_at {ago}, check_at = check_at {ago}")
    db.sql(f"UPDATE @schema@.agent_runs SET started_at = started_at {ago}")


def tasks(runs):
    return sorted(run.task_id for run in runs)


HOUR = 3_600_000
