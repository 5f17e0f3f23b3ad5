"""One effect is undone once, and not while a later run counts on it: whichever run's operation names it."""
import pytest

from database import intent, item
from operation_states import POLICIES, adopted, failed_undos, send_time_over, undo
from verbs import answered, claim, compensate, converge, planned, sent, undo_due, undo_refused

KEYED = {"capability": "idempotency_key",
         "declaration": POLICIES["remote_cancel"] | {"compensate_tool": "refund", "retention_ms": 600000}}


def retried(db, first):
    """Who allows what is unsettled: the step again, under the submission's key; (its run, the operation)."""
    [made] = db.retry(task=first.task_id, allow_unsettled=True)
    [new] = db.acquire("pod", made.run_id)
    one = intent(new, "s", external_key=f"default/{first.run_id}/s/1", **KEYED)
    [done] = db.commit(item(new, "pod", intents=[one]))
    assert done.outcome == "ok", done
    return new, one["operation_id"]


def in_doubt(db):
    """In doubt, of a run that was cancelled."""
    first, [one] = planned(db, "s", **KEYED)
    sent(db, one)
    db.cancel(run_id=first.run_id)
    return first, one


def test_what_a_later_run_has_under_the_same_key_is_not_undone(db):
    first, one = in_doubt(db)
    assert [u.operation_id for u in undo_due(db)] == [one]
    new, again = retried(db, first)
    assert undo_due(db) == []
    [no] = compensate(db, undo(one, "remote_cancel", "stop"))
    assert (no.outcome, no.detail) == ("not_allowed", "a later run has the same effect, under the same key")
    assert undo_refused(db, undo(one, "remote_cancel", "stop"))[0].outcome == "exists", "who was told so tells nobody"
    converge(db, {"operation_id": one})
    [no] = compensate(db, undo(one))
    assert (no.outcome, no.detail) == ("not_allowed", f"run {new.run_id} of the same submission depends on its effect")
    db.cancel(run_id=new.run_id)
    assert compensate(db, undo(one))[0].outcome == "registered", "nobody counts on it any more"


COMPENSATED = {"capability": "idempotency_key", "declaration": POLICIES["compensate"] | {"retention_ms": 600000}}


def cancelled_in_flight(db, first=None):
    """The effect of a cancelled run, which is learned of after that; with `first` under the key of that run's."""
    if first is None:
        run, [one] = planned(db, "s", **COMPENSATED)
    else:
        [made] = db.retry(task=first.task_id, allow_unsettled=True)
        [run] = db.acquire("pod", made.run_id)
        mine = intent(run, "s", external_key=f"default/{first.run_id}/s/1", **COMPENSATED)
        assert db.commit(item(run, "pod", intents=[mine]))[0].outcome == "ok"
        one = mine["operation_id"]
    sent(db, one)
    db.cancel(run_id=run.run_id)
    return run, one


def test_nobody_is_called_for_an_effect_that_is_undone_under_another_name(db):
    first, one = cancelled_in_flight(db)
    _, again = cancelled_in_flight(db, first)
    converge(db, {"operation_id": one}, {"operation_id": again})
    assert {u.operation_id for u in undo_due(db)} == {one, again}
    done, no = compensate(db, undo(one), undo(again))
    assert (done.outcome, no.outcome) == ("registered", "not_allowed")
    assert undo_refused(db, undo(again))[0].outcome == "exists"
    assert undo_due(db) == [] and failed_undos(db) == []


def test_a_person_is_called_for_an_effect_that_the_plan_itself_may_not_have_undone(db):
    """Whoever hears that its undoing failed is a run that has ended."""
    run, [one] = planned(db, "s", park=False, **COMPENSATED)
    sent(db, one)
    back = intent(run, "back", compensates=one)
    assert db.commit(item(run, "pod", revision=2, intents=[back]))[0].outcome == "ok"
    sent(db, back["operation_id"])
    db.cancel(run_id=run.run_id)
    converge(db, {"operation_id": one})
    [no] = compensate(db, undo(one))
    assert (no.outcome, no.detail) == ("not_allowed", f"{back['operation_id']} undoes it")
    assert undo_refused(db, undo(one))[0].outcome == "recorded"
    assert [row[0] for row in failed_undos(db)] == [one]


