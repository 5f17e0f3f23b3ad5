"""Keys of runs that are stopping, failure hooks, declared attempts, withdrawn approvals and the calls of paused handlers."""

import concurrent.futures
import datetime

import pytest
from database import LEASE_ITEM, arrays, intent, item, lease
from psycopg.types.json import Jsonb
from retention_calls import call, publish
from rollback_calls import child, effect, undo_all
from workflow_calls import apply, claim, commit, declare, define, drain, due, miss_three, spawn


def keep(db, run):
    [row] = db.call(
        "renew",
        **arrays(LEASE_ITEM, [lease(run, "pod")]),
        p_ttl_ms=(90000, "bigint"),
        p_until_stopped=(True, "boolean"),
    )
    left = db.one("SELECT expires_at - clock_timestamp() FROM @schema@.worker_leases WHERE run_id = %s", run.run_id)
    return row.outcome, left > datetime.timedelta(seconds=60)


@pytest.mark.parametrize("released", [True, False])
def test_a_cancelled_run_keeps_its_key_until_its_lease_ends(db, released):
    db.submit({"task": "a", "concurrency_key": "k"}, {"task": "b", "concurrency_key": "k"})
    [first] = claim(db)
    db.cancel(task="a")
    assert (claim(db), keep(db, first), claim(db)) == ([], ("terminal", True), [])
    if released:
        db.release(lease(first, "pod"))
    else:
        db.expire(first.run_id)
    assert keep(db, first) == ("terminal", False)
    assert [run.task_id for run in claim(db)] == ["b"]
    assert db.one("SELECT count(*) FROM @schema@.followups") == 0


@pytest.mark.parametrize("key", [{}, {"concurrency_key": "k", "concurrency_limit": 5}])
@pytest.mark.parametrize("released", [True, False])
def test_a_retry_waits_until_the_cancelled_run_has_stopped(db, key, released):
    db.submit({"task": "a"} | key)
    [first] = claim(db)
    for _ in range(2):
        db.cancel(task="a")
        [retry] = db.retry(task="a", stop=False)
        assert (retry.outcome, retry.due, claim(db)) == ("created", False, [])
    [details] = call(db, "admin_run_details", runs=[str(retry.run_id)]).values()
    assert details["waiting"]["reason"] == "step"
    db.release(lease(first, "pod")) if released else db.expire(first.run_id)
    assert [run.run_id for run in claim(db)] == [retry.run_id]
    assert db.one("SELECT count(*) FROM @schema@.followups") == 0


def test_a_run_past_its_deadline_keeps_its_key_until_it_is_released(db):
    later = db.one("SELECT clock_timestamp() + interval '1 hour'")
    db.submit({"task": "a", "concurrency_key": "k", "deadline": later}, {"task": "b", "concurrency_key": "k"})
    [first] = claim(db)
    db.sql("UPDATE @schema@.agent_runs SET deadline = now() WHERE task_id = 'a'")
    db.sql("UPDATE @schema@.deadlines SET at = now()")
    assert (keep(db, first), db.sweep().deadlines, claim(db)) == (("deadline", True), 0, [])
    db.release(lease(first, "pod"))
    assert db.sweep().deadlines == 1
    assert [run.task_id for run in claim(db)] == ["b"]


def start_hooks(db, rows=None):
    """Applies follow-ups as a pod of this release does, and returns the runs of all hooks."""
    rows = due(db) if rows is None else rows
    for row in rows:
        row.to_place = f"run/{row.run_id}/input" if row.field_places else row.to_place
    apply(db, rows)
    return db.sql(
        "SELECT r.*, d.input, d.labels FROM @schema@.agent_runs r JOIN @schema@.run_data d USING (run_id)"
        " WHERE r.task_id LIKE 'failure:%%' ORDER BY r.created_at"
    )


