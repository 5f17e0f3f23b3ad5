"""The call that an undo reverses, and undos whose request has references to it."""

import pytest
from database import intent
from retention_calls import start
from rollback_calls import effect, end, rollback
from verbs import answered, compensate, undo_due
from workflow_calls import commit, declare, drain


@pytest.fixture
def run(db):
    declare(db, kind="worker")
    return start(db)


def undone(db, operation_id):
    return [row.operation_id for row in db.sql("SELECT * FROM holdfast_v1.undone_values(%s)", operation_id)]


def with_undo(db, run, **declaration):
    call = intent(run, "charge", declaration={})
    declaration = {"compensate_tool": "refund", "call": "charge"} | declaration
    undo = intent(run, "charge.undo", tool="holdfast.undo", declaration=declaration)
    commit(db, run, intents=[call, undo])
    answered(db, db.dispatch("d1", call["operation_id"])[0], "succeeded")
    return call["operation_id"], undo["operation_id"]


def test_an_undo_and_the_call_that_sends_it_lead_to_the_undone_call(db, run):
    call, undo = with_undo(db, run)
    end(db, run)
    [sent] = compensate(db, {"operation_id": undo, "tool": "refund", "by": "on_cancel"})
    assert undone(db, undo) == undone(db, sent.operation_id) == [call]
    assert undone(db, call) == undone(db, "missing") == []


def test_a_compensation_leads_to_its_effect(db, run):
    call = effect(db, run, "charge")
    end(db, run)
    rollback(db)
    drain(db)
    [sent] = compensate(db, {"operation_id": call, "tool": "refund", "by": "on_cancel"})
    assert undone(db, sent.operation_id) == [call]


def test_the_undo_of_a_step_has_no_call(db, run):
    undo = intent(run, "reserve.undo", tool="holdfast.undo", declaration={"compensate_tool": "release"})
    commit(db, run, intents=[undo])
    assert undone(db, undo["operation_id"]) == []


def test_only_a_pod_that_resolves_references_is_offered_them(db, run):
    _, undo = with_undo(db, run, references=True)
    end(db, run)
    assert undo_due(db) == []
    assert [row.operation_id for row in db.sql("SELECT * FROM holdfast_v1.undo_due(9, NULL, NULL, NULL, true)")] == [
        undo
    ]


def test_an_event_with_references_is_refused(db, run):
    _, undo = with_undo(db, run, references=True)
    db.sql(
        """UPDATE @schema@.tool_operations SET declaration = declaration || '{"compensate_tool": "holdfast.task/e"}'
              WHERE operation_id = %s""",
        undo,
    )
    end(db, run)
    assert db.operation(undo).undo_state == "refused"
    assert db.sql("SELECT FROM @schema@.tool_operations WHERE compensates = %s", undo) == []
