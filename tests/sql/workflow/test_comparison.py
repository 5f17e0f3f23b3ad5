"""The comparison with Kafka after a server start, copies of the database, and changes of the failover mode."""

import uuid

import psycopg
import pytest
from failover_calls import ago, ask, recover, register, run_id, start


def closed(db):
    return db.one("SELECT reason FROM @iface@.gate_status()")


@pytest.fixture
def facts(db):
    """What Kafka has of a database that has just restarted without a loss."""
    db.submit(task="other", key="kafka:1")
    operation = register(db, start(db, run_id(db)))
    [event] = db.sql("UPDATE @schema@.outbox_events SET shard = 0 RETURNING seq, event_id")
    db.sql("INSERT INTO @schema@.relay_positions (shard) VALUES (0) ON CONFLICT DO NOTHING")
    db.sql("UPDATE @schema@.relay_positions SET last_batch = 4, checked_start = 'epoch'")
    db.sql("UPDATE @schema@.control SET claims_wait_for_relay = true, relay_checked_start = 'epoch'")
    db.sql("UPDATE @schema@.recovery SET accepted_at = 'epoch'")
    yield {
        "batch": {"number": 5, "seq": event.seq, "event_id": str(event.event_id), "at_ms": ago(1)},
        "claims": {"operation_id": operation.operation_id, "attempt": 1, "at_ms": ago(1)},
        "receipts": {"tenant": "default", "key": "kafka:1", "source": "tasks/0/1", "at_ms": ago(1)},
    }
    db.sql("UPDATE @schema@.relay_positions SET last_batch = 0, checked_start = NULL, compared_batch = NULL")


def compare(db, facts):
    lists = {"claims": [facts["claims"]], "receipts": [facts["receipts"]]}
    return ask(db, "failover_compare", pod="p", shard=0, **facts | lists)


def test_agreement_closes_nothing_and_intake_waits_for_it(db, facts):
    assert ask(db, "intake_state")["unchecked"]
    assert "since_ms" in compare(db, facts) and closed(db) == "relay_unchecked"
    db.sql("DELETE FROM @schema@.outbox_events")  # as the relay's search after a promotion does
    assert "since_ms" in compare(db, facts)


@pytest.mark.parametrize(
    ("kind", "change"),
    [
        ("batch", {"number": 6}),
        ("batch", {"seq": 999}),
        ("claims", {"attempt": 2}),
        ("claims", {"operation_id": f"default/{uuid.UUID(int=7)}/pay/1"}),
        ("receipts", {"key": "kafka:2"}),
    ],
)
def test_evidence_of_a_loss_closes_the_gate_once(db, facts, kind, change):
    facts[kind] |= change
    assert compare(db, facts)["lost"] == closed(db) and ask(db, "intake_state")["paused"]
    recover(db)
    assert "lost" not in compare(db, facts)


def test_deleting_a_lost_batch_does_not_hide_it(db, facts):
    db.sql("SELECT @iface@.service_acquire('shard:0', 'p', 2000)")
    delete = "SELECT outcome FROM @iface@.events_delete('{0}', 'p', '{1}', '{5}', '{1}', '{999}', %s)"
    assert db.one(delete, [uuid.uuid4()]) == "deleted"
    facts["batch"]["seq"] = 999
    assert "lost" in compare(db, facts)


@pytest.mark.parametrize("other", [{"prefix": "staging."}, {"cluster": "second"}])
def test_a_copy_waits_until_an_operator_accepts_its_topics(db, other):
    own = {"prefix": "holdfast.", "cluster": "first"}
    ask(db, "intake_report", history="", cluster="first", positions=[])
    assert ask(db, "failover_topics", **own)["prefix"] == "holdfast." and closed(db) is None
    assert ask(db, "failover_topics", **own | other)["prefix"] == "holdfast." and closed(db) == "other_topics"
    assert db.one("SELECT outcome FROM @iface@.gate_open('ann', 'hurry')") == "not_allowed"
    ask(db, "accept_cluster", **own | other)
    ask(db, "failover_topics", **own | other)
    assert closed(db) is None


def test_the_mode_changes_only_where_that_is_safe(db):
    def change(mode):
        return ask(db, "failover_set_mode", mode=mode)["detail"]

    with pytest.raises(psycopg.errors.InvalidParameterValue):
        change("sync")
    assert "synchronous standby" in change("strict")
    db.sql("INSERT INTO @schema@.pod_reports VALUES ('old', '0.5.0', '{}', now(), now(), 'infinity')")
    assert "old" in change("storage")
    db.sql("DELETE FROM @schema@.pod_reports")
    db.sql("UPDATE @schema@.control SET timeline = 0")
    assert "failover recover" in change("storage")
    recover(db)
    assert change("storage") is None
    db.sql("UPDATE @schema@.control SET timeline = 0")
    assert closed(db) is None and change("async") is None and closed(db) is None