@pytest.mark.parametrize("succeeds", [True, False])
def test_an_effect_that_a_later_run_has_is_judged_at_its_end(db, succeeds):
    first, one = cancelled_in_flight(db)
    [made] = db.retry(task=first.task_id, allow_unsettled=True)
    [run] = db.acquire("pod", made.run_id)
    mine = intent(run, "s", external_key=f"default/{first.run_id}/s/1", **COMPENSATED)
    assert db.commit(item(run, "pod", intents=[mine]))[0].outcome == "ok"
    sent(db, mine["operation_id"])
    converge(db, {"operation_id": one}, {"operation_id": mine["operation_id"]})
    assert undo_due(db) == [], "its run goes on"
    assert undo_refused(db, undo(one))[0].outcome == "exists"
    if succeeds:
        assert db.commit(item(run, "pod", revision=2, finish="succeeded"))[0].outcome == "ok"
    else:
        db.cancel(run_id=run.run_id)
    assert [u.operation_id for u in undo_due(db)] == [one], "now it can be judged"
    [done] = compensate(db, undo(one))
    assert done.outcome == ("not_allowed" if succeeds else "registered"), done
    if succeeds:
        assert undo_refused(db, undo(one))[0].outcome == "exists"
    assert undo_due(db) == [] and failed_undos(db) == []


@pytest.mark.parametrize("reached", [True, False])
def test_the_remote_is_asked_to_cancel_under_the_last_name_of_what_it_may_have(db, reached):
    first, one = in_doubt(db)
    new, again = retried(db, first)
    if reached:
        sent(db, again)
    db.cancel(run_id=new.run_id)
    assert [u.operation_id for u in undo_due(db)] == [again if reached else one]


def test_what_its_remote_was_asked_to_cancel_is_done_again_under_another_key(db):
    """The remote would answer what it answered then, or that it is cancelled."""
    first, one = in_doubt(db)
    assert compensate(db, undo(one, "remote_cancel", "stop"))[0].outcome == "registered"
    _, again = retried(db, first)
    assert db.operation(again).external_key == again


def test_one_call_undoes_an_effect_once(db):
    one, new = adopted(db)
    db.cancel(run_id=new.run_id)
    done = compensate(db, undo(one), undo(f"default/{new.run_id}/s/1"))
    assert [(d.outcome, d.detail) for d in done] == [
        ("registered", None), ("not_allowed", "another item of this call names the same effect")]


def test_the_story_of_what_was_adopted_has_the_key_that_its_remote_knows(db):
    """`op compensate` tells it to the tool that undoes the effect."""
    one, new = adopted(db)
    assert db.one("SELECT story FROM @iface@.operation_story(%s)", f"default/{new.run_id}/s/1")["external_key"] == one


def test_a_run_is_later_whatever_the_clock_said(db):
    one, new = adopted(db)
    db.sql("UPDATE @schema@.agent_runs SET created_at = created_at - interval '1 hour' WHERE run_id = %s", new.run_id)
    assert compensate(db, undo(one))[0].outcome == "not_allowed"


def test_an_effect_is_not_compensated_beside_a_cancel_that_is_under_way(db):
    """Both could give the money back."""
    first, [one] = planned(db, "s", **KEYED)
    [c] = claim(db, one)
    db.cancel(run_id=first.run_id)
    send_time_over(db)
    [asked] = compensate(db, undo(one, "remote_cancel", "stop"))
    answered(db, c)
    assert compensate(db, undo(one))[0].detail == f"{asked.operation_id} undoes it"
    answered(db, claim(db, asked.operation_id)[0], "failed_final", digest="sha256:u")
    assert compensate(db, undo(one))[0].outcome == "registered"
