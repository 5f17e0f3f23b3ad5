"""A rollback of many effects follows a stored plan, so that each undo costs the same."""

import pytest
from database import intent, item, of_claim
from neighbour_work import buffers
from retention_calls import start, transaction
from rollback_calls import UNDOABLE, effect, end, endings, rollback, undo_all, undo_next
from verbs import answered, close_undo, compensate, undo_due
from workflow_calls import claim, commit, declare, drain

WIDE = 18


@pytest.fixture
def run(db):
    declare(db, kind="worker", defaults="0.7")
    return start(db)


def begin(db, run):
    """Returns the effects c0, c1, ..., of which the newest is already undone."""
    effects = [effect(db, run, f"c{n}") for n in range(WIDE)]
    rollback(db, cancel=True)
    assert undo_next(db) == f"c{WIDE - 1}"
    assert db.one("SELECT cardinality(plan) FROM @schema@.rollbacks") >= WIDE
    return effects


def newest_first(count, but=None):
    return [f"c{n}" for n in reversed(range(count)) if n != but]


def test_it_keeps_its_order_and_stops_at_a_failure(db, run):
    effect(db, run, "mail", {})
    effects = begin(db, run)
    assert undo_next(db, "failed_final") == "c16"
    assert undo_all(db) == []
    close_undo(db, effects[16], "gone")
    assert undo_all(db) == newest_first(16)
    [event] = endings(db)
    assert (event["total"], event["undone"], event["kept"]) == (WIDE + 1, WIDE, 1)
    assert db.one("SELECT plan FROM @schema@.rollbacks") is None


def test_an_operators_compensation_is_waited_for_and_not_repeated(db, run):
    effects = begin(db, run)
    [made] = compensate(db, {"operation_id": effects[14], "tool": "refund"})
    assert undo_all(db) == ["c16", "c15"]
    answered(db, db.dispatch("d1", made.operation_id)[0], "succeeded")
    assert undo_all(db) == newest_first(14)


def test_the_tasks_own_refund_counts_as_the_undo(db, run):
    effect(db, run, "first")
    own = intent(run, "own", tool="refund", digest="sha256:u")
    commit(db, run, intents=[own])
    answered(db, db.dispatch("d1", own["operation_id"])[0], "succeeded")
    begin(db, run)
    assert [undo_next(db) for _ in range(WIDE - 1)] == newest_first(WIDE - 1)
    drain(db)
    [due] = undo_due(db)
    [made] = compensate(db, {"operation_id": due.operation_id, "tool": "refund", "by": "on_cancel"})
    assert made.outcome != "registered"
    assert undo_all(db) == [] and len(endings(db)) == 1


@pytest.mark.parametrize("table", ["agent_runs", "tool_operations"])
def test_a_locked_effect_is_left_for_later(db, run, table):
    begin(db, run)
    with transaction(db) as other:
        other.sql(f"SELECT FROM @schema@.{table} FOR NO KEY UPDATE")
        drain(db)
    assert undo_due(db) == []
    assert undo_next(db) == "c16"


def test_work_after_a_request_goes_first_once_the_run_has_failed(db, run):
    for n in range(WIDE):
        effect(db, run, f"c{n}")
    commit(db, run, intents=[intent(run, "holdfast.rollback:1", tool="holdfast.rollback")])
    assert undo_next(db) == "c17"
    effect(db, run, "later")
    end(db, run)
    assert undo_all(db) == ["later", *newest_first(17)]


@pytest.mark.cost
@pytest.mark.parametrize("children", [False, True], ids=["calls", "children"])
def test_an_undo_costs_the_same_among_many_effects(db, run, children):
    def cost(parent, count):
        if children:
            started = {"tool": "holdfast.task", "declaration": {"handler": "plan"}}
            commit(db, parent, intents=[intent(parent, f"k{n}", **started) for n in range(count)])
            payers = [(below, ["pay"]) for below in claim(db, limit=count)]
        else:
            payers = [(parent, [f"c{n}" for n in range(count)])]
        for payer, steps in payers:
            commit(db, payer, intents=[intent(payer, step, declaration=UNDOABLE) for step in steps])
        while claims := db.dispatch("d1", tools=["pay"]):
            db.answer(*(of_claim(one, "d1") for one in claims))
        db.commit(*(item(payer, "pod", finish="succeeded") for payer, _ in payers))
        drain(db)
        rollback(db, task=parent.task_id, cancel=children)
        undone = [undo_next(db)]
        read = buffers(db, lambda: undone.append(undo_next(db)))
        assert all(undone)
        db.sql("DELETE FROM @schema@.followups")  # ends this rollback's part in the test
        return read

    few = cost(run, 20)
    assert cost(start(db, "many"), 200) < 1.5 * few
