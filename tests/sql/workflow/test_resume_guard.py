"""A checkpoint that may rely on a reversed effect is not resumed."""

import pytest
from database import intent
from retention_calls import start
from rollback_calls import child, effect, end, rollback, undo_all, undo_next
from verbs import answered
from workflow_calls import claim, commit, declare


def resume(db, **options):
    [got] = db.retry(task="t", resume=True, **options)
    assert got.outcome != "not_allowed" or "without resume" in got.warning
    return got.outcome


@pytest.mark.parametrize("journal", [None, ["of a handler without an SDK"]])
@pytest.mark.parametrize("where", ["own", "adopted", "child"])
def test_a_compensation_prevents_a_resume(db, where, journal):
    declare(db)
    run = start(db)
    if where == "child":
        effect(db, below := child(db, run), "charge")
        end(db, below, "succeeded")
    else:
        effect(db, run, "charge")
    commit(db, run, checkpoint={"paid": True}, journal=journal)
    end(db, run)
    if where == "adopted":
        assert resume(db) == "created"
        end(db, claim(db)[0])
    rollback(db)
    assert undo_all(db) == ["charge"]
    assert resume(db) == "not_allowed"
    assert db.retry(task="t")[0].outcome == "created"


def test_so_does_one_that_the_handler_has_sent(db):
    run = start(db)
    refund = intent(run, "refund", compensates=effect(db, run, "charge"))
    commit(db, run, checkpoint={"paid": True}, intents=[refund])
    answered(db, db.dispatch("d1", refund["operation_id"])[0], "succeeded")
    end(db, run)
    assert resume(db) == "not_allowed"


@pytest.mark.parametrize("path", ["short", "general"])
@pytest.mark.parametrize(
    ("before", "after", "outcome"),
    [
        ({"page": 1}, {"page": 2}, "created"),
        ({"page": 2}, {"page": 2}, "not_allowed"),
        ({"page": 2}, None, "not_allowed"),
    ],
)
def test_a_planned_reversal_counts_until_the_checkpoint_changes(db, path, before, after, outcome):
    run = start(db)
    unlock = intent(run, "unlock", compensates=effect(db, run, "lock"))
    commit(db, run, checkpoint={"page": 0}, intents=[unlock])
    commit(db, run, checkpoint=before)
    answered(db, db.dispatch("d1", unlock["operation_id"])[0], "succeeded")
    if path == "general":
        db.sql("UPDATE @schema@.agent_runs SET plain = false")
    commit(db, run, checkpoint=after)
    end(db, run)
    assert resume(db) == outcome


def test_a_planned_reversal_does_not_excuse_a_later_rollback(db):
    run = start(db)
    effect(db, run, "charge")
    unlock = intent(run, "unlock", compensates=effect(db, run, "lock"))
    commit(db, run, intents=[unlock])
    answered(db, db.dispatch("d1", unlock["operation_id"])[0], "succeeded")
    commit(db, run, checkpoint={"paid": True})
    end(db, run)
    rollback(db)
    assert undo_all(db) == ["charge"]
    assert resume(db) == "not_allowed"


def test_without_a_checkpoint_nothing_relies_on_the_effect(db):
    effect(db, run := start(db), "charge")
    end(db, run)
    rollback(db)
    undo_all(db)
    assert resume(db) == "created"


def test_a_failed_compensation_is_still_a_question_for_an_operator(db):
    effect(db, run := start(db), "charge")
    commit(db, run, checkpoint={"paid": True})
    end(db, run)
    rollback(db)
    undo_next(db, "failed_final")
    assert resume(db) == "unsettled_operations"
    assert resume(db, allow_unsettled=True) != "created"
