"""key_concurrency: at most N runs of a key are in progress."""

import pytest
import workflow_calls
from budget_calls import stop_pod
from database import intent
from flow_calls import HOUR, claim, declare, elapse, submit, tasks
from verbs import resolve, sent
from workflow_calls import call, commit, drain, miss_three

TWO = {"key_concurrency": 2}


def limit_of(db, task):
    return db.one("SELECT @schema@.run_limit(active_run_id) FROM @schema@.agent_tasks WHERE task_id = %s", task)


def test_each_tenant_and_key_has_its_slots(db):
    declare(db, TWO)
    submit(db, *(f"a{n}" for n in range(5)), "b0")
    submit(db, "a9", tenant="other")
    runs = {run.task_id: run for run in claim(db)}
    assert sorted(runs) == ["a0", "a1", "a9", "b0"]
    assert "key_concurrency of 2" in limit_of(db, "a3")["detail"]
    commit(db, runs["a0"], wait_mode="none", wait_ms=HOUR, release=True)
    assert claim(db) == []
    commit(db, runs["a1"], finish="failed")
    assert tasks(claim(db)) == ["a2"]
    db.cancel(task="a0")
    assert tasks(claim(db)) == ["a3"]


def test_firings_of_a_schedule_share_the_slots_of_their_key(db):
    miss_three(db, missed="all", overlap="allow")
    db.sql("""UPDATE @schema@.schedules SET input = '{"k": "a"}'""")
    declare(db, TWO)
    submit(db, "a0")
    [submitted] = claim(db)
    drain(db)
    assert db.one("SELECT count(*) FROM @schema@.agent_runs") == 4
    assert len(claim(db)) == 1
    commit(db, submitted, finish="succeeded")
    assert len(claim(db)) == 1


def test_a_cancelled_run_counts_while_it_executes(db):
    declare(db, {"key_concurrency": 1})
    submit(db, "a0", "a1")
    assert tasks(claim(db)) == ["a0"]
    db.cancel(task="a0")
    assert claim(db) == []


def test_it_holds_beside_a_concurrency_key(db):
    declare(db, TWO)
    submit(db, "a0", "a1", "a2", "b0", "b1", concurrency_key="all", concurrency_limit=3)
    claim(db, 0)
    drain(db)
    started = tasks(claim(db))
    assert len(started) == 3 and "a2" not in started


def test_a_batch_takes_one_slot(db):
    declare(db, TWO | {"batch_size": 2})
    submit(db, *(f"a{n}" for n in range(6)))
    first, _ = claim(db)
    assert claim(db) == []
    commit(db, first, finish="succeeded", output={"outcomes": ["succeeded"] * 2})
    assert len(claim(db)) == 1


def test_a_change_applies_at_once_and_a_removal_after_the_rollout(db):
    declare(db, {"key_concurrency": 1})
    submit(db, *(f"a{n}" for n in range(5)))
    assert tasks(claim(db)) == ["a0"]
    declare(db, TWO)
    assert tasks(claim(db)) == ["a1"]
    declare(db)  # a pod that has not been replaced yet
    submit(db, "a5")
    assert claim(db) == []
    elapse(db, 1)
    assert tasks(claim(db)) == ["a2", "a3", "a4", "a5"]


def test_children_deadlock_only_if_every_slot_waits_for_one(db):
    declare(db, TWO)
    submit(db, "a0", "a1")
    for run, failures in zip(claim(db), (0, 2), strict=True):
        child = intent(run, "child", tool="holdfast.task", body={"k": "a"}, declaration={"handler": "plan"})
        commit(db, run, intents=[child])
        drain(db)
        assert claim(db) == []
        elapse(db, 1)
        claim(db, 0)
        deadlocked = "SELECT count(*) FROM @schema@.run_data WHERE failure ->> 'reason' = 'key_deadlock'"
        assert db.one(deadlocked) == failures


def test_the_lowest_value_of_the_running_pods_applies(db):
    def register(pod, slots):
        workflow_calls.declare(db, pod=pod, flow={"key_by": "/k", "key_concurrency": slots})

    register("old", 3)
    register("new", 1)
    register("old", 3)
    submit(db, *(f"a{n}" for n in range(4)))
    assert tasks(claim(db)) == ["a0"]
    assert call(db, "admin_limits", handler="plan")["items"][0]["declared_by"] == "pod new"
    stop_pod(db, "new")
    elapse(db, 1)
    assert claim(db) == []
    register("old", 3)
    assert tasks(claim(db)) == ["a1", "a2"]


