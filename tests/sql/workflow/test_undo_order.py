"""An undo follows the work that it undoes, and precedes any work that could replace it."""

from datetime import UTC, datetime, timedelta

import flow_calls
import pytest
import verbs
from database import intent, lease
from retention_calls import call, start
from rollback_calls import child, effect, end, endings, report, rollback, try_to_compensate, undo_all, undo_next
from verbs import answered, compensate, said, undo_due
from workflow_calls import apply, claim, commit, declare, drain, due, miss_three


@pytest.fixture
def run(db):
    declare(db, kind="worker")
    return start(db)


def register_undo(db, run, **declaration):
    declaration["compensate_tool"] = "release"
    commit(db, run, intents=[intent(run, "s.undo", tool="holdfast.undo", declaration=declaration)])


def fail_with_undo(db, run):
    register_undo(db, run)
    end(db, run)


def ids(runs):
    return [one.run_id for one in runs]


@pytest.mark.parametrize("depth", [0, 1, 2])
def test_a_parent_learns_of_a_failure_after_the_undos_below_it(db, run, depth):
    runs = [child(db, run)]
    for _ in range(depth):
        runs.append(child(db, runs[-1]))
    register_undo(db, runs[-1])
    end(db, runs[0])
    for one in runs[1:]:
        db.release(lease(one, "pod"))
    link = intent(run, "child")["operation_id"]
    assert db.operation(link).status == "dispatching"
    assert undo_all(db) == ["s.undo"]
    assert db.operation(link).status == "failed_final"


@pytest.mark.parametrize("options", [{}, {"concurrency_key": "other"}])
@pytest.mark.parametrize("ending", ["failure", "replacement", "child"])
def test_a_new_submission_waits_for_the_undos_of_its_task(db, run, ending, options):
    holder = child(db, run) if ending == "child" else run
    register_undo(db, holder)
    if ending != "replacement":
        commit(db, run, finish="failed")
    [second] = db.submit(task="t", cancel_previous=True, **options)
    assert (second.outcome, second.due, claim(db)) == ("created", False, [])
    waiting = call(db, "admin_run_details", runs=[str(second.run_id)])[str(second.run_id)]["waiting"]
    assert waiting["reason"] == "compensation" and str(run.run_id) in waiting["message"]
    db.release(lease(holder, "pod"))
    assert undo_all(db) == ["s.undo"]
    assert ids(claim(db)) == [second.run_id]


@pytest.mark.parametrize("ending", ["finished", "refused", "stalled"])
def test_a_new_submission_waits_for_compensations_only_while_they_advance(db, run, ending):
    effect(db, run, "reserve")
    effect(db, run, "pay")
    end(db, run)
    rollback(db)
    [second] = db.submit(task="t")
    assert (undo_next(db), claim(db)) == ("pay", [])
    if ending == "stalled":
        db.sql("UPDATE @schema@.rollbacks SET advanced_at = advanced_at - interval '1 minute'")
    else:
        undo_next(db, "succeeded" if ending == "finished" else "failed_final")
    drain(db)
    assert ids(claim(db)) == [second.run_id]


@pytest.mark.parametrize("verb", ["submit", "retry"])
def test_a_run_that_replaces_a_waiting_one_waits_too(db, run, verb):
    fail_with_undo(db, run)
    db.submit(task="t")
    db.cancel(task="t")
    [third] = getattr(db, verb)(task="t")
    assert claim(db) == []
    assert undo_all(db) == ["s.undo"]
    assert ids(claim(db)) == [third.run_id]


@pytest.mark.parametrize("options", [{}, {"concurrency_key": "other"}])
def test_a_waiting_submission_keeps_its_start_time(db, run, options):
    fail_with_undo(db, run)
    at = datetime.now(UTC) + timedelta(hours=1)
    db.submit(task="t", not_before=at, **options)
    timers = "SELECT array_agg(at) FROM @schema@.timers"
    assert (claim(db), db.one(timers)) == ([], None)
    undo_all(db)
    assert (claim(db), db.one(timers)) == ([], [at])


@pytest.mark.parametrize(
    "flow", [{"ordered": True}, {"key_rate_limit": 1, "key_rate_period_ms": 1, "key_rate_burst": 1}]
)
def test_a_submission_under_flow_control_waits_and_takes_no_token(db, run, flow):
    fail_with_undo(db, run)
    flow_calls.declare(db, flow=flow)
    flow_calls.submit(db, "t", "t2")
    assert flow_calls.tasks(flow_calls.claim(db)) == ([] if "ordered" in flow else ["t2"])
    assert undo_all(db) == ["s.undo"]
    flow_calls.elapse(db, 1)
    assert flow_calls.tasks(flow_calls.claim(db)) == ["t"]


def test_a_schedule_that_skips_overlaps_counts_the_undos(db):
    miss_three(db, overlap="skip", missed="all")
    apply(db, due(db))
    fail_with_undo(db, db.claim("pod")[0])
    assert (claim(db), db.one("SELECT skipped FROM @schema@.schedules")) == ([], 2)
    query = {"tenant": "default", "name": "s", "run": str(db.one("SELECT @schema@.new_run_id()")), "input": "{}"}
    assert call(db, "admin_run_schedule", **query)["outcome"] == "task_active"
    undo_all(db)
    assert call(db, "admin_run_schedule", **query)["outcome"] == "created"


