"""Order across deploys and retries, and the ways in which a key could stay blocked."""

import random

import pytest
import retention_calls
from database import intent
from flow_calls import HOUR, apply, claim, declare, elapse, submit, tasks
from rollback_calls import effect
from verbs import answered, resolve, said
from workflow_calls import commit, drain

ORDERED = {"ordered": True}
BY_ID = {"ordered": True, "key_by": "/id"}


def finish(db, task, status="succeeded", **fields):
    elapse(db, 1)
    [run] = claim(db)
    assert run.task_id == task
    commit(db, run, finish=status, **fields)
    claim(db, 0)


def reasons(db):
    return [row.r for row in db.sql("SELECT failure ->> 'reason' AS r FROM @schema@.run_data WHERE failure ? 'reason'")]


def retry_before(db, task, later):
    run = db.one("SELECT active_run_id FROM @schema@.agent_tasks WHERE task_id = %s", later)
    return db.retry(task=task, followed_by=run)[0].outcome


def spawn(db, run, key, **options):
    one = intent(run, key, tool="holdfast.task", body={"k": key}, declaration={"handler": "plan"} | options)
    commit(db, run, intents=[one], waits=[one["operation_id"]], wait_mode="all")
    drain(db)


def test_a_new_key_by_does_not_overtake_queued_runs(db):
    declare(db, ORDERED)
    submit(db, "a0", "a1")
    [first] = claim(db)
    submit(db, "a2", input={"k": "a", "id": "1"})
    stale = db.sql("SELECT * FROM @iface@.flow_due(500)")
    declare(db, BY_ID)
    apply(db, stale)
    submit(db, "b0", input={"k": "b", "id": "2"})
    submit(db, "renamed", input={"id": "3"})
    claim(db, 0)
    finish(db, "b0")
    assert "another key_by" in db.one(
        "SELECT @schema@.flow_limit(active_run_id) ->> 'detail' FROM @schema@.agent_tasks WHERE task_id = 'a2'"
    )
    commit(db, first, finish="succeeded")
    finish(db, "a1")
    elapse(db, 1)
    assert tasks(claim(db)) == ["a2", "renamed"]
    assert db.one("SELECT former_key_by FROM @schema@.flow_policies") == []


@pytest.mark.parametrize("mode", [ORDERED, {"debounce_ms": HOUR}, ORDERED | {"batch_size": 3}])
def test_order_holds_while_old_and_new_pods_declare_in_turn(db, mode):
    rng, running, executed = random.Random(3), [], {"a": [], "b": []}
    declare(db, mode)
    for n in range(100):
        if n < 24:
            declare(db, rng.choice([mode, mode | {"key_by": "/id"}, None]))
            key = rng.choice("ab")
            submit(db, f"{key}{n:02}", input={"k": key, "id": key * 2})
        elif not db.one("SELECT count(*) FROM @schema@.flow_runs WHERE state <> 'ended'"):
            break
        for run in claim(db):
            members = db.one(
                "SELECT array_agg(task_id ORDER BY position) FROM @schema@.flow_runs JOIN @schema@.agent_runs USING (run_id) "
                "WHERE %s IN (run_id, merged_into) AND batch_size IS NULL",
                run.run_id,
            )
            assert members[0][0] not in [key for key, _ in running]
            running.append((members[0][0], run))
            executed[members[0][0]] += members
        if running and (n >= 24 or rng.random() < 0.3):
            commit(db, running.pop(0)[1], finish="succeeded")
        elapse(db, 1)
        db.sql("UPDATE @schema@.flow_policies SET settles_at = now() + '1 day'")  # the rollout goes on
    assert executed["a"] + executed["b"] == sorted(executed["a"] + executed["b"])
    assert len(executed["a"] + executed["b"]) == 24


@pytest.mark.parametrize("flow", [None, {"key_rate_limit": 100, "key_rate_period_ms": 1000}])
def test_removed_order_ends_after_the_rollout(db, flow):
    declare(db, ORDERED)
    declare(db, flow)
    ordered = "SELECT declaration #> '{flow,ordered}' FROM @iface@.known('handler')"
    assert db.one(ordered)
    elapse(db, 1)
    claim(db)
    assert not db.one(ordered)
    submit(db, "a0", "a1")
    assert tasks(claim(db)) == ["a0", "a1"]


