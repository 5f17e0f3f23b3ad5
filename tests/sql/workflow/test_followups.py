"""Child tasks and concurrency keys."""

import concurrent.futures
import datetime
import random

import pytest
from database import intent, of_claim
from workflow_calls import apply, claim, commit, declare, drain, due, spawn


def statuses(db):
    return [row.status for row in db.sql("SELECT status FROM @schema@.agent_runs ORDER BY created_at")]


@pytest.fixture
def parent(db):
    declare(db)
    db.submit(task="parent", tenant="acme", priority=5)
    return claim(db)[0]


def test_a_parent_wakes_with_the_results_of_all_children(db, parent):
    spawn(db, parent, "a", "b")
    a, b = sorted(claim(db), key=lambda run: run.task_id)
    assert (a.tenant_id, a.input, db.run(a.run_id).priority, a.run_id.version) == ("acme", {"n": 1}, 5, 7)
    assert db.one("SELECT @schema@.run_parent(%s)", a.run_id)["task_id"] == "parent"
    assert commit(db, a, finish="succeeded", output=7).followups
    assert db.sweep().claims_expired == 0
    assert claim(db) == []
    commit(db, b, finish="failed", output={"reason": "no"})
    [woken] = claim(db)
    assert [(o["status"], o["result"], o["remote_id"]) for o in woken.operations] == [
        ("succeeded", 7, a.task_id),
        ("failed_final", {"reason": "no"}, b.task_id),
    ]


def test_a_takeover_and_a_stale_pod_start_no_second_child(db, parent):
    commit(db, parent, intents=[intent(parent, "a", tool="holdfast.task", declaration={"handler": "plan"})])
    stale = due(db)
    db.expire(parent.run_id)
    spawn(db, db.acquire("pod", parent.run_id)[0], "a")
    drain(db)
    assert apply(db, stale) == 0
    assert statuses(db) == ["running", "pending"]


def test_cancellation_reaches_grandchildren_and_stops_unstarted_ones(db, parent):
    spawn(db, parent, "child")
    spawn(db, claim(db)[0], "grandchild")
    [grandchild] = claim(db)
    db.cancel(task="parent", tenant="acme")
    apply(db, due(db))
    spawn(db, grandchild, "unstarted")
    drain(db)
    assert statuses(db) == ["cancelled"] * 3
    assert db.one("SELECT count(*) FROM @schema@.tool_operations WHERE status IN ('prepared', 'dispatching')") == 0


def test_a_detached_child_outlives_its_parent(db, parent):
    spawn(db, parent, "a", detached=True)
    commit(db, next(run for run in claim(db) if run.task_id == "parent"), finish="failed")
    drain(db)
    assert statuses(db) == ["failed", "running"]


def test_an_unknown_handler_fails_the_operation(db, parent):
    spawn(db, parent, "a", handler="typo")
    [woken] = claim(db)
    assert woken.operations[0]["result"]["reason"] == "unknown_handler"


def test_a_handler_of_other_tenants_fails_the_operation(db, parent):
    declare(db, "private", tenants="network, billing")
    spawn(db, parent, "a", handler="private")
    [woken] = claim(db)
    assert woken.operations[0]["result"]["reason"] == "tenant_not_allowed"


@pytest.mark.parametrize("tenants", ["*", "network, acme"])
def test_a_handler_that_lists_the_tenant_starts(db, parent, tenants):
    declare(db, "private", tenants=tenants)
    spawn(db, parent, "a", handler="private")
    assert [run.handler for run in claim(db)] == ["private"]


@pytest.mark.parametrize("mode", [{}, {"resume": True}, {"fresh": True}])
def test_retrying_the_parent_retries_the_child_in_the_same_mode(db, parent, mode):
    spawn(db, parent, "a")
    [child] = claim(db)
    commit(db, child, intents=[intent(child, "pay")], checkpoint={"paid": True})
    db.answer(of_claim(db.dispatch("d", tools=["pay"])[0], "d"))
    commit(db, child, finish="failed")
    commit(db, claim(db)[0], finish="failed")
    db.retry(task="parent", tenant="acme", **mode)
    spawn(db, claim(db)[0], "a")
    [again] = claim(db)
    assert (again.task_id, again.prev_run_id) == (child.task_id, child.run_id)
    assert bool(again.checkpoint) == ("resume" in mode)
    assert bool(commit(db, again, intents=[intent(again, "pay")]).adopted) == ("fresh" not in mode)


