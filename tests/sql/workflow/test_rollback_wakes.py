"""A rollback that waits for its own undo is not polled."""

import pytest
from retention_calls import start
from rollback_calls import effect, rollback
from verbs import answered, compensate, resolve, sent, undo_due
from workflow_calls import declare, drain

DUE_IN_S = "SELECT extract(epoch FROM due_at - clock_timestamp()) FROM @schema@.followups WHERE kind = 'rollback'"


@pytest.mark.parametrize("ending", ["succeeded", "failed_final", "resolved"])
def test_it_sleeps_until_the_undo_ends(db, ending):
    declare(db)
    run = start(db)
    effect(db, run, "pay")
    rollback(db, cancel=True)
    drain(db)
    [due] = undo_due(db)
    undo = compensate(db, {"operation_id": due.operation_id, "tool": due.undo_tool, "by": "on_cancel"})[0].operation_id
    drain(db)
    assert db.one(DUE_IN_S) > 3000
    if ending == "resolved":
        sent(db, undo)
        assert db.one(DUE_IN_S) > 3000
        resolve(db, {"operation_id": undo, "revision": db.operation(undo).revision, "verdict": "succeeded"})
    else:
        answered(db, db.dispatch("d1", undo)[0], verdict=ending)
    assert db.one(DUE_IN_S) <= 0.5
