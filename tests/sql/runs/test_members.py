"""Which members of the consumer groups belong to another installation, and when a database counts as new."""

import pytest
from psycopg.types.json import Jsonb
from retention_calls import call

pytestmark = pytest.mark.cost  # needs a database that has never had an event


def ask(db, *ids):
    [row] = db.call("foreign_members", p_query=(Jsonb({"members": [{"id": id} for id in ids]}), "jsonb"))
    return row.document["is_new"], [member["id"] for member in row.document["foreign"]]


def report(db, ttl_ms, **config):
    query = {"pod": "p", "version": "1", "slots": {}, "uptime_ms": 0, "ttl_ms": ttl_ms, "config": config}
    db.call("pod_report", p_query=(Jsonb(query), "jsonb"))


def test_members_and_new_databases(db):
    db.call("record_members", p_query=(Jsonb({"ids": ["own", "stale"]}), "jsonb"))
    db.sql("UPDATE @schema@.group_members SET seen_at = now() - interval '16 min' WHERE member_id = 'stale'")
    assert ask(db, "other", "own", "stale") == (True, ["other", "stale"])

    report(db, 60000, settings={"sources": "digest"})
    assert ask(db, "other") == (False, ["other"])  # a pod of its own is reading
    report(db, 0, settings={"sources": "digest"})
    assert ask(db, "other") == (True, ["other"])
    db.sql("DELETE FROM @schema@.pod_reports")

    [run] = db.submit(task="enqueued", source="sql")
    assert ask(db) == (True, [])
    db.acquire("test/1", run.run_id)
    assert ask(db) == (False, [])


@pytest.mark.parametrize("use", ["pod", "operator", "earlier release", "recovery"])
def test_a_database_is_new_until_it_is_used(db, use):
    [run] = db.submit(task="enqueued", source="sql")
    assert call(db, "installation") == {"id": None, "is_new": True}
    if use == "pod":
        call(db, "failover_topics", pod="p", prefix="shop.")
    elif use == "operator":
        call(db, "accept_cluster", cluster="c", prefix="shop.")
    elif use == "recovery":
        db.sql("INSERT INTO @schema@.lost_runs (run_id, tenant_id) VALUES (gen_random_uuid(), 'default')")
    else:
        db.acquire("test/1", run.run_id)
    assert not call(db, "installation")["is_new"]
    ids = {call(db, "failover_topics", pod=pod, prefix="shop.")["installation"] for pod in "pq"}
    assert ids == {call(db, "installation")["id"]} != {None}