def test_a_retried_parent_uses_a_child_that_an_operator_retried(db, parent):
    spawn(db, parent, "a")
    [child] = claim(db)
    commit(db, child, finish="failed")
    commit(db, claim(db)[0], finish="failed")
    db.retry(task=child.task_id, tenant="acme")
    commit(db, claim(db)[0], finish="succeeded", output=1)
    db.retry(task="parent", tenant="acme")
    spawn(db, claim(db)[0], "a")
    assert [run.operations[0]["result"] for run in claim(db)] == [1]


def test_a_locked_parent_or_a_closed_gate_postpones_the_start(db, parent):
    spawn(db, parent, "a")
    other = db.another()
    other.begin()
    other.sql("SELECT FROM @schema@.agent_runs FOR NO KEY UPDATE")
    drain(db)
    other.end()
    other.close()
    db.sql("SELECT @iface@.gate_close('test', 'test')")
    drain(db)
    assert statuses(db) == ["running"]
    db.sql("SELECT @iface@.gate_open('test', 'test')")
    assert len(claim(db)) == 1


def test_a_key_is_held_through_waits_and_ignores_priority(db):
    db.submit(*[{"task": f"t{n}", "concurrency_key": "k", "priority": n} for n in range(3)])
    [last] = db.submit(task="last", concurrency_key="k")
    [first] = claim(db)
    assert first.task_id == "t0"
    assert db.acquire("pod", last.run_id)[0].outcome == "not_ready"
    assert db.one("SELECT @schema@.run_limit(%s)", last.run_id)["detail"].endswith("runs ahead: 3")
    commit(db, first, wait_signal="go")
    db.submit(task="other", tenant="acme", concurrency_key="k")
    assert [run.task_id for run in claim(db)] == ["other"]
    db.cancel({"task": "t0"}, {"task": "t2"})
    db.retry(task="t0")
    for task in ("t1", "last", "t0"):
        [run] = claim(db)
        assert run.task_id == task
        commit(db, run, finish="succeeded")


def test_not_before_and_deadline_apply_to_keyed_runs(db):
    now, hour = db.one("SELECT clock_timestamp()"), datetime.timedelta(hours=1)
    [later] = db.submit(task="later", concurrency_key="k", not_before=now + hour)
    db.submit(task="late", concurrency_key="k", deadline=now)
    assert (db.sweep().deadlines, claim(db)) == (1, [])
    assert db.run(later.run_id).timer_at == now + hour


def test_racing_pods_keep_key_limits_and_order(db):
    limits, rng = {"a": 1, "b": 1, "c": 3}, random.Random(14)
    keys = rng.choices(list(limits), k=60)
    db.submit(
        *[
            {"task": f"{key}{n:02}", "concurrency_key": key, "concurrency_limit": limits[key]}
            for n, key in enumerate(keys)
        ]
    )

    def pod(own):
        for _ in range(5000):
            apply(own, due(own))
            for run in own.claim("pod", 2):
                commit(own, run, finish="succeeded")
            if set(statuses(own)) == {"succeeded"}:
                break
        own.close()

    with concurrent.futures.ThreadPoolExecutor() as pool:
        list(pool.map(pod, [db.another() for _ in range(3)]))
    running, started = dict.fromkeys(limits, 0), []
    for row in db.sql("SELECT task_id, kind FROM @schema@.run_history WHERE kind <> 'created' ORDER BY at, history_id"):
        running[row.task_id[0]] += 1 if row.kind == "started" else -1
        assert running[row.task_id[0]] <= limits[row.task_id[0]]
        if row.kind == "started" and row.task_id[0] == "a":
            started.append(row.task_id)
    assert started == sorted(started)
    assert statuses(db) == ["succeeded"] * 60


def test_a_plain_run_queues_nothing(db, parent):
    assert not commit(db, parent, finish="succeeded").followups
    assert due(db) == []
