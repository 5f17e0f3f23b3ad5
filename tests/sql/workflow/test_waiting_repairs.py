"""A run that waits after an error can be replaced, skipped, split or cancelled without losing or undoing work."""

import random
from concurrent.futures import ThreadPoolExecutor

import pytest
import retention_calls
from database import intent
from failing_calls import FAILURE, claim, count, declare, err, events
from flow_calls import elapse, submit, tasks
from mailbox_calls import end, send, shown
from rollback_calls import child, effect
from workflow_calls import call, commit

STOPS = {"ordered": True, "stop_on_failure": True}
CLEANS_UP = {"rollback_on": "cancel_or_failure", "on_failure": "plan"}


def redo(db, task, **options):
    return db.retry(task=task, from_step="s", stop=False, **options)[0]


def members(db, batch):
    return db.one(
        "SELECT array_agg(task_id ORDER BY position) FROM @schema@.members_of(%s) JOIN @schema@.agent_runs USING (run_id)",
        batch.run_id,
    )


@pytest.mark.parametrize("flow", [None, {"ordered": True}, STOPS, STOPS | {"entity": True}], ids=str)
def test_the_retry_keeps_the_key_and_the_effects(db, flow):
    declare(db, flow, **CLEANS_UP)
    submit(db, "a0", "a1", concurrency_key=None if flow else "a")
    [run] = claim(db)
    charge = effect(db, run, "charge")
    for _ in range(2):
        err(db, run)
        assert redo(db, "a0").outcome == "created"
        [run] = claim(db)
        assert run.task_id == "a0" and db.operation(effect(db, run, "charge")).adopted_from == charge
    found = call(db, "admin_lookup", run=str(run.first_run_id), follow=1)
    assert found["run"]["run_id"] == str(run.run_id)
    commit(db, run, finish="succeeded", output={"n": 1})
    [after] = claim(db)
    assert events(db, "a0") == ["started", "continued"] * 2 + ["started", "succeeded"]
    assert (after.task_id, count(db, "rollbacks")) == ("a1", 0)
    if flow and "entity" in flow:
        assert after.entity_state["output"] == {"n": 1}


def test_the_parent_gets_the_result_of_the_retry(db):
    declare(db)
    submit(db, "a")
    [parent] = claim(db)
    run = child(db, parent)
    err(db, run)
    assert redo(db, run.task_id).warning is None
    commit(db, *claim(db), finish="succeeded", output={"n": 1})
    claim(db)
    assert db.operation(intent(parent, "child")["operation_id"]).result == {"n": 1}
    end(db, parent)
    retention_calls.publish(db)
    retention_calls.purge(db)
    assert count(db, "agent_runs") == 0


def test_the_retry_gets_the_waiting_signals_once_the_lease_has_ended(db):
    declare(db)
    send(db, "first", "second")
    [run] = claim(db)
    err(db, run, stay=True)
    assert redo(db, "t").outcome == "created" and claim(db) == []
    db.expire(run.run_id)
    assert shown(*claim(db)) == ["first", "second"]


def test_only_an_operator_replaces_an_open_run(db):
    declare(db)
    submit(db, "a")
    err(db, *claim(db))
    assert [db.retry(task="a", fresh=fresh)[0].outcome for fresh in (False, True)] == ["task_active"] * 2
    assert db.retry(task="a", fresh=True, decisions=[])[0].outcome == "created"


@pytest.mark.parametrize("why", ["executing", "child", "unsettled", "not waiting"])
def test_every_repair_is_refused_while_work_is_open(db, why):
    declare(db, {"batch_size": 2})
    submit(db, "a0", "a1")
    [run] = claim(db)
    if why in ("child", "unsettled"):
        tool = {"tool": "holdfast.task", "declaration": {"handler": "plan"}} if why == "child" else {}
        commit(db, run, intents=[intent(run, "x", **tool)])
    if why == "not waiting":
        commit(db, run, wait_ms=1000)
    else:
        err(db, run)
    if why == "executing":
        call(db, "admin_retry_now", task=run.task_id)
        claim(db)
    before = db.run(run.run_id)
    refused = redo(db, run.task_id)
    assert refused.outcome == "task_active" and why in refused.warning
    for repair in "admin_skip", "admin_split":
        answer = call(db, repair, task=run.task_id)
        assert answer["outcome"] == "not_allowed" and why in answer["detail"]
    assert db.run(run.run_id) == before


@pytest.mark.parametrize("repair", ["retry", "admin_skip", "admin_split"])
def test_a_repair_sees_the_lease_that_it_waited_for(db, repair):
    declare(db, {"batch_size": 1})
    submit(db, "a")
    [run] = claim(db)
    err(db, run)
    call(db, "admin_retry_now", task=run.task_id)
    pod, operator = db.another(), db.another()
    pod.begin()
    assert len(pod.claim("pod")) == 1
    with ThreadPoolExecutor() as threads:
        answer = threads.submit(
            lambda: redo(operator, run.task_id) if repair == "retry" else call(operator, repair, task=run.task_id)
        )
        while not (answer.done() or db.one("SELECT pg_blocking_pids(%s)", operator.connection.info.backend_pid)):
            pass
        pod.end()
    assert "executing" in str(answer.result()) and db.run(run.run_id).status == "running"