def fail(db, how):
    """Makes a new task fail, and returns its run's ID."""
    deadline = db.one("SELECT clock_timestamp()") if how == "deadline_exceeded" else None
    fields = {"tenant": "acme", "priority": 4, "labels": {"a": "b"}, "input": {"order": 7}}
    [submitted] = db.submit(task="t", max_attempts=1, deadline=deadline, **fields)
    if how == "deadline_exceeded":
        db.sweep()
        return submitted.run_id
    [run] = claim(db)
    if how == "attempts_exhausted":
        db.expire(run.run_id)
        db.sweep()
    else:
        commit(db, run, output={"reason": how}, **{"finish": "failed"} if how == "own" else {"retry_ms": 1})
    return run.run_id


@pytest.mark.parametrize("how", ["own", "last_attempt", "attempts_exhausted", "deadline_exceeded"])
def test_every_failure_starts_the_hook_once(db, how):
    declare(db, on_failure="alert")
    declare(db, "alert", max_attempts=9)
    run_id = fail(db, how)
    stale = due(db)
    assert stale[0].field_places == {"input": f"run/{run_id}/input", "failure": f"run/{run_id}/output"}
    start_hooks(db)
    [hook] = start_hooks(db, stale)
    assert (hook.task_id, hook.handler, hook.tenant_id) == (f"failure:{run_id}", "alert", "acme")
    assert (hook.priority, hook.labels, hook.max_attempts, hook.deadline) == (4, {"a": "b"}, 9, None)
    assert hook.input.pop("failure")["reason"] == how
    assert hook.input == {"task_id": "t", "run_id": str(run_id), "handler": "plan", "input": {"order": 7}}


def test_a_retry_that_fails_starts_another_hook_but_no_other_ending_does(db):
    declare(db, on_failure="undeclared")
    first = fail(db, "own")
    start_hooks(db)
    db.retry(task="t", tenant="acme")
    commit(db, claim(db, handlers=["plan"])[0], finish="failed", output={})
    assert due(db)[0].field_places["input"] == f"run/{first}/input"
    db.submit({"task": "ok"}, {"task": "again"}, {"task": "cancelled"})
    runs = {run.task_id: run for run in db.claim("pod", handlers=["plan"])}
    commit(db, runs["ok"], finish="succeeded")
    commit(db, runs["again"], retry_ms=1000, output={})
    db.cancel(task="cancelled")
    assert [hook.status for hook in start_hooks(db)] == ["pending", "pending"]


@pytest.mark.parametrize("nested", [False, True])
def test_a_hook_does_not_repeat_the_rollback(db, nested):
    declare(db, on_failure="alert")
    declare(db, "alert")
    db.submit({"task": "t"})
    [run] = claim(db)
    charge = effect(db, run, "charge")
    commit(db, run, finish="failed", output={})
    start_hooks(db)
    [hook] = claim(db)
    hook = child(db, hook) if nested else hook
    mail, refund = (intent(hook, tool, tool=tool) for tool in ("mail", "refund"))
    commit(db, hook, intents=[mail, refund])
    db.sql("SELECT @schema@.review_held_calls()")
    assert [db.operation(one["operation_id"]).approval for one in (mail, refund)] == [None, "pending"]
    assert db.one("SELECT @schema@.held_for(%s) #>> '{0,operation_id}'", refund["operation_id"]) == charge


@pytest.mark.parametrize("option", ["fresh", "allow_after_hook"])
@pytest.mark.parametrize("nested", [False, True])
def test_a_retry_does_not_build_on_work_that_a_hook_may_undo(db, nested, option):
    declare(db, on_failure="alert")
    db.submit({"task": "t"})
    [parent] = claim(db)
    run = child(db, parent) if nested else parent
    effect(db, run, "charge")
    commit(db, run, finish="failed", output={})
    if nested:
        db.cancel(task="t")
        drain(db)
    for mode in ({}, {"resume": True}, {"from_step": "ship"}):
        [refused] = db.retry(task="t", **mode)
        assert refused.outcome == "not_allowed" and f"failure:{run.run_id}" in refused.warning
    assert db.retry(task="t", **{option: True})[0].outcome == "created"


def test_hooks_that_name_each_other_do_not_loop(db):
    declare(db, on_failure="alert")
    declare(db, "alert", on_failure="plan")
    fail(db, "own")
    start_hooks(db)
    commit(db, claim(db)[0], finish="failed", output={})
    assert [hook.status for hook in start_hooks(db)] == ["failed"]


