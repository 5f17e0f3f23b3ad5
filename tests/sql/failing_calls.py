"""Makes runs wait after an error, and reads what became of them."""

import flow_calls
import workflow_calls
from mailbox_calls import step

NO_LIMIT = 2**31 - 1
FAILURE = {"reason": "exception", "detail": "KeyError"}


def declare(db, flow=None, **options):
    options |= {"flow": {"key_by": "/k"} | flow} if flow else {}
    workflow_calls.declare(db, kind="worker", max_attempts=NO_LIMIT, **options)


def claim(db):
    """Lets flow control and the follow-ups finish first."""
    for _ in range(2):
        flow_calls.claim(db, 0)
        workflow_calls.drain(db)
    return db.claim("pod")


def err(db, run, notes=None, **fields):
    fields = {"output": FAILURE, "journal": ["attempt"], "wait_ms": flow_calls.HOUR} | fields
    step(db, run, notes={"error": "step"} | (notes or {}), **fields)


def events(db, task):
    rows = db.sql("SELECT type FROM @schema@.outbox_events WHERE task_id = %s AND type ^@ 'run.' ORDER BY seq", task)
    return [row.type.removeprefix("run.") for row in rows]


def count(db, table):
    return db.one(f"SELECT count(*) FROM @schema@.{table}")
