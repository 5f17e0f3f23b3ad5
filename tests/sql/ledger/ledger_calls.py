"""Ledger calls, also from a second session."""

import threading
import time
import uuid

import psycopg
from database import intent, item

LIMIT = 20


class Call(threading.Thread):
    """A call on a connection of its own; result() waits for its answer."""

    def __init__(self, database, function, *arguments, **named):
        super().__init__(daemon=True)
        self.database, self.function, self.arguments, self.named = database, function, arguments, named
        self.value = self.error = None
        self.pid = database.connection.info.backend_pid
        self.start()

    def run(self):
        try:
            self.value = self.function(*self.arguments, **self.named)
        except psycopg.Error as error:
            self.error = error

    def result(self):
        self.join(LIMIT)
        assert not self.is_alive(), "no answer"
        if self.error:
            raise self.error
        return self.value


def until(fact, what):
    end = time.monotonic() + LIMIT
    while not fact():
        assert time.monotonic() < end, what
        time.sleep(0.01)


def planned(db, tasks=1, steps=("a",), **members):
    """Runs that registered operations and are parked until all are settled; returns their operation ids."""
    made = db.submit(*[{"task": f"t{uuid.uuid4().hex[:8]}"} for _ in range(tasks)])
    got = db.acquire("pod", *[m.run_id for m in made])
    ids = [[intent(g, step, **members) for step in steps] for g in got]
    answers = db.commit(
        *[
            item(g, "pod", intents=i, waits=[o["operation_id"] for o in i], wait_mode="all", release=True)
            for g, i in zip(got, ids, strict=True)
        ]
    )
    assert all(a.outcome == "ok" for a in answers), answers
    return [o["operation_id"] for i in ids for o in i]


def claim(db, *ids, owner="d1", token=None, limit=100, ttl_ms=30000, name="claim_operations"):
    return db.call(
        name,
        p_owner=(owner, "text"),
        p_token=(token or uuid.uuid4(), "uuid"),
        p_limit=(limit, "integer"),
        p_ttl_ms=(ttl_ms, "bigint"),
        p_tools=(None, "text[]"),
        p_operation_ids=(list(ids) or None, "text[]"),
    )


def result(db, claimed, owner="d1", verdict="succeeded"):
    n = len(claimed)
    return db.call(
        "record_result",
        p_operation_ids=([c.operation_id for c in claimed], "text[]"),
        p_owners=([owner] * n, "text[]"),
        p_revisions=([c.revision for c in claimed], "bigint[]"),
        p_attempts=([c.attempt for c in claimed], "int[]"),
        p_digests=([c.request_digest for c in claimed], "text[]"),
        p_verdicts=([verdict] * n, "text[]"),
        p_remote_ids=(["r"] * n, "text[]"),
        p_results=([None] * n, "jsonb[]"),
        p_evidence=([None] * n, "jsonb[]"),
    )


def recorded(db, name, claimed, owner="d1"):
    n = len(claimed)
    return db.call(
        name,
        p_operation_ids=([c.operation_id for c in claimed], "text[]"),
        p_owners=([owner] * n, "text[]"),
        p_revisions=([c.revision for c in claimed], "bigint[]"),
        p_attempts=([c.attempt for c in claimed], "int[]"),
        p_retry_ms=([0] * n, "bigint[]"),
        p_evidence=([None] * n, "jsonb[]"),
    )
