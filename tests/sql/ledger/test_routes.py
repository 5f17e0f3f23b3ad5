"""Which shard an event gets: messages for the user's topics, and routed results."""

import uuid

import psycopg
import pytest
from database import item

OWNER = "test/1"


def declare(db, **routes):
    rows = db.sql("SELECT * FROM @iface@.relay_routes(%s::text[], %s::text[])", list(routes), list(routes.values()))
    return [row.topic for row in rows]


def start(db, task="t", **fields):
    [made] = db.submit(task=task, **fields)
    return db.acquire(OWNER, made.run_id)[0]


def waiting(db):
    query = "SELECT e.task_id, e.type, r.topic FROM @schema@.outbox_events e LEFT JOIN @schema@.relay_routes r USING (shard)"
    return [(row.task_id, row.type, row.topic) for row in db.sql(query + " ORDER BY e.seq")]


def age(db):
    db.sql("UPDATE @schema@.relay_routes SET wanted_at = clock_timestamp() - interval '61 seconds'")


def test_messages_commit_with_their_step_in_order_and_once(db):
    run = start(db)
    events = [(name, {}) for name in ("publish/b", "note", "publish/a", "publish/b")]
    write = item(run, OWNER, commit_id=uuid.uuid4(), events=events)
    assert [db.commit(write)[0].outcome for _ in range(2)] == ["ok", "ok"]
    assert [row[1:] for row in waiting(db)] == [
        ("run.started", None),
        ("publish/b", "b"),
        ("note", None),
        ("publish/a", "a"),
        ("publish/b", "b"),
    ]
    assert db.one("SELECT outbox FROM @iface@.stats()") == 5


def test_a_stale_worker_publishes_nothing(db):
    run = start(db)
    db.sql("UPDATE @schema@.worker_leases SET expires_at = clock_timestamp() - interval '1 second'")
    assert db.commit(item(run, OWNER, events=[("publish/a", {})]))[0].outcome == "lease_lost"
    assert [row[2] for row in waiting(db)] == [None]


def test_a_tenants_topic_wins_over_a_handlers(db):
    declare(db, acme="tenant:acme", refunds="handler:refund")
    start(db, "both", tenant="acme", handler="refund")
    start(db, "handler", handler="refund")
    start(db, "neither")
    assert [(task, topic) for task, _, topic in waiting(db)] == [
        ("both", "acme"),
        ("handler", "refunds"),
        ("neither", None),
    ]


def test_a_route_outlives_its_configuration_until_it_is_empty(db):
    declare(db, acme="tenant:acme")
    assert declare(db) == ["acme"]
    start(db, "during", tenant="acme")
    age(db)
    assert declare(db) == ["acme"]
    start(db, "after", tenant="acme")
    assert [(task, topic) for task, _, topic in waiting(db)] == [("during", "acme"), ("after", None)]
    db.sql("DELETE FROM @schema@.outbox_events")
    assert declare(db) == []
    assert declare(db, acme="tenant:acme") == ["acme"]
    start(db, "again", tenant="acme")
    assert waiting(db) == [("again", "run.started", "acme")]


def test_a_route_stops_at_a_withheld_event(db):
    declare(db, acme="tenant:acme")
    for task in "first", "withheld", "later":
        start(db, task, tenant="acme")
    db.sql("UPDATE @schema@.outbox_events SET at = at - interval '2 hours' WHERE task_id = 'withheld'")
    shard = db.one("SELECT shard FROM @schema@.relay_routes")
    epoch = db.one("SELECT epoch FROM @iface@.service_acquire(%s, 'a', 2000)", f"shard:{shard}")
    db.sql("UPDATE @schema@.service_leases SET expires_at = 'infinity'")

    def read(max_age_ms):
        query = "SELECT task_id FROM @iface@.events_read(ARRAY[%s::integer], 'a', ARRAY[%s::bigint], '{0}', '{9}', %s)"
        return [row.task_id for row in db.sql(query, shard, epoch, max_age_ms)]

    assert read(3_600_000) == ["first"]
    assert read(86_400_000) == read(None) == ["first", "withheld", "later"]


def test_only_an_existing_route_has_a_lease(db):
    declare(db, orders=None)
    acquire = (
        "SELECT outcome FROM @schema@.relay_routes r, @iface@.service_acquire('shard:' || r.shard + %s, 'a', 1000)"
    )
    assert db.one(acquire, 0) == "acquired"
    with pytest.raises(psycopg.errors.InvalidParameterValue):
        db.one(acquire, 1)
