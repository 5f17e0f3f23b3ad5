"""A failure stops its key, and the order survives any way of retrying and skipping."""

import random

import mailbox_calls
import pytest
import retention_calls
import workflow_calls
from flow_calls import claim, declare, elapse, submit, tasks
from rollback_calls import effect
from workflow_calls import commit, drain

STOPS = {"ordered": True, "stop_on_failure": True}
BATCHES = {"ordered": True, "batch_size": 3}


def finish(db, status="succeeded", **fields):
    elapse(db, 1)
    [run] = claim(db)
    mailbox_calls.step(db, run, finish=status, **fields)
    claim(db, 0)
    return run.task_id


def skip(db, task):
    return db.one("SELECT @schema@.skip_task('default', %s)", task)


def stopping(db):
    return [s.task_id for s in db.sql("SELECT * FROM @schema@.flow_stops WHERE state = 'stopped' ORDER BY position")]


def limit(db, task):
    return db.one("SELECT @schema@.run_limit(active_run_id) FROM @schema@.agent_tasks WHERE task_id = %s", task)


def inputs(db, run):
    members = db.one(
        "SELECT array_agg(task_id ORDER BY position) FROM @schema@.flow_runs JOIN @schema@.agent_runs USING (run_id) "
        "WHERE merged_into = %s",
        run.run_id,
    )
    return members or [run.task_id]


def test_only_the_failed_key_stops(db):
    declare(db, STOPS)
    submit(db, "a0", "a1")
    finish(db, "failed")
    submit(db, "b0", "a2")
    assert finish(db) == "b0" and claim(db) == []
    assert limit(db, "a2")["limit"] == "stopped" and "task a0" in limit(db, "a2")["detail"]
    retention_calls.publish(db)
    assert retention_calls.plan(db)["kept"]["stopped"] == 1
    db.retry(task="a0")
    assert finish(db, "failed") == "a0" and claim(db) == []
    assert skip(db, "a1") is None and skip(db, "a0") and skip(db, "a0") is None
    assert [finish(db), finish(db)] == ["a1", "a2"]
    assert db.one("SELECT count(*) FROM @schema@.flow_keys") == 0


def test_a_malformed_or_cancelled_run_stops_nothing(db):
    declare(db, STOPS)
    submit(db, "no-key", input={})
    submit(db, "a0", "a1", "a2")
    finish(db, "failed", notes={"failure": "input"})
    db.cancel(task="a1")
    assert finish(db) == "a2"


def test_a_run_that_crashes_its_pods_stops_its_key(db):
    declare(db, STOPS)
    submit(db, "a0", "a1", max_attempts=1)
    [run] = claim(db)
    db.sql("UPDATE @schema@.worker_leases SET expires_at = now()")
    assert db.acquire("other", run.run_id)[0].outcome == "attempts_exhausted"
    assert claim(db) == [] and stopping(db) == ["a0"]


@pytest.mark.parametrize("deployed", [None, {"ordered": True}, STOPS | {"key_by": "/id"}])
def test_a_stop_outlasts_a_deploy(db, deployed):
    declare(db, STOPS)
    submit(db, "a0", input={"k": "a", "id": "1"})
    [run] = claim(db)
    declare(db, deployed)
    commit(db, run, finish="failed")
    submit(db, "a1", input={"k": "a", "id": "1"})
    elapse(db, 1)
    assert claim(db) == []
    db.retry(task="a0")
    assert [finish(db), finish(db)] == ["a0", "a1"]


def test_each_failed_member_stops_the_key_unless_it_is_malformed(db):
    declare(db, STOPS | BATCHES)
    submit(db, "a0", "a1", "a2", "a3")
    finish(db, output={"outcomes": ["failed", "rejected", "succeeded"]})
    assert claim(db) == [] and stopping(db) == ["a0"]
    db.retry(task="a0")
    assert inputs(db, *claim(db)) == ["a0", "a3"]


@pytest.mark.parametrize("mode", ["single", "batch", "batch with a call"])
def test_every_input_is_applied_once_and_in_order_unless_it_is_skipped(db, mode):
    rng, applied, skipped, failures = random.Random(5), [], [], 0
    declare(db, STOPS if mode == "single" else STOPS | BATCHES)
    submitted = [f"{key}{n:02}" for n in range(12) for key in "ab"]
    submit(db, *submitted)
    for _ in range(200):
        for run in claim(db):
            if mode == "batch with a call" and not run.prev_run_id:
                effect(db, run, "write", {})
            fails = rng.random() < 0.6
            failures += fails
            applied += [] if fails else inputs(db, run)
            mailbox_calls.step(db, run, finish="failed" if fails else "succeeded")
        if waiting := stopping(db):
            task = rng.choice(waiting)
            if rng.random() < 0.25 and mode != "batch with a call":
                assert skip(db, task)
                skipped.append(task)
            else:
                assert db.retry(task=task)[0].outcome == "created"
        if len(applied + skipped) >= len(submitted):
            break
    assert failures > 2 and sorted(applied + skipped) == sorted(submitted)
    assert sorted(applied, key=lambda task: task[0]) == sorted(applied)