@pytest.mark.parametrize("purged", [False, True])
def test_a_superseded_retry_is_refused_unless_it_is_allowed(db, purged):
    declare(db, ORDERED)
    submit(db, "a0", "a1")
    finish(db, "a0", "failed")
    finish(db, "a1")
    if purged:
        db.sql("SELECT @schema@.purge_flow_runs(ARRAY[run_id]) FROM @schema@.agent_runs WHERE task_id = 'a1'")
    for fresh in (False, True):
        [refused] = db.retry(task="a0", fresh=fresh)
        assert refused.outcome == "not_allowed" and refused.warning.startswith("superseded")
    assert retention_calls.call(db, "admin_retry_facts", task="a0", options={})["refusal"]["warning"] == refused.warning
    db.retry(task="a0", allow_superseded=True)
    finish(db, "a0")


def test_a_retry_that_is_overtaken_before_it_is_queued_fails(db):
    declare(db, ORDERED)
    submit(db, "a0", "a1")
    commit(db, *claim(db), finish="failed")
    assert db.retry(task="a0")[0].outcome == "created"
    apply(db, [])
    finish(db, "a1")
    assert reasons(db) == ["superseded"]


@pytest.mark.parametrize(("call", "outcome"), [("read", "created"), ("save", "not_allowed")])
def test_a_failed_run_supersedes_only_with_a_call_that_the_retry_would_make(db, call, outcome):
    declare(db, ORDERED)
    submit(db, "a0", "a1")
    for step in ("read", call):
        [run] = claim(db)
        effect(db, run, step, {})
        commit(db, run, finish="failed")
    claim(db)
    assert retry_before(db, "a0", "a1") == outcome


@pytest.mark.parametrize("allowed", [False, True])
def test_a_retried_parent_needs_permission_for_a_superseded_child(db, allowed):
    declare(db, ORDERED)
    submit(db, "p0")
    spawn(db, *claim(db), "a")
    commit(db, *claim(db), finish="failed")
    drain(db)
    finish(db, "p0", "failed")
    submit(db, "a1")
    finish(db, "a1")
    db.retry(task="p0", allow_superseded=allowed)
    spawn(db, *claim(db), "a")
    assert (len(claim(db)), reasons(db)) == ((1, []) if allowed else (0, ["superseded"]))


@pytest.mark.parametrize("status", ["succeeded", "failed"])
def test_a_task_can_spawn_the_next_one_of_its_own_key(db, status):
    declare(db, ORDERED)
    submit(db, "a0")
    spawn(db, *claim(db), "a", detached=True)
    drain(db)
    finish(db, "a0", status)
    assert [run.task_id[:6] for run in claim(db)] == ["child:"]


def test_a_cancelled_run_keeps_its_key_while_its_call_is_in_progress(db):
    declare(db, ORDERED)
    submit(db, "a0", "a1")
    [run] = claim(db)
    [sent] = db.dispatch("d1", effect(db, run, "save", {}, None))
    db.cancel(task="a0")
    db.expire(run.run_id)
    assert claim(db) == []
    answered(db, sent, "succeeded")
    finish(db, "a1")


def test_an_input_that_a_malformed_one_replaced_does_not_follow_a_newer_one(db):
    declare(db, {"debounce_ms": HOUR})
    submit(db, "a0", "a1")
    claim(db)
    elapse(db, 1)
    [malformed] = claim(db)
    submit(db, "a2")
    claim(db)
    commit(db, malformed, finish="failed", output={"reason": "invalid_input"})
    finish(db, "a2")
    assert db.one("SELECT count(*) FROM @schema@.agent_runs WHERE status = 'succeeded'") == 2


def test_a_stream_of_malformed_inputs_ends(db):
    declare(db, {"debounce_ms": HOUR})
    submit(db, *(f"a{n}" for n in range(25)))
    claim(db)
    for n in range(24, 3, -1):
        finish(db, f"a{n}", "failed", output={"reason": "invalid_input"})
    assert reasons(db) == ["invalid_input"] * 25