@pytest.mark.parametrize("flow", [None, STOPS, STOPS | {"batch_size": 1}], ids=str)
def test_a_skip_frees_the_key_and_starts_nothing(db, flow):
    declare(db, flow, **CLEANS_UP)
    submit(db, "a0", "a1", concurrency_key=None if flow else "a")
    [run] = claim(db)
    effect(db, run, "charge")
    err(db, run)
    assert [call(db, "admin_skip", task="a0")["outcome"] for _ in range(2)] == ["ok", "duplicate"]
    [after] = claim(db)
    assert (members(db, after) or tasks([after])) == ["a1"] and count(db, "rollbacks") == 0
    assert (
        db.one("SELECT body FROM @schema@.outbox_events WHERE task_id = 'a0' AND type = 'run.failed'")["failure"]
        == FAILURE
    )
    assert call(db, "admin_runs", status="failed", bulk="retry")["items"] == []


@pytest.mark.parametrize("seed", range(4))
def test_repairs_of_ordered_batches_execute_each_good_input_once_and_in_order(db, seed):
    rng = random.Random(seed)
    declare(db, STOPS | {"batch_size": 4, "batch_wait_ms": 0})
    rows = [f"a{n}" for n in range(8)]
    bad, done = set(rng.sample(rows, 2)), []
    submit(db, *rows)
    while batches := claim(db):
        [batch] = batches
        inputs = members(db, batch)
        if bad.isdisjoint(inputs):
            done += inputs
            end(db, batch)
            continue
        err(db, batch)
        repair = rng.choice(["redo", "cancel", "split" if inputs[1:] else "skip"])
        if repair == "redo":
            assert redo(db, batch.task_id).outcome == "created"
            continue
        if repair == "cancel":
            db.cancel(task=min(bad.intersection(inputs)))
        assert call(db, "admin_skip" if repair == "skip" else "admin_split", task=batch.task_id)["outcome"] == "ok"
    assert done == [row for row in rows if row not in bad]
    assert all(events(db, row) == ["succeeded"] for row in done) and count(db, "flow_keys") == 0


def test_a_split_isolates_each_input_unless_the_batch_has_had_an_effect(db):
    declare(db, {"batch_size": 3})
    submit(db, "a0", "a1", "a2")
    err(db, *claim(db))
    db.cancel(task="a1")
    assert "--split" in call(db, "admin_cancel_undos", task="a1")["warning"]
    assert call(db, "admin_split", task="a0", dry_run=True)["outcome"] == "ok" and claim(db) == []
    call(db, "admin_split", task="a0")
    submit(db, "a3", "a4")
    alone = claim(db)
    elapse(db, 1)
    batches = alone + claim(db)
    assert sorted(members(db, batch) for batch in batches) == [["a0"], ["a2"], ["a3", "a4"]]
    effect(db, batches[0], "charge")
    err(db, batches[0])
    assert "charge has had an effect" in call(db, "admin_split", task=batches[0].task_id)["detail"]


@pytest.mark.parametrize("omit", [False, True])
@pytest.mark.parametrize("own", [False, True])
def test_a_cancellation_lists_or_omits_its_undos(db, omit, own):
    def register(run, name):
        commit(db, run, intents=[intent(run, name, tool="holdfast.undo", declaration={"compensate_tool": "release"})])

    def listed():
        return [undo["step_id"] for undo in call(db, "admin_cancel_undos", task="a", no_undo=omit)["undos"]]

    declare(db)
    submit(db, "a")
    [parent] = claim(db)
    if own:
        register(parent, "room")
    register(child(db, parent), "seat")
    expected = [] if omit else ["seat", "room"][: 1 + own]
    assert listed() == expected
    if omit:
        call(db, "admin_cancel_without_undos", task="a", request_id="r", source="test", by="ann")
    else:
        db.cancel(task="a")
    claim(db)
    assert (listed(), count(db, "rollbacks")) == (expected, int(not omit))
    assert count(db, "agent_runs WHERE status = 'cancelled'") == 2


def test_erasing_an_input_reaches_the_batch_that_was_split(db):
    declare(db, {"batch_size": 1, "key_by": None})
    submit(db, "a")
    [split] = claim(db)
    err(db, split)
    call(db, "admin_split", task="a")
    [own] = claim(db)
    end(db, own)
    claim(db)
    assert set(db.one("SELECT @schema@.task_family('default', 'a')")) == {"a", split.task_id, own.task_id}
    assert db.one("SELECT input FROM @schema@.run_data WHERE run_id = %s", split.run_id) == {"$dropped": True}
