"""Which topics a backlog throttles, and how a large queue is counted."""

import neighbour_work
import pytest
from workflow_calls import call

TOPICS = {
    "tasks": {},
    "mails": {"handlers": ["mail", "letter"]},
    "orders": {"handlers": ["order"]},
    "signals": {"handlers": []},
    "big": {"tenant": "big"},
    "small": {"tenant": "small"},
}


def throttled(db, **options):
    full = call(db, "intake_backlog", topics=TOPICS, **{"max_due": 3, "max_ready": 0} | options)["full"]
    return {topic for topic in TOPICS if full[topic]}


def test_a_backlog_throttles_only_its_own_topics(db):
    db.submit(*({"task": f"o{n}", "tenant": "small", "handler": "order"} for n in range(3)))
    assert throttled(db) == set()
    db.submit(*({"task": f"m{n}", "tenant": "big", "handler": "mail", "priority": n - 1} for n in range(3)))
    assert throttled(db) == set()
    db.submit(task="letter", tenant="big", handler="letter")
    assert throttled(db) == {"mails", "big"}
    assert throttled(db, max_ready=6) == throttled(db, max_ready=6, max_due=100) == set(TOPICS)
    assert throttled(db, max_ready=7) == {"mails", "big"}
    assert throttled(db, max_due_set=True) == {"mails", "big"}  # as pods of 0.9.0 ask
    db.sql("UPDATE @schema@.ready SET priority = NULL WHERE tenant_id = 'big'")  # as a pause of the tenant does
    assert throttled(db) == set()


@pytest.mark.cost
def test_a_large_queue_is_sampled_but_a_small_handler_is_counted(db):
    db.sql("ALTER TABLE @schema@.ready SET (fillfactor = 10)")
    db.submit(task="large", handler="mail")
    neighbour_work.copy_rows(db, "ready", "true", 50_000, {"run_id": "gen_random_uuid()"})
    db.submit(task="small", handler="order")
    assert db.one("SELECT @schema@.ready_sample()") < 0.5
    counts = {row.handler: row.ready for row in db.call("handler_backlog")}
    assert counts == {"mail": pytest.approx(50_000, rel=0.05), "order": 1}
    for priority, tenant, hours in (-1, "a", 1), (-1, "z", 2), (None, "paused", 3), (5, "b", 4):
        starved = {"priority": priority or "NULL", "tenant_id": f"'{tenant}'", "since": f"now() - interval '{hours} h'"}
        fields = {name: str(value) for name, value in starved.items()} | {"run_id": "gen_random_uuid()"}
        neighbour_work.copy_rows(db, "ready", "handler = 'mail' LIMIT 1", 1, fields)
        ages = {row.handler: row.oldest_seconds for row in db.call("handler_backlog")}
        assert ages["mail"] == pytest.approx(3600 * hours, abs=600)
    oldest = "SELECT @schema@.oldest_ready('mail', '') = min(since) FROM @schema@.ready"
    neighbour_work.copy_rows(
        db, "ready", "priority = 5", 2100, {"run_id": "gen_random_uuid()", "tenant_id": "'t' || n"}
    )
    db.sql("UPDATE @schema@.ready SET since = since - interval '1 day' WHERE tenant_id = 'z'")
    assert db.one(oldest)
    db.sql("DELETE FROM @schema@.ready WHERE priority = 5")
    assert ["tasks" in throttled(db, max_ready=n) for n in (47_000, 53_000)] == [True, False]
    db.sql("DELETE FROM @schema@.ready WHERE run_id NOT IN (SELECT run_id FROM @schema@.agent_runs)")
