"""key_concurrency: at most N runs of a key are in progress."""

from database import intent
from flow_calls import HOUR, claim, declare, elapse, submit, tasks
from workflow_calls import commit, drain, miss_three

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
