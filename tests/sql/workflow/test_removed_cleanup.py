"""A rollback does not repeat cleanup that an earlier run did, after a deploy has replaced that code."""

import uuid

import pytest
from database import intent, item
from retention_calls import call, start
from rollback_calls import effect, end, force_plan, report, retry, rollback, try_to_compensate, undo_all, undo_next
from verbs import compensate
from workflow_calls import claim, commit, declare

SEALED = {"$sealed": 1}
PUBLISH = [
    {"type": "start", "kind": "event", "name": "$publish:refunds"},
    {"type": "reset", "names": ["$publish:refunds"]},
]


def steps(*names):
    return [{"type": "done", "kind": "step", "name": name} for name in names]


def deploy(db, build, **options):
    declare(db, kind="worker", **options)
    worker = {"worker": "app", "build": build, "handlers": ["plan"], "tools": [], "waits": []}
    call(db, "build_report", pod="pod", token=str(uuid.uuid4()), ttl_ms=60000, workers=[worker])


def fail_with(db, journal, rewind=None):
    deploy(db, "old")
    run = start(db)
    effect(db, run, "pay")
    commit(db, run, journal=journal)
    end(db, run)
    if rewind:
        db.sql("SELECT @schema@.rewind_journal(%s, %s)", run.run_id, [rewind])


def pay_with_undo(db, run):
    undo = intent(run, "pay.undo", tool="holdfast.undo", declaration={"compensate_tool": "refund", "call": "pay"})
    effect(db, run, "pay")
    commit(db, run, intents=[undo])
    return undo["operation_id"]


@pytest.mark.parametrize(("replacement", "planned"), [("undo", False), ("rollback_on", False), ("undo", True)])
@pytest.mark.parametrize(
    ("earlier", "rewind", "later", "named"),
    [
        (steps("quote", "repay"), "quote", steps("quote"), '"repay"'),
        (PUBLISH, None, steps("next"), '"$publish:refunds"'),
        ([{"type": "response", "name": "repay"}], None, steps("next"), '"repay"'),
        (steps("repay"), None, None, "has not replayed"),
        (SEALED, None, SEALED, "encrypted"),
        (steps("label"), None, steps("next"), None),
        (steps("label", "quote", "pack"), "quote", steps("quote", "pack"), None),
        (PUBLISH, None, PUBLISH, None),
    ],
)
def test_skipped_work_is_left_to_an_operator(db, replacement, planned, earlier, rewind, later, named):
    fail_with(db, earlier, rewind)
    deploy(db, "new", **{"rollback_on": "failure"} if replacement == "rollback_on" else {})
    run = retry(db)
    chosen = pay_with_undo(db, run) if replacement == "undo" else db.operation(effect(db, run, "pay")).adopted_from
    if later:
        commit(db, run, journal=later)
    commit(db, run, finish="failed")
    if planned:
        force_plan(db)
    if named:
        assert named in try_to_compensate(db)
        assert undo_all(db) == [] and report(db, run)["waiting"]["reason"] == "compensation_failed"
        assert compensate(db, {"operation_id": chosen, "tool": "refund"})[0].outcome == "registered"
    else:
        assert undo_all(db) == [db.operation(chosen).step_id]


def test_a_fresh_retry_undoes_its_own_effect_only(db):
    fail_with(db, steps("repay"))
    deploy(db, "new", rollback_on="failure")
    db.retry(task="t", fresh=True)
    [run] = claim(db)
    effect(db, run, "again")
    commit(db, run, journal=steps("next"))
    end(db, run)
    assert undo_next(db) == "again"
    assert '"repay"' in try_to_compensate(db)


def test_a_handler_without_a_journal_can_skip_a_call(db):
    declare(db)
    run = start(db)
    effect(db, run, "pay")
    effect(db, run, "repay", {})
    end(db, run)
    run = retry(db)
    pay_with_undo(db, run)
    end(db, run)
    assert '"repay"' in try_to_compensate(db)


@pytest.mark.parametrize("cause", ["the same build", "an operator", "a cancellation"])
def test_other_rollbacks_of_an_encrypted_retry_do_not_wait(db, cause):
    fail_with(db, SEALED)
    policy = {"the same build": "failure", "an operator": "never", "a cancellation": "cancel"}[cause]
    deploy(db, "old" if cause == "the same build" else "new", rollback_on=policy)
    run = retry(db)
    effect(db, run, "pay")
    if cause == "a cancellation":
        db.cancel(task="t")
    else:
        end(db, run)
    if cause == "an operator":
        rollback(db)
    assert undo_all(db) == ["pay"]


def test_an_undo_that_the_earlier_run_had_does_not_wait(db):
    deploy(db, "old")
    run = start(db)
    pay_with_undo(db, run)
    commit(db, run, journal=SEALED)
    end(db, run, "succeeded")
    run = retry(db)
    pay_with_undo(db, run)
    end(db, run)
    rollback(db)
    assert undo_all(db) == ["pay.undo"]


@pytest.mark.parametrize("defaults", ["0.5", "0.6"])
def test_a_step_named_after_the_undo_needs_an_operator_without_the_new_defaults(db, defaults):
    declare(db, defaults=defaults)
    run = start(db)
    pay_with_undo(db, run)
    run.revision = db.commit(item(run, "pod", notes={"tool_steps": ["refund:7"]}), dispatcher="d1")[0].revision
    end(db, run)
    if defaults == "0.6":
        assert undo_all(db) == ["pay.undo"]
    else:
        assert "a step or call named refund" in try_to_compensate(db)