def test_an_older_pod_leaves_the_hook_and_erasure_covers_it(db):
    declare(db, on_failure="alert")
    fail(db, "own")
    publish(db)
    assert apply(db, due(db)) == 0
    assert call(db, "erase_task", tenant="acme", task="t")["outcome"] == "task_active"
    start_hooks(db)
    commit(db, claim(db)[0], finish="succeeded")
    publish(db)
    assert call(db, "erase_task", tenant="acme", task="t")["tasks"] == 2
    assert start_hooks(db)[0].input == {"$erased": True}


def test_a_submission_without_a_limit_gets_the_handlers(db):
    miss_three(db)
    declare(db, max_attempts=7)
    db.submit({"task": "own", "max_attempts": 3}, {"task": "declared", "max_attempts": None})
    db.sql("SELECT @iface@.enqueue('plan', task_id => 'sql')")
    limits = {run.task_id: run.max_attempts for run in claim(db)}
    assert (limits.pop("own"), list(limits.values())) == (3, [7, 7, 7])
    assert define(db).schedule["max_attempts"] == 7


def step(db, run, **fields):
    [done] = db.commit(item(run, "pod", **fields), dispatcher="pod")
    assert done.outcome == "ok", done
    run.revision = done.revision
    return done


def statuses(db):
    return {row.step_id: row.status for row in db.sql("SELECT step_id, status FROM @schema@.tool_operations")}


def approve(db, operation):
    query = {"operation": operation["operation_id"], "digest": operation["digest"], "by": "ann", "reason": "checked"}
    return call(db, "admin_decide_approval", decision="approved", **query)["outcome"]


def guarded(run, name):
    return intent(run, name, declaration={"approval": "required"})


def test_only_the_named_calls_that_wait_for_approval_are_withdrawn(db):
    db.submit({"task": "a"}, {"task": "b"})
    run, other = claim(db)
    lost, approved = guarded(run, "lost"), guarded(run, "approved")
    step(db, run, intents=[lost, approved, guarded(run, "kept"), intent(run, "plain")])
    step(db, other, intents=[guarded(other, "foreign")])
    assert approve(db, approved) == "ok"
    db.sql("DELETE FROM @schema@.run_notices")
    step(db, run, withdraw="lost approved plain foreign absent")
    assert [name for name, status in statuses(db).items() if status == "cancelled"] == ["lost"]
    assert db.one("SELECT array_agg(run_id) FROM @schema@.run_notices") == [run.run_id]
    assert (approve(db, lost), db.one("SELECT count(*) FROM @schema@.pending_approvals")) == ("terminal", 2)


@pytest.mark.parametrize("stay", [True, False])
def test_a_withdrawal_ends_the_wait_of_its_own_commit(db, stay):
    db.submit(task="a")
    [run] = claim(db)
    lost = guarded(run, "lost")
    done = step(db, run, intents=[lost], waits=[lost["operation_id"]], wait_mode="any", stay=stay, withdraw="lost")
    assert (done.woke_reason, done.live) == ("operations", stay)


def test_an_approval_and_a_withdrawal_have_one_winner(db):
    db.submit(*[{"task": f"t{n}"} for n in range(10)])
    operator = db.another()
    with concurrent.futures.ThreadPoolExecutor() as pool:
        for run in claim(db):
            contested = guarded(run, "pay")
            step(db, run, intents=[contested])
            approval = pool.submit(approve, operator, contested)
            step(db, run, withdraw="pay")
            outcome = approval.result(), db.operation(contested["operation_id"]).status
            assert outcome in (("ok", "prepared"), ("terminal", "cancelled"))
    operator.close()


def pause(db, paused):
    db.sql("SELECT @iface@.handler_pause('plan', %s, 'ann', 'incident')", paused)


