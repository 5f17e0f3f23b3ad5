"""Submissions that join an open run, hooks after a cancellation, and calls that signal a task."""

import pytest
from database import SUBMIT_ITEM, arrays, intent, lease
from failover_calls import ago, ask, call, ended, listed, recover, run_id
from rollback_calls import child
from workflow_calls import claim, commit, declare, drain


def join(db, key, **fields):
    record = db.record(SUBMIT_ITEM, {"task": "t", "key": key, "own_key": True, "digest": key} | fields)
    return db.call("submit", **arrays(SUBMIT_ITEM, [record]), p_join=([True], "boolean[]"))[0]


def test_a_resent_join_starts_nothing(db):
    first, second = join(db, "a"), join(db, "b")
    assert (first.outcome, second.outcome, second.run_id) == ("created", "duplicate", first.run_id)
    assert db.one("SELECT body #> '{submission,joined}' FROM @schema@.outbox_events WHERE run_id = %s", first.run_id)
    assert join(db, "other", handler="other").detail["reason"] == "handler_mismatch"
    commit(db, claim(db)[0], finish="succeeded")
    assert join(db, "b").run_id == first.run_id
    assert join(db, "c").outcome == "created"


def test_a_recovery_restores_a_join_whose_run_has_ended(db):
    first, sent = join(db, "a"), ago(1)
    commit(db, claim(db)[0], finish="succeeded")
    db.sql("SELECT @iface@.gate_close('test', 'restored', true)")
    lost = {"tenant_id": "default", "task_id": "t", "source": f"tasks/0/700/{sent}", "joined": str(first.run_id)}
    ask(db, "failover_record", refusals=[lost])
    recover(db)
    for source in (f"tasks/0/700/{sent}", f"tasks/0/701/{sent}"):  # read again, and then resent
        assert join(db, "b", source=source).run_id == first.run_id


def start_hooks(db):
    db.sql(
        "SELECT @iface@.followups_apply(ARRAY[id], ARRAY[run], ARRAY['run/' || run || '/input'], ARRAY['{}'::jsonb]) "
        "FROM @schema@.followups, CAST(md5(subject) AS uuid) run WHERE kind = 'failure_hook'"
    )
    return db.one("SELECT count(*) FROM @schema@.agent_runs WHERE handler = 'hook'")


def test_the_hook_of_a_cancelled_run_waits_for_its_code(db):
    declare(db, on_failure="hook")
    db.submit(task="without")
    db.cancel(task="without")
    declare(db, on_failure="hook", on_cancel="hook")
    db.submit(task="t")
    [run] = claim(db)
    db.cancel(task="t")
    assert start_hooks(db) == 0
    db.release(lease(run, "pod"))
    assert start_hooks(db) == 1


RESTARTS = {
    "join": lambda db: db.cancel(task="t") and join(db, "again"),
    "submit": lambda db: db.cancel(task="t") and db.submit(task="t")[0],
    "cancel_previous": lambda db: db.submit(task="t", cancel_previous=True)[0],
    "retry": lambda db: db.cancel(task="t") and db.retry(task="t", stop=False)[0],
    "key": lambda db: db.cancel(task="t") and db.submit(task="t", concurrency_key="k")[0],
}


def begin(db, **declaration):
    declare(db, **declaration)
    db.submit(task="t")
    return claim(db)[0]


def started(db):
    return [run.run_id for run in claim(db, handlers=["plan"])]


def hooks(db):
    start_hooks(db)
    return claim(db, handlers=["hook"])


def why(db, run):
    return db.one("SELECT @schema@.explain_run(%s) ->> 'message'", run.run_id)


@pytest.mark.parametrize("how", RESTARTS)
def test_a_new_run_waits_for_the_hook_of_a_cancellation(db, how):
    old = begin(db, on_cancel="hook")
    new = RESTARTS[how](db)
    assert started(db) == []
    assert f"{old.run_id} has stopped" in why(db, new)
    db.release(lease(old, "pod"))
    assert started(db) == []
    [hook] = hooks(db)
    assert started(db) == []
    assert f"failure:{old.run_id}" in why(db, new)
    commit(db, hook, finish="succeeded")
    assert started(db) == [new.run_id]


def test_a_new_run_waits_for_every_earlier_hook_however_it_ends(db):
    old = begin(db, on_cancel="hook")
    db.cancel(task="t")
    db.release(lease(old, "pod"))
    [first] = hooks(db)
    join(db, "sent by the hook")
    new = RESTARTS["cancel_previous"](db)
    commit(db, hooks(db)[0], finish="failed")
    assert started(db) == []
    db.cancel(task=f"failure:{old.run_id}")
    assert started(db) == []
    db.release(lease(first, "pod"))
    assert started(db) == [new.run_id]


def test_a_new_run_waits_for_the_hook_of_a_child_but_not_of_a_failure(db):
    parent = begin(db, on_failure="alert", on_cancel="hook")
    part = child(db, parent)
    commit(db, parent, finish="failed")
    new = join(db, "again")
    drain(db)
    db.release(lease(part, "pod"))
    [hook] = hooks(db)
    assert started(db) == []
    commit(db, hook, finish="succeeded")
    assert started(db) == [new.run_id]


@pytest.mark.parametrize("hows", ["join", "submit", "cancel_previous", "join retry", "retry join"])
def test_a_new_run_waits_for_cancelled_code(db, hows):
    old = begin(db)
    *_, new = (RESTARTS[how](db) for how in hows.split())
    assert started(db) == []
    db.release(lease(old, "pod"))
    assert started(db) == [new.run_id]


def control(db, run, step, **target):
    call = intent(run, step, tool="holdfast.control", declaration=target, digest=f"sha256:{step}")
    commit(db, run, intents=[call])
    drain(db)
    return db.operation(call["operation_id"])


def test_a_retry_does_not_signal_again_and_holds_a_new_call(db):
    db.submit(task="sender")
    [run] = claim(db)
    db.submit({"task": "t", "handler": "other"}, {"task": "foreign", "tenant": "acme", "handler": "other"})
    assert control(db, run, "tell", task_id="t", signal="go").status == "succeeded"
    assert control(db, run, "stop", task_id="foreign").result["reason"] == "missing"
    commit(db, run, finish="failed")
    db.retry(task="sender")
    [run] = claim(db, handlers=["plan"])
    held = control(db, run, "quit", task_id="sender")
    assert (held.status, held.approval) == ("prepared", "pending")
    assert control(db, run, "tell", task_id="t", signal="go").adopted_from
    assert db.one("SELECT count(*) FROM @schema@.signals") == 1
    assert (db.run(run.run_id).status, db.operation(held.operation_id).status) == ("cancelled", "succeeded")


def test_a_recovery_repeats_or_lists_a_lost_signal(db):
    db.submit({"task": "open", "run_id": (sender := run_id(db))}, {"task": "target", "handler": "other"})
    finished, facts = run_id(db), {"tool": "holdfast.control", "result": None}
    recover(
        db,
        [ended(finished)],
        [call(finished, **facts), call(sender, "tell", task_id="open", digest="sha256:tell", **facts)],
    )
    [run] = claim(db, handlers=["plan"])
    assert control(db, run, "tell", task_id="target", signal="go").status == "succeeded"
    assert db.one("SELECT count(*) FROM @schema@.signals") == 1
    assert "writes_lost t" in listed(db)
