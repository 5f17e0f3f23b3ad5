"""While its ID is remembered, a purged task has ended, for every kind of request."""

import pytest
from database import intent
from retention_calls import finish, publish, purge, start
from verbs import signal
from workflow_calls import commit, drain


@pytest.fixture
def purged(db):
    run = finish(db, start(db))
    publish(db)
    assert purge(db) == 1
    return run


def test_a_cancel_does_nothing_and_spares_the_next_run(db, purged):
    [by_task] = db.cancel(task="t", key="by-task")
    [by_run] = db.cancel(task=None, run_id=purged.run_id, key="by-run")
    assert {(one.outcome, one.run_id) for one in (by_task, by_run)} == {("already_terminal", purged.run_id)}
    assert db.cancel(tenant="other", task=None, run_id=purged.run_id, key="other")[0].outcome == "missing"
    assert db.cancel(task="never", key="early")[0].outcome == "waiting"
    assert db.run(start(db, key="again").run_id).status == "running"


def test_a_signal_is_refused_and_not_kept_for_the_next_run(db, purged):
    assert signal(db, task="t", source="cli")[0].outcome == "terminal"
    now_ms = db.one("SELECT (extract(epoch FROM now()) * 1000)::bigint")
    assert signal(db, task="t", source=f"kafka:c/tasks/0/1/{now_ms}")[0].outcome == "missing"  # a dead letter
    start(db, key="again")
    assert db.sql("TABLE @schema@.signals") == []


@pytest.mark.parametrize(("name", "status", "reason"), [(None, "succeeded", None), ("go", "failed_final", "terminal")])
def test_another_task_is_answered_as_for_any_ended_task(db, purged, name, status, reason):
    run = start(db, "checkout")
    control = intent(run, "stop", tool="holdfast.control", declaration={"task_id": "t", "signal": name})
    commit(db, run, intents=[control])
    drain(db)
    settled = db.operation(control["operation_id"])
    assert (settled.status, (settled.result or {}).get("reason")) == (status, reason)


def test_once_it_is_forgotten_a_request_waits_for_a_new_task(db, purged):
    db.sql("DELETE FROM @schema@.purged_runs")
    assert db.cancel(task="t")[0].outcome == "waiting"