def test_the_calls_and_children_of_a_paused_handler_wait_for_the_resume(db):
    declare(db)
    declare(db, "other")
    db.sql("SELECT @iface@.register('{tool}', '{pay}', '{d}', %s, 'pod')", [Jsonb({})])
    db.submit({"task": "a"}, {"task": "b", "handler": "other"})
    runs = {run.task_id: run for run in claim(db)}
    pause(db, True)
    held = intent(runs["a"], "held", claim_ms=1000)
    child = intent(runs["a"], "child", tool="holdfast.task", declaration={"handler": "other"})
    free = intent(runs["b"], "free", claim_ms=1000)
    db.commit(item(runs["a"], "pod", intents=[held, child]), item(runs["b"], "pod", intents=[free]), dispatcher="pod")
    db.sweep()
    drain(db)
    assert (db.dispatch("pod"), db.dispatch("pod", held["operation_id"])[0].outcome) == ([], "not_ready")
    assert statuses(db) == {"held": "prepared", "child": "prepared", "free": "dispatching"}
    assert db.one("SELECT @schema@.explain_operations(%s)", [held["operation_id"]])["reason"] == "paused"
    pause(db, False)
    db.sweep()
    drain(db)
    assert [row.operation_id for row in db.dispatch("pod")] == [held["operation_id"]]
    assert (statuses(db)["child"], db.one("SELECT count(*) FROM @schema@.paused_calls")) == ("dispatching", 0)


def test_a_child_that_is_retried_under_another_key_waits_for_its_cancelled_run(db):
    declare(db)
    db.submit(task="parent")
    [parent] = claim(db)
    child = intent(parent, "child", tool="holdfast.task", declaration={"handler": "plan", "concurrency_key": "old"})
    commit(db, parent, intents=[child])
    [first] = claim(db)
    commit(db, parent, finish="failed")  # the retry of a cancelled parent would itself wait for the child
    drain(db)
    db.retry(task="parent", stop=False)
    spawn(db, claim(db)[0], "child", concurrency_key="new")
    assert claim(db) == []
    db.release(lease(first, "pod"))
    assert [run.prev_run_id for run in claim(db)] == [first.run_id]


def register_undo(db, run):
    commit(db, run, intents=[intent(run, "s.undo", tool="holdfast.undo", declaration={"compensate_tool": "release"})])


def keyed_parent(db, **options):
    declare(db, **options)
    db.submit({"task": "a", "concurrency_key": "k"}, {"task": "b", "concurrency_key": "k"})
    return claim(db)[0]


@pytest.mark.parametrize("depth", [1, 2])
def test_a_parent_keeps_its_key_until_its_descendants_have_stopped(db, depth):
    run = keyed_parent(db)
    for _ in range(depth):
        spawn(db, run, "child")
        [run] = claim(db)
    db.cancel(task="a")
    assert claim(db) == []
    db.release(lease(run, "pod"))
    assert [run.task_id for run in claim(db)] == ["b"]


@pytest.mark.parametrize("marked", [True, False])
@pytest.mark.parametrize("options", [{"detached": True}, {"concurrency_key": "k"}])
def test_a_detached_or_queued_child_does_not_keep_the_key(db, options, marked):
    spawn(db, keyed_parent(db), "child", **options)
    drain(db)
    if not marked:  # as stored before V0088
        db.sql("UPDATE @schema@.child_runs SET stopped = NULL")
    db.cancel(task="a")
    assert "b" in [run.task_id for run in claim(db)]


@pytest.mark.parametrize("by_parent", [True, False])
def test_a_parent_keeps_its_key_until_the_undos_of_its_child_are_sent(db, by_parent):
    parent = keyed_parent(db, rollback_on="failure")
    below = child(db, parent)
    register_undo(db, below)
    commit(db, below, finish="succeeded" if by_parent else "failed")
    drain(db)
    if by_parent:
        commit(db, parent, finish="failed")
    else:
        db.cancel(task="a")
        db.release(lease(parent, "pod"))
    assert claim(db) == []
    assert undo_all(db) == ["s.undo"]
    assert [run.task_id for run in claim(db)] == ["b"]


def test_an_undo_waits_for_a_cancelled_child_that_has_none(db):
    parent = keyed_parent(db)
    register_undo(db, parent)
    below = child(db, parent)
    commit(db, parent, finish="failed")
    assert undo_all(db) == []
    db.release(lease(below, "pod"))
    assert undo_all(db) == ["s.undo"]