@pytest.mark.parametrize("decision", ["retry", "skip", "malformed"])
def test_signals_wait_behind_a_stop(db, decision):
    declare(db, STOPS | {"key_by": None})
    mailbox_calls.send(db, "e0", "e1")
    finish(db, "failed", notes={"failure": "input"} if decision == "malformed" else None)
    drain(db)
    if decision != "malformed":
        mailbox_calls.send(db, "e2")
        assert claim(db) == []
    if decision == "retry":
        db.retry(task="t")
        finish(db)
    elif decision == "skip":
        skip(db, "t")
    assert [run.input for run in claim(db)] == [{"id": "e1"}]


def test_the_first_run_of_a_loop_is_protected(db):
    workflow_calls.declare(db)
    mailbox_calls.send(db, "e0", "e1")
    mailbox_calls.end(db, mailbox_calls.take(db), "e0", "e1", status="failed")
    mailbox_calls.send(db, "e2")
    assert tasks(db.claim("pod")) == []


@pytest.mark.parametrize("later", ["z", "x"])
@pytest.mark.parametrize("call", [False, True])
def test_a_row_is_superseded_only_by_the_same_row(db, later, call):
    declare(db, BATCHES)
    for task, row in (("a0", "x"), ("a1", "y")):
        submit(db, task, input={"k": "a", "row": row})
    [run] = claim(db)
    if call:
        effect(db, run, "log", {})
    commit(db, run, finish="failed")
    submit(db, "a2", input={"k": "a", "row": later})
    finish(db)
    db.retry({"task": "a0"}, {"task": "a1"})
    expected = ["a0", "a1"] if later == "z" else [] if call else ["a1"]
    assert [task for run in claim(db) for task in inputs(db, run)] == expected


def test_a_run_behind_a_rate_limit_names_it(db):
    declare(db, {"key_rate_limit": 1, "key_rate_period_ms": 3_600_000})
    submit(db, "a0", "a1")
    claim(db)
    assert limit(db, "a1")["limit"] == "key_rate"


@pytest.mark.parametrize("mode", [{}, BATCHES])
@pytest.mark.parametrize("decision", ["retry", "skip", "cancel"])
def test_a_parent_waits_until_its_stopped_child_is_decided(db, mode, decision):
    """Otherwise a transfer would refund its debit, and the operator would then retry its credit."""
    declare(db, STOPS | mode | {"key_by": None})
    db.submit(task="parent", handler="other")
    [call] = workflow_calls.spawn(db, *claim(db), "credit")
    drain(db)
    finish(db, "failed")
    [child] = stopping(db)
    assert db.retry(task=child)[0].warning is None
    db.cancel(task=child)
    assert claim(db) == [] and stopping(db) == [child]
    db.retry(task=child)
    finish(db, "failed")
    drain(db)
    assert db.operation(call).status == "dispatching"
    if decision == "retry":
        db.retry(task=child)
        finish(db)
    elif decision == "skip":
        skip(db, child)
    else:
        db.cancel(task="parent")
    drain(db)
    assert db.operation(call).status == ("succeeded" if decision == "retry" else "failed_final")
    assert stopping(db) == [] and workflow_calls.due(db)[1:] == []


@pytest.mark.parametrize("work", ["step", "call"])
@pytest.mark.parametrize("retried_first", [False, True])
def test_a_skipped_member_is_never_executed(db, work, retried_first):
    declare(db, STOPS | BATCHES)
    submit(db, "a0", "a1")
    [batch] = claim(db)
    if work == "call":
        effect(db, batch, "write", {})
    commit(db, batch, finish="failed", journal=["prepare"])
    submit(db, "a2")
    claim(db)
    if retried_first:
        db.retry(task="a0")
        claim(db)
    skip(db, "a1")
    assert claim(db) == [] and stopping(db) == ["a0"]
    if work == "call":
        assert "repeat the call write" in db.retry(task="a0")[0].warning
    db.retry(task="a0", fresh=work == "call")
    [batch] = claim(db)
    assert batch.prev_run_id is None and inputs(db, batch) == ["a0", "a2"]


def test_a_skip_can_be_taken_back_while_the_key_is_stopped(db):
    declare(db, STOPS | BATCHES)
    submit(db, "a0", "a1")
    finish(db, "failed")
    skip(db, "a0")
    db.retry(task="a1")
    finish(db, "failed")
    db.retry(task="a0")
    claim(db)
    skip(db, "a1")
    assert inputs(db, *claim(db)) == ["a0"]