@pytest.mark.parametrize(("wanted", "failures"), [("a", 1), ("ba", 1), ("bca", 1), ("bcd", 0)])
def test_one_child_of_a_cycle_of_keys_fails(db, wanted, failures):
    declare(db, ORDERED)
    submit(db, *"abc"[: len(wanted)])
    for run in claim(db):
        spawn(db, run, wanted["abc".index(run.task_id)])
    claim(db, 0)
    elapse(db, 1)
    claim(db, 0)
    assert reasons(db) == ["key_deadlock"] * failures


def test_a_cycle_through_a_concurrency_key_is_a_deadlock_only_if_every_slot_is_stuck(db):
    slot = {"concurrency_key": "slot", "concurrency_limit": 2}
    declare(db, ORDERED)
    submit(db, "a")
    submit(db, "b", "c", **slot)
    claim(db, 0)
    drain(db)
    a, b, c = sorted(claim(db), key=lambda run: run.task_id)
    spawn(db, a, "d", **slot)
    for run, failures in ((b, 0), (c, 2)):
        spawn(db, run, "a")
        claim(db, 0)
        elapse(db, 1)
        claim(db, 0)
        assert reasons(db) == ["key_deadlock"] * failures


@pytest.mark.parametrize("state", ["new", "forming", "sharing"])
def test_only_the_run_with_an_undecryptable_payload_fails(db, state):
    declare(db, ORDERED | {"batch_size": 2})
    submit(db, "a0", "a1")
    if state == "forming":
        apply(db, db.sql("SELECT * FROM @iface@.flow_due(500)"))
    elif state == "sharing":
        commit(db, *claim(db), finish="succeeded")
    run = db.one("SELECT run_id FROM @schema@.agent_runs WHERE task_id = 'a0'")
    for hours in (0, 1, 0):
        assert reasons(db) == []
        apply(db, [], [("unreadable", run, {"state": state, "detail": "no key"})])
        elapse(db, hours)
    assert reasons(db) == ["undecryptable"]
    if state != "sharing":
        commit(db, *claim(db), finish="succeeded")
    else:
        db.retry(task="a0")
    assert claim(db) == []
    done = db.one("SELECT count(*) FROM @schema@.agent_runs WHERE status = 'succeeded' AND task_id ^@ 'a'")
    assert done == (2 if state == "sharing" else 1)


@pytest.mark.parametrize("mode", [ORDERED, ORDERED | {"batch_size": 1}])
def test_runs_that_failed_after_the_same_step_are_retried_in_order(db, mode):
    declare(db, mode)
    submit(db, "a0", "a1")
    for _ in range(2):
        commit(db, *claim(db), finish="failed", journal=["read"])
    claim(db)
    assert [retry_before(db, task, "a1") for task in ("a0", "a1")] == ["created"] * 2
    for task in "a0", "a1":
        commit(db, *claim(db), finish="succeeded")
        claim(db, 0)
        assert (
            db.one("SELECT max(task_id) FROM @schema@.agent_runs WHERE status = 'succeeded' AND task_id ^@ 'a'") == task
        )


@pytest.mark.parametrize("steps", [("read", "save"), ("*", "*")], ids=["another step", "unreadable"])
def test_a_failed_run_keeps_its_key_until_its_steps_are_known(db, steps):
    declare(db, ORDERED)
    submit(db, "a0", "a1")
    for step in steps:
        commit(db, *claim(db), finish="failed", journal=[step])
        apply(db, [])  # finds the journal, which no pod has read yet
        assert apply(db, []) == 0 and db.claim("pod") == []
    claim(db)
    assert retry_before(db, "a0", "a1") == "not_allowed"


def test_a_cancelled_run_keeps_its_key_while_a_descendant_has_a_call_in_progress(db):
    declare(db, ORDERED)
    submit(db, "a0", "a1")
    for key in "bc":
        spawn(db, *claim(db), key)
    [grandchild] = claim(db)
    [sent] = db.dispatch("d1", effect(db, grandchild, "save", {}, None))
    db.cancel(task="a0")
    assert claim(db) == []
    drain(db)
    db.expire(grandchild.run_id)
    elapse(db, 1)
    assert claim(db) == []
    answered(db, sent, "succeeded")
    finish(db, "a1")