@pytest.mark.parametrize("first", ["round", "claim", "hint"])
def test_a_new_limit_applies_to_every_run_that_has_not_started(db, first):
    declare(db)
    for task in ("a0", "a1", "a2", "a3", "b0"):
        submit(db, task)
    [keyless] = db.submit(task="keyless", input={})
    declare(db, TWO)
    if first == "claim":
        assert db.claim("pod") == []
    elif first == "hint":
        assert db.acquire("pod", keyless.run_id)[0].outcome == "not_ready"
    claim(db, 0)
    submit(db, "a4")
    runs = {run.task_id: run for run in claim(db)}
    assert sorted(runs) == ["a0", "a1", "b0", "keyless"]
    commit(db, runs["keyless"], finish="failed")
    commit(db, runs["a0"], finish="succeeded")
    db.retry(task="keyless")
    assert tasks(claim(db)) == ["a2", "keyless"]


def test_a_new_limit_applies_when_a_timer_or_concurrency_key_releases_a_run(db):
    declare(db)
    submit(db, "a0", "a1", concurrency_key="shared", concurrency_limit=2)
    submit(db, "a2", not_before=db.one("SELECT now() + interval '1 h'"))
    declare(db, {"key_concurrency": 1})
    claim(db, 0)
    db.sql("UPDATE @schema@.timers SET at = now()")
    db.sql("UPDATE @schema@.agent_runs SET wait_until = now() WHERE wait_until IS NOT NULL")
    db.sweep()
    started = []
    for _ in range(9):
        drain(db)
        runs = claim(db)
        assert len(runs) <= 1
        for run in runs:
            started.append(run.task_id)
            drain(db)
            assert claim(db) == []
            commit(db, run, finish="succeeded")
    assert sorted(started) == ["a0", "a1", "a2"]


def test_a_backlog_is_queued_in_pages(db):
    declare(db)
    for priority in (0, 5):
        submit(db, *(f"a{priority}{n}" for n in range(4)), priority=priority)
    declare(db, TWO)
    queued = []
    for _ in range(3):
        db.sql("SELECT @iface@.flow_apply(3, '{}', '{}', '{}')")
        queued.append(db.one("SELECT count(*) FROM @schema@.flow_runs"))
    assert queued == [3, 6, 8]
    assert db.one("SELECT adopt_priority FROM @schema@.flow_policies") is None


def test_a_lower_value_takes_back_runs_that_have_not_started(db):
    declare(db, {"key_concurrency": 4})
    submit(db, *(f"a{n}" for n in range(5)))
    [first] = claim(db, 1)
    declare(db, TWO)
    assert len(claim(db)) == 1
    commit(db, first, finish="succeeded")
    assert len(claim(db)) == 1


@pytest.mark.parametrize("work", ["child", "remote job"])
def test_a_cancelled_run_counts_until_its_work_has_stopped(db, work):
    declare(db, {"key_concurrency": 1})
    workflow_calls.declare(db, "part")
    submit(db, "a0", "a1")
    [run] = claim(db)
    fields = {"tool": "holdfast.task", "declaration": {"handler": "part"}} if work == "child" else {}
    planned = intent(run, "work", **fields)
    commit(db, run, intents=[planned], waits=[planned["operation_id"]], wait_mode="all", release=True)
    drain(db)
    [busy] = claim(db) if work == "child" else [sent(db, planned["operation_id"])]
    db.cancel(task="a0")
    drain(db)
    for _ in range(2):
        assert claim(db) == []
        elapse(db, 1)
    if work == "child":
        db.sql("UPDATE @schema@.worker_leases SET owner = NULL WHERE run_id = %s", busy.run_id)
    else:
        revision = db.operation(planned["operation_id"]).revision
        resolve(db, {"operation_id": planned["operation_id"], "revision": revision, "verdict": "succeeded"})
    assert tasks(claim(db)) == ["a1"]