@pytest.mark.parametrize(("detached", "undone"), [(True, ["s.undo"]), (False, [])])
def test_the_divergence_of_a_spawned_task_prevents_no_rollback(db, run, detached, undone):
    below = child(db, run, detached=detached)
    call(db, "give_back_run", run=str(below.run_id), owner="pod", epoch=below.epoch)
    end(db, claim(db)[0])
    fail_with_undo(db, run)
    assert undo_all(db) == undone


def linger(db, operation, ttl_ms, attempt=1):
    """Returns whether the attempt is overdue."""
    query = "SELECT @iface@.report_lingering(%s, %s::integer[], %s::bigint[])"
    return bool(db.sql(query, [operation], [attempt], [ttl_ms]))


def test_only_an_old_attempt_of_a_call_with_an_undo_is_overdue(db, run):
    operations = [effect(db, run, name, {}) for name in ("s", "irreversible")]
    register_undo(db, run, call="s")
    assert [linger(db, operation, 60000) for operation in operations] == [False, False]
    db.sql("UPDATE @schema@.lingering_calls SET since = since - interval '10 min'")
    assert [linger(db, operation, 60000) for operation in operations] == [True, False]


@pytest.mark.parametrize("added", [False, True])
def test_an_undo_that_is_added_after_an_attempt_was_abandoned_needs_an_operator(db, run, added):
    operation = effect(db, run, "s", {})
    if not added:
        register_undo(db, run, call="s")
    linger(db, operation, 60000)
    db.sql("UPDATE @schema@.lingering_calls SET since = since - interval '10 min'")
    linger(db, operation, 60000)
    db.sql("UPDATE @schema@.lingering_calls SET expires_at = now()")
    if added:
        register_undo(db, run, call="s")
    end(db, run)
    if added:
        assert "may still be executing" in try_to_compensate(db)
    assert undo_all(db) == ([] if added else ["s.undo"])


@pytest.mark.parametrize("repeated", [False, True])
def test_an_undo_that_is_added_to_a_repeated_safe_call_needs_an_operator(db, run, repeated):
    one = intent(run, "s", capability="safe_to_repeat", declaration={"max_attempts": 3})
    commit(db, run, intents=[one])
    [claimed] = db.dispatch("d1", one["operation_id"])
    if repeated:
        said(db, "record_unknown", claimed)
        [claimed] = verbs.claim(db, one["operation_id"], verb="claim_unknown")
    answered(db, claimed, "succeeded")
    register_undo(db, run, call="s")
    end(db, run)
    if repeated:
        assert "may still be executing" in try_to_compensate(db)
    assert undo_all(db) == ([] if repeated else ["s.undo"])


@pytest.mark.parametrize("ending", ["return", "expiry"])
def test_a_rollback_waits_for_every_timed_out_attempt(db, run, ending):
    linger(db, effect(db, run, "irreversible", {}), 60000)
    operation = effect(db, run, "s", {})
    register_undo(db, run, call="s")
    linger(db, operation, 60000)
    linger(db, operation, 60000, attempt=2)
    end(db, run)
    linger(db, operation, 0, attempt=2)
    assert undo_all(db) == [] and operation in report(db, run)["waiting"]["message"]
    if ending == "return":
        linger(db, operation, 0)
    else:
        db.sql("UPDATE @schema@.lingering_calls SET expires_at = now()")
    assert undo_all(db) == ["s.undo"]


def test_a_rollback_ends_after_a_timed_out_attempt_of_its_undo(db, run):
    fail_with_undo(db, run)
    operation = undo_due(db)[0].compensation_id
    linger(db, operation, 60000)
    assert (undo_all(db), endings(db)) == (["s.undo"], [])
    linger(db, operation, 0)
    assert (undo_all(db), len(endings(db))) == ([], 1)
    assert db.one("SELECT count(*) FROM @schema@.lingering_calls") == 0


def test_a_compensation_on_cancel_waits_for_a_timed_out_attempt(db, run):
    operation = effect(db, run, "s", {"on_cancel": "compensate", "compensate_tool": "refund"}, None)
    [claimed] = db.dispatch("d1", operation)
    db.cancel(task="t")
    linger(db, operation, 60000)
    answered(db, claimed, "succeeded")
    assert undo_all(db) == []
    linger(db, operation, 0)
    assert undo_all(db) == ["s"]


def test_a_claim_marks_only_a_call_that_undoes_another(db, run):
    operation = effect(db, run, "s", {}, verdict=None)
    [claimed] = db.dispatch("d1", operation)
    assert claimed.declaration == {}
    answered(db, claimed, "succeeded")
    register_undo(db, run, call="s")
    end(db, run)
    drain(db)
    [undo] = undo_due(db)
    [made] = compensate(db, {"operation_id": undo.operation_id, "tool": undo.undo_tool, "by": "on_cancel"})
    assert db.dispatch("d1", made.operation_id)[0].declaration["is_undo"] is True
