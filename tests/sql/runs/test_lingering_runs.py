"""Code that outlives its lease, and the time that workers get to report it after an outage."""

import json
import uuid

import flow_calls
import pytest
import workflow_calls
from database import intent, item, lease

CONNECTED = f"p/{uuid.uuid4()}/{uuid.uuid4()}"


def report_pod(db, wait_ms=600000):
    report = {"pod": "p", "version": "1", "slots": {}, "uptime_ms": 1, "ttl_ms": 1}
    db.sql("SELECT @iface@.pod_report(%s)", json.dumps(report | {"outage_ms": 300000, "worker_wait_ms": wait_ms}))


def outage(db):
    report_pod(db)
    db.sql("UPDATE @schema@.availability SET seen_at = now() - interval '1 hour'")


def end_wait(db):
    report_pod(db)
    db.sql("UPDATE @schema@.availability SET up_at = up_at - wait")


def report(db, held, executing, ttl_ms=60000):
    query = "SELECT * FROM @iface@.report_lingering_runs(%s, %s::bigint[], %s, %s)"
    return db.one(query, [held.run_id], [held.epoch], [executing], ttl_ms)


def expired(db, owner=CONNECTED):
    [held] = db.acquire(owner, db.submit(task="t")[0].run_id)
    db.expire(held.run_id)
    return held


def is_taken(db, held):
    db.sweep()
    return bool(db.claim("q/1")) or db.acquire("q/1", held.run_id)[0].outcome == "acquired"


@pytest.mark.parametrize("swept", [False, True])
@pytest.mark.parametrize("ending", [(False,), (True, 1)])
def test_a_report_blocks_the_next_attempt_and_revives_nothing(db, swept, ending):
    held = expired(db)
    assert not swept or db.sweep().leases_expired == 1
    report(db, held, True)
    assert not is_taken(db, held)
    assert db.commit(item(held, CONNECTED))[0].outcome == "lease_lost"
    assert db.renew(lease(held, CONNECTED))[0].outcome == "lost"
    report(db, held, *ending)
    db.sql("SELECT pg_sleep(0.002)")
    assert is_taken(db, held)


@pytest.mark.parametrize("ending", ["time", "stopped", "abandon"])
def test_after_an_outage_a_connected_worker_has_time_to_report(db, ending):
    held = expired(db)
    outage(db)
    assert not is_taken(db, held)
    report_pod(db)
    assert not is_taken(db, held)
    {"time": end_wait, "stopped": lambda db: report(db, held, False), "abandon": lambda db: report_pod(db, 0)}[ending](
        db
    )
    assert is_taken(db, held)


@pytest.mark.parametrize(("owner", "before"), [(CONNECTED, report_pod), ("p/1", outage)], ids=["calm", "started"])
def test_other_expired_leases_do_not_wait(db, owner, before):
    held = expired(db, owner)
    before(db)
    assert is_taken(db, held)


def test_the_time_starts_when_the_gate_opens(db):
    expired(db)
    outage(db)
    db.sql("SELECT @iface@.gate_close('ann', 'test')")
    end_wait(db)
    assert db.sweep().leases_expired == 0


@pytest.mark.parametrize("ending", ["cancelled", "taken over"])
@pytest.mark.parametrize("key", [None, "k"], ids=["ordered", "concurrency"])
def test_the_next_holder_of_a_key_waits_for_the_code_of_an_ended_run(db, key, ending):
    def started():
        flow_calls.elapse(db, 1)
        workflow_calls.drain(db)
        return flow_calls.claim(db)

    flow_calls.declare(db, None if key else {"ordered": True})
    flow_calls.submit(db, "a1", "a2", concurrency_key=key)
    [held] = started()
    db.expire(held.run_id)
    successors = db.acquire("pod", held.run_id) if ending == "taken over" else []
    report(db, held, True)
    if successors:
        assert db.commit(item(successors[0], "pod", finish="succeeded"), dispatcher="d/1")[0].outcome == "ok"
    else:
        db.cancel(task="a1")
    assert started() == []
    report(db, held, False)
    assert flow_calls.tasks(started()) == ["a2"]


def test_a_retry_waits_for_the_code_of_a_failed_run(db):
    held = expired(db)
    [successor] = db.acquire("pod", held.run_id)
    report(db, held, True)
    assert db.commit(item(successor, "pod", finish="failed", output={}), dispatcher="d/1")[0].outcome == "ok"
    [retry] = db.retry(task="t", stop=False)
    assert (retry.outcome, workflow_calls.claim(db)) == ("created", [])
    report(db, held, False)
    db.sql("UPDATE @schema@.followups SET due_at = now()")
    assert [run.run_id for run in workflow_calls.claim(db)] == [retry.run_id]


def test_a_locked_lease_is_left_for_the_next_report(db):
    held, other = expired(db), db.another()
    other.begin()
    other.sql("SELECT 1 FROM @schema@.worker_leases FOR UPDATE")
    assert report(db, held, False) is True
    other.end()
    assert report(db, held, False) is False


def test_the_claim_of_a_function_waits_for_its_worker_after_an_outage(db):
    [held] = db.acquire(CONNECTED, db.submit(task="t")[0].run_id)
    db.commit(item(held, CONNECTED, intents=[intent(held, k, declaration={"kind": k}) for k in ("worker", "http")]))
    db.dispatch("d/1")
    db.sql("UPDATE @schema@.tool_operations SET dispatch_until = now()")
    outage(db)
    assert db.sweep().claims_expired == 1
    end_wait(db)
    assert db.sweep().claims_expired == 1


def test_the_explanation_blames_the_worker_only_while_it_may_execute(db):
    held = expired(db)
    for executing in True, False:
        report(db, held, executing)
        assert ("still be executing" in str(db.one("SELECT @schema@.explain_run(%s)", held.run_id))) == executing
