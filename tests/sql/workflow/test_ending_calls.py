"""What the answer of a failed or cancelled run says about its calls."""

import pytest
from database import intent
from retention_calls import start
from rollback_calls import child, effect, end, retry, rollback, undo_all
from verbs import answered, due, resolve, said, sent
from verbs import claim as claim_call
from workflow_calls import commit, declare


@pytest.fixture
def run(db):
    declare(db)
    return start(db)


def answer(db, run):
    return db.one("SELECT @schema@.ending_calls(%s)", run.run_id)


def outcomes(db, run):
    return {call["step_id"]: call["outcome"] for call in answer(db, run)["calls"]}


def plan(db, run, step, **members):
    one = intent(run, step, **{"capability": "none", "declaration": {}} | members)
    commit(db, run, intents=[one])
    return one["operation_id"]


def test_each_way_in_which_a_call_can_be_left(db, run):
    effect(db, run, "charged")
    effect(db, run, "declined", verdict="failed_final")
    plan(db, run, "queued")
    said(db, "record_not_sent", claim_call(db, plan(db, run, "unreachable"))[0])
    answered(db, claim_call(db, plan(db, run, "invalid"))[0], "failed_final", evidence={"fault": "request_refused"})
    claim_call(db, plan(db, run, "in_flight"))
    sent(db, plan(db, run, "lost"))
    claimed = sent(db, plan(db, run, "resolved"))
    resolve(db, {"operation_id": claimed.operation_id, "revision": claimed.revision + 1, "verdict": "failed_final"})
    assert answer(db, run) == {}
    db.cancel(task="t")
    assert outcomes(db, run) == {
        "charged": "succeeded",
        "declined": "refused",
        "queued": "not_sent",
        "unreachable": "not_sent",
        "invalid": "not_sent",
        "in_flight": "in_doubt",
        "lost": "in_doubt",
        "resolved": "refused",
    }
    assert "calls_truncated" not in answer(db, run)


def test_a_failed_repeatable_call_is_in_doubt_if_an_attempt_may_have_acted(db, run):
    def repeatable(step):
        return plan(db, run, step, capability="safe_to_repeat")

    answered(db, claim_call(db, repeatable("refused"))[0], "failed_final")
    answered(db, claim_call(db, repeatable("exhausted"))[0], "failed_final", evidence={"gave_up": "attempts_exhausted"})
    again = sent(db, repeatable("refused_later")).operation_id
    due(db, again)
    answered(db, claim_call(db, again, verb="claim_unknown")[0], "failed_final")
    sent(db, repeatable("called_off"))
    db.cancel(task="t")
    doubts = dict.fromkeys(["exhausted", "refused_later", "called_off"], "in_doubt")
    assert outcomes(db, run) == {"refused": "refused"} | doubts


def test_a_task_without_calls_has_an_empty_list(db, run):
    end(db, run)
    assert answer(db, run) == {"calls": []}


def test_a_retry_lists_the_effects_of_earlier_runs_once(db, run):
    charge = effect(db, run, "charge")
    effect(db, run, "ship", verdict="failed_final")
    end(db, run)
    second = retry(db)
    effect(db, second, "charge")
    plan(db, second, "notify")
    end(db, second)
    assert outcomes(db, second) == {"charge": "succeeded", "notify": "not_sent"}
    assert [call["operation_id"] for call in answer(db, second)["calls"]].count(charge) == 1
    assert outcomes(db, run) == {"charge": "succeeded", "ship": "refused"}


def test_an_undone_call_does_not_stand(db, run):
    effect(db, run, "charge")
    end(db, run)
    rollback(db)
    assert undo_all(db) == ["charge"]
    assert outcomes(db, run) == {"charge": "undone"}


def test_children_are_listed_by_their_calls_or_else_themselves(db, run):
    ended = child(db, run, "ended")
    effect(db, ended, "charge")
    end(db, ended, "succeeded")
    effect(db, child(db, run, "spawned", detached=True), "hidden")
    effect(db, child(db, run, "open"), "reserve")
    db.cancel(task="t")
    standing = dict.fromkeys(["charge", "spawned", "reserve"], "succeeded")
    assert outcomes(db, run) == standing | {"open": "in_doubt"}
    assert {call["step_id"] for call in answer(db, run)["calls"] if "child_task_id" in call} == {"spawned", "open"}


def test_a_long_list_keeps_the_calls_in_doubt(db, run):
    commit(db, run, intents=[intent(run, f"queued{n}") for n in range(100)])
    sent(db, plan(db, run, "lost"))
    db.cancel(task="t")
    assert answer(db, run)["calls_truncated"] and len(outcomes(db, run)) == 100
    assert outcomes(db, run)["lost"] == "in_doubt"