def unknown_call(db, run, capability="none"):
    one = intent(run, "save", capability=capability, declaration={"retention_ms": HOUR})
    commit(db, run, intents=[one], waits=[one["operation_id"]], wait_mode="all")
    [sent] = db.dispatch("d1", one["operation_id"])
    said(db, "record_unknown", sent)
    db.cancel(task=run.task_id)
    return sent


@pytest.mark.parametrize("caller", ["run", "child"])
def test_an_ended_run_keeps_its_key_until_an_unknown_call_is_settled(db, caller):
    declare(db, ORDERED)
    submit(db, "a0", "a1")
    if caller == "child":
        spawn(db, *claim(db), "b")
    sent = unknown_call(db, *claim(db))
    if caller == "child":
        drain(db)
        finish(db, "a0")
    assert claim(db) == []
    why = "SELECT @schema@.flow_limit(active_run_id) ->> 'detail' FROM @schema@.agent_tasks WHERE task_id = 'a1'"
    assert sent.operation_id in db.one(why)
    resolve(db, {"operation_id": sent.operation_id, "revision": db.operation(sent.operation_id).revision})
    finish(db, "a1")


@pytest.mark.parametrize("capability", ["idempotency_key", "none"])
def test_a_retry_that_accepts_an_unknown_call_waits_only_while_it_may_be_sent_again(db, capability):
    declare(db, ORDERED)
    submit(db, "a0", "a1")
    unknown_call(db, *claim(db), capability)
    db.retry(task="a0", allow_unsettled=True)
    if capability != "none":
        assert claim(db) == []
        db.sql("UPDATE @schema@.tool_operations SET first_sent_at = now() - interval '2 hours'")
    finish(db, "a0")


@pytest.mark.parametrize(
    "mode", [ORDERED, ORDERED | {"batch_size": 1}, ORDERED | {"batch_size": 3}, {"debounce_ms": HOUR}]
)
def test_a_later_run_that_started_supersedes_unless_it_is_retried_too(db, mode):
    declare(db, mode)
    submit(db, "a0", "a1", "a2", "a3")
    claim(db, 0)
    db.cancel(task="a3")  # it never starts
    elapse(db, 1)
    while runs := claim(db):
        commit(db, *runs, finish="failed")
    for later in "a0", "a1":
        before = reasons(db)
        outcome = retry_before(db, "a0", later)
        assert claim(db) == []
        assert sorted(reasons(db)) == sorted(before + {"created": ["superseded"], "not_allowed": []}[outcome])
    for task in "a0", "a1", "a2":
        assert retry_before(db, task, "a2") == "created"
        claim(db, 0)
        elapse(db, 1)
        commit(db, *claim(db), finish="succeeded")


@pytest.mark.parametrize("kind", ["call", "step"])
@pytest.mark.parametrize(
    ("later", "outcome"), [("b/read", "created"), ("b/save", "not_allowed"), ("c/read", "not_allowed")]
)
def test_the_effects_of_a_failed_child_count_as_its_parents(db, kind, later, outcome):
    declare(db, ORDERED)
    submit(db, "a0", "a1")
    for task, child, name in ("a0", "b", "read"), ("a1", *later.split("/")):
        spawn(db, *claim(db), child)
        [run] = claim(db)
        if kind == "call":
            effect(db, run, name, {})
        commit(db, run, finish="failed", journal=[name] if kind == "step" else None)
        drain(db)
        finish(db, task, "failed", journal=["own"])
    assert retry_before(db, "a0", "a1") == outcome


def test_a_run_from_before_the_order_was_declared_is_superseded(db):
    declare(db)
    submit(db, "a0", "b0")
    for run in claim(db):
        commit(db, run, finish="failed")
    declare(db, ORDERED)
    submit(db, "a1")
    finish(db, "a1")
    db.retry({"task": "a0"}, {"task": "b0"})
    assert (tasks(claim(db)), reasons(db)) == (["b0"], ["superseded"])
