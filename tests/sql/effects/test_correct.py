"""Correction of an operator's resolution."""

import pytest
from database import intent, item
from retention_calls import call, race, start
from verbs import answered, compensate, resolve, sent, told
from workflow_calls import claim, commit

UNDOABLE = {"compensate_tool": "refund"}


def resolved(db, verdict, finish="failed"):
    run = start(db)
    pay = intent(run, "pay", declaration=UNDOABLE)
    commit(db, run, intents=[pay])
    pay = pay["operation_id"]
    sent(db, pay)
    resolve(db, {"operation_id": pay, "revision": db.operation(pay).revision, "verdict": verdict, "result": "wrong"})
    if finish:
        commit(db, run, finish=finish)
    return pay


def correct(db, operation, verdict="succeeded", **fields):
    query = {"operation": operation, "revision": db.operation(operation).revision, "verdict": verdict, "by": "bob"}
    query |= {"reason": "typo", "evidence": {"seen": "line 7"}, "result": "right", "request": {"n": 1}} | fields
    found = call(db, "admin_correct", **query)
    return call(db, "admin_correct", target=found["operation_id"], **query) if found["outcome"] == "ok" else found


def planned_again(db, **fields):
    """The operation of a retry, which then fails."""
    assert db.retry(task="t")[0].outcome == "created"
    [run] = claim(db)
    pay = intent(run, "pay", **fields)
    [done] = db.commit(item(run, "pod", intents=[pay]))
    operation = db.operation(pay["operation_id"]) if done.outcome == "ok" else done.outcome
    db.cancel(task="t")
    return operation


def test_a_result_is_replaced_wherever_it_was_adopted(db):
    pay = resolved(db, "succeeded")
    copy = planned_again(db)
    assert correct(db, copy.operation_id)["detail"] == f"its result was adopted; correct {pay}"
    assert correct(db, pay, revision=1)["outcome"] == "stale"
    assert correct(db, pay, remote_id="p-7")["outcome"] == "ok"
    assert told(db, pay)[-1] == "operation.corrected"
    for operation in (db.operation(pay), db.operation(copy.operation_id), planned_again(db)):
        assert (operation.status, operation.result, operation.remote_id) == ("succeeded", "right", "p-7")
    decisions = db.sql("SELECT detail FROM @schema@.operation_evidence WHERE kind = 'manual' ORDER BY evidence_id")
    assert [(d.detail["who"], d.detail["result"]) for d in decisions] == [("ann", "wrong"), ("bob", "right")]


def test_a_call_that_did_not_happen_is_sent_by_a_retry(db):
    pay = resolved(db, "succeeded")
    assert correct(db, pay, "failed_final")["outcome"] == "ok"
    assert planned_again(db).status == "prepared"
    assert correct(db, pay)["outcome"] == "ok"
    assert planned_again(db).result == "right"


def test_a_call_that_did_happen_is_adopted_by_a_retry(db):
    pay = resolved(db, "failed_final")
    assert correct(db, pay, "failed_final")["outcome"] == "not_allowed"
    new = correct(db, pay)["operation_id"]
    assert (db.operation(pay).status, db.operation(new).external_key) == ("failed_final", pay)
    assert correct(db, pay)["detail"] == f"{new} has replaced it"
    assert planned_again(db, digest="sha256:2") == "intent_conflict"
    again = planned_again(db)
    assert (again.adopted_from, again.result) == (new, "right")
    assert correct(db, new, result="better")["outcome"] == "ok"
    assert compensate(db, {"operation_id": new, "tool": "refund"})[0].outcome == "registered"
    assert correct(db, new)["detail"] == "its effect is undone, or is about to be"


def test_a_response_of_the_service_is_not_corrected(db):
    run = start(db)
    commit(db, run, intents=[intent(run, "pay")])
    [claimed] = db.dispatch("d1")
    answered(db, claimed)
    commit(db, run, finish="failed")
    assert correct(db, claimed.operation_id)["outcome"] == "not_allowed"


def test_an_active_run_keeps_the_result_that_it_may_have_read(db):
    pay = resolved(db, "succeeded", finish=None)
    assert correct(db, pay)["outcome"] == "task_active"
    db.cancel(task="t")
    _, late = race(db, lambda other: other.retry(task="t"), lambda db: correct(db, pay))
    assert (late["outcome"], db.operation(pay).result) == ("task_active", "wrong")


@pytest.mark.parametrize("missing", ["by", "reason", "evidence"])
def test_it_needs_a_name_a_reason_and_evidence(db, missing):
    with pytest.raises(Exception, match="admin_correct"):
        correct(db, resolved(db, "succeeded"), **{missing: None})
