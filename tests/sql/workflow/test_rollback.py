"""Rollback of a task and its children."""

import random

import pytest
from database import intent, item
from retention_calls import call, publish, purge, race, start, transaction
from rollback_calls import UNDOABLE, child, effect, end, endings, report, retry, rollback, undo_all, undo_next
from verbs import answered, close_undo, compensate, resolve, sent
from workflow_calls import claim, commit, declare, drain

pytestmark = pytest.mark.usefixtures("both_rollback_engines")


@pytest.fixture
def run(db):
    declare(db)
    return start(db)


def test_effects_are_undone_newest_first_with_those_of_children(db, run):
    effect(db, run, "reserve")
    below = child(db, run)
    effect(db, below, "pay")
    grandchild = child(db, below)
    effect(db, grandchild, "fee")
    end(db, grandchild, "succeeded")
    end(db, below, "succeeded")
    effect(db, run, "mail", {})
    effect(db, run, "refused", verdict="failed_final")
    effect(db, run, "ship")
    effect(db, run, "unsent", verdict=None)
    assert rollback(db)["outcome"] == "task_active"
    preview = rollback(db, cancel=True, dry_run=True)["rollback"]
    assert [c["step_id"] for c in preview["calls"]] == ["ship", "mail", "fee", "pay", "reserve"]
    assert (db.run(run.run_id).status, report(db, run)) == ("running", None)

    assert rollback(db, cancel=True)["outcome"] == "cancelled"
    assert rollback(db)["outcome"] == "exists"
    assert undo_all(db) == ["ship", "fee", "pay", "reserve"]
    [event] = endings(db)
    assert (event["total"], event["undone"], event["kept"]) == (5, 4, 1)
    assert rollback(db)["outcome"] == "exists"
    assert undo_all(db) == [] and len(endings(db)) == 1
    assert db.one("SELECT count(*) FROM @schema@.followups") == 0


@pytest.mark.parametrize(
    ("verdict", "undone"), [("succeeded", ["pay", "reserve"]), ("failed_final", ["reserve"])], ids=["paid", "unpaid"]
)
def test_an_unknown_call_is_waited_for(db, run, verdict, undone):
    effect(db, run, "reserve")
    pay = effect(db, run, "pay", verdict=None)
    sent(db, pay)
    rollback(db, cancel=True)
    assert undo_all(db) == [] and endings(db) == []
    assert report(db, run)["waiting"]["reason"] == "unknown_operation"
    resolve(db, {"operation_id": pay, "revision": db.operation(pay).revision, "verdict": verdict})
    assert undo_all(db) == undone and len(endings(db)) == 1


@pytest.mark.parametrize(("said", "kept"), [("gone", 0), ("stands", 1)], ids=["gone", "stands"])
def test_a_failed_compensation_stops_it_until_an_operator_decides(db, run, said, kept):
    effect(db, run, "reserve")
    pay = effect(db, run, "pay")
    rollback(db, cancel=True)
    assert undo_next(db, "failed_final") == "pay"
    assert undo_all(db) == [] and endings(db) == []
    assert report(db, run)["waiting"]["reason"] == "compensation_failed"
    close_undo(db, pay, said)
    assert undo_all(db) == ["reserve"]
    assert endings(db)[0]["kept"] == kept


def test_a_child_that_was_retried_alone_is_waited_for(db, run):
    below = child(db, run)
    effect(db, below, "pay")
    end(db, below)
    end(db, run)
    db.retry(task=below.task_id)
    [again] = claim(db)
    rollback(db)
    assert undo_all(db) == []
    effect(db, again, "pay")
    effect(db, again, "ship")
    end(db, again)
    assert db.retry(task=below.task_id, allow_unsettled=True)[0].outcome == "unsettled_operations"
    assert undo_all(db) == ["ship", "pay"]


def test_a_detached_child_is_left_alone(db, run):
    below = child(db, run, detached=True)
    effect(db, below, "pay")
    rollback(db, cancel=True)
    assert undo_all(db) == []
    assert [c["state"] for c in endings(db)[0]["calls"]] == ["kept"]
    assert db.run(below.run_id).status == "running"


def test_a_retry_waits_for_the_end_and_adopts_only_what_remains(db, run):
    effect(db, run, "pay")
    mail = effect(db, run, "mail", {})
    end(db, run)
    rollback(db)
    [refused] = db.retry(task="t", allow_unsettled=True)
    assert (refused.outcome, refused.unsettled) == ("unsettled_operations", [])
    assert "rollback" in refused.warning
    undo_all(db)
    again = retry(db)
    assert db.operation(effect(db, again, "pay")).adopted_from is None
    assert db.operation(effect(db, again, "mail", {})).adopted_from == mail
    assert rollback(db, run=str(run.run_id))["outcome"] == "run_mismatch"


def test_a_retried_parent_runs_an_undone_child_again(db, run):
    below = child(db, run)
    effect(db, below, "pay")
    end(db, below, "succeeded")
    assert rollback(db, below.task_id)["outcome"] == "not_allowed"
    end(db, run)
    rollback(db)
    assert undo_all(db) == ["pay"]
    again = child(db, retry(db))
    assert again.prev_run_id == below.run_id
    assert db.operation(effect(db, again, "pay")).adopted_from is None


@pytest.mark.parametrize("change", ["nothing", "compensate", "correct", "retry"])
def test_a_retried_parent_notices_a_change_below_a_child(db, change):
    declare(db, kind="worker")
    run = start(db)
    commit(db, run, journal=[{"type": "start", "name": "child"}])
    middle = child(db, run)
    bottom = child(db, middle)
    pay = effect(db, bottom, "pay", verdict=None)
    sent(db, pay)
    resolve(db, {"operation_id": pay, "revision": db.operation(pay).revision, "result": "wrong"})
    for one, status in (bottom, "succeeded"), (middle, "succeeded"), (run, "failed"):
        end(db, one, status)
    if change == "compensate":
        [made] = compensate(db, {"operation_id": pay, "tool": "refund"})
        answered(db, db.dispatch("d1", made.operation_id)[0])
    elif change == "correct":
        query = {"operation": pay, "target": pay, "revision": db.operation(pay).revision, "verdict": "succeeded"}
        call(db, "admin_correct", **query, result="right", by="bob", reason="typo", evidence={"seen": "line 7"})
    elif change == "retry":
        db.retry(task=bottom.task_id)
        commit(db, claim(db)[0], finish="succeeded", output="newer")
    [planned] = call(db, "admin_retry_facts", task="t")["calls"]
    assert planned["state"] == ("remains" if change == "nothing" else "stale")
    again = retry(db)
    rewinds = [row["entries"][0].get("steps") for row in call(db, "admin_journal", run=str(run.run_id))["rows"][1:]]
    assert rewinds == ([] if change == "nothing" else [["child"]])
    step = intent(again, "child", tool="holdfast.task", declaration={"handler": "plan"})
    commit(db, again, intents=[step])
    if change == "nothing":
        assert claim(db) == [] and db.operation(step["operation_id"]).adopted_from
        return
    [middle] = claim(db)
    step = intent(middle, "child", tool="holdfast.task", declaration={"handler": "plan"})
    commit(db, middle, intents=[step])
    if change == "retry":
        assert claim(db) == [] and db.operation(step["operation_id"]).result == "newer"
    else:
        paid = db.operation(effect(db, claim(db)[0], "pay"))
        assert (paid.adopted_from, paid.result) == ((pay, "right") if change == "correct" else (None, None))


def test_a_retried_parent_waits_for_the_rollback_of_its_child(db, run):
    below = child(db, run)
    effect(db, below, "pay")
    end(db, below)
    end(db, run)
    again = retry(db)
    commit(db, again, intents=[intent(again, "child", tool="holdfast.task", declaration={"handler": "plan"})])
    rollback(db, below.task_id)
    db.sql("UPDATE @schema@.followups SET due_at = 'infinity' WHERE kind = 'rollback'")
    [start_child] = db.sql("SELECT * FROM @iface@.followups_due(10)")
    applied = db.one(
        "SELECT applied FROM @iface@.followups_apply(%s, %s, %s, '{\"{}\"}')",
        [start_child.id],
        [start_child.run_id],
        [start_child.to_place],
    )
    assert applied == 0


def test_an_effect_that_a_successful_retry_adopted_is_undone_once(db, run):
    effect(db, run, "pay")
    end(db, run)
    again = retry(db)
    effect(db, again, "pay")
    effect(db, again, "ship")
    end(db, again, "succeeded")
    assert rollback(db, cancel=True)["outcome"] == "already_terminal"
    assert rollback(db)["outcome"] == "ok"
    assert undo_all(db) == ["ship", "pay"]


def test_the_saga_of_the_internals_page_has_the_rows_that_it_shows(db, run):
    reserve = effect(db, run, "reserve")
    payment = child(db, run, "payment")
    charge = effect(db, payment, "charge")
    end(db, payment, "succeeded")
    effect(db, run, "ship", verdict="failed_final")
    end(db, run)
    again = retry(db)
    assert db.operation(effect(db, again, "reserve")).adopted_from == reserve
    adopting = intent(again, "payment", tool="holdfast.task", declaration={"handler": "plan"})
    commit(db, again, intents=[adopting])
    started = db.operation(adopting["operation_id"]).adopted_from
    effect(db, again, "ship", verdict="failed_final")
    end(db, again)
    assert db.one("SELECT @schema@.chain_family(%s)", again.run_id) == [run.run_id, payment.run_id]

    assert rollback(db)["outcome"] == "ok"
    assert undo_all(db) == ["charge", "reserve"]
    marked = db.sql("SELECT operation_id, undo_state FROM @schema@.tool_operations WHERE undo_state IS NOT NULL")
    states = {one.operation_id: one.undo_state for one in marked}
    assert states == {reserve: "registered", charge: "registered", started: "gone"}
    sent_undos = db.sql("SELECT step_id, run_id FROM @schema@.tool_operations WHERE compensates IS NOT NULL")
    senders = {one.step_id: one.run_id for one in sent_undos}
    assert senders == {"charge.compensate": payment.run_id, "reserve.compensate": run.run_id}
    ended = db.sql("SELECT run_id, reason FROM @schema@.rollbacks WHERE ended_at IS NOT NULL")
    reasons = {one.run_id: one.reason for one in ended}
    assert reasons == {again.run_id: None, payment.run_id: "its parent was rolled back"}
    assert [(event["total"], event["undone"], event["kept"]) for event in endings(db)] == [(2, 2, 0)]


@pytest.mark.parametrize("policy", [None, "cancel", "failure", "cancel_or_failure"])
def test_the_handler_option_starts_it(db, policy):
    declare(db, rollback_on=policy)
    undone = []
    for how in ("cancel", "failure", "deadline", "success"):
        run = start(db, how)
        effect(db, run, how)
        if how == "cancel":
            db.cancel(task=how)
        elif how == "deadline":
            db.sql("SELECT @schema@.fail_runs(now(), %s, '{deadline_exceeded}')", [run.run_id])
        else:
            end(db, run, "failed" if how == "failure" else "succeeded")
        undone += undo_all(db)
    assert undone == ["cancel"] * ("cancel" in str(policy)) + ["failure", "deadline"] * ("failure" in str(policy))


def test_a_cancelled_child_leaves_it_to_its_parent(db):
    declare(db, rollback_on="cancel")
    run = start(db)
    effect(db, child(db, run), "pay")
    rollback(db, cancel=True)
    drain(db)  # cancels the child
    assert undo_all(db) == ["pay"] and len(endings(db)) == 1


def test_nothing_happens_while_the_gate_is_closed(db, run):
    end(db, run)
    rollback(db)
    db.sql("UPDATE @schema@.control SET gate_closed = true")
    drain(db)
    assert (endings(db), report(db, run)["waiting"]["reason"]) == ([], "gate")


def test_a_locked_family_is_left_for_later(db, run):
    effect(db, run, "pay")
    end(db, run)
    rollback(db)
    with transaction(db) as other:
        other.sql("SELECT FROM @schema@.agent_tasks FOR NO KEY UPDATE")
        assert undo_all(db) == []
    assert undo_all(db) == ["pay"]


def test_a_retry_and_a_rollback_exclude_each_other(db, run):
    end(db, run)
    _, late = race(db, lambda other: other.retry(task="t"), rollback)
    assert late["outcome"] == "task_active"
    end(db, claim(db)[0])
    _, [late] = race(db, rollback, lambda db: db.retry(task="t"))
    assert late.outcome == "unsettled_operations"


def test_it_keeps_its_run_from_a_purge_and_an_erasure(db, run):
    effect(db, run, "pay")
    end(db, run)
    publish(db)
    rollback(db)
    assert purge(db) == 0
    assert call(db, "erase_task", task="t")["outcome"] == "unsettled_operations"
    undo_all(db)
    publish(db)
    assert call(db, "erase_task", task="t")["outcome"] == "ok"
    assert rollback(db)["outcome"] == "not_allowed"
    assert purge(db) == 1
    assert rollback(db)["outcome"] == "missing"


@pytest.mark.parametrize("ending", ["failed", "cancelled"])
def test_only_an_interrupted_run_leaves_its_failures_to_the_pod(db, ending):
    declare(db, kind="worker")
    run = start(db)
    commit(db, run, journal=[{"type": "start", "name": "pay"}])
    if ending == "failed":
        commit(db, run, finish="failed")
    else:
        db.cancel(task="t")
    expected = [] if ending == "failed" else [[{"type": "rewind", "interrupted": True}]]

    def appended(**query):
        return [row["entries"] for row in call(db, "admin_journal", run=str(run.run_id), **query)["rows"][1:]]

    assert (appended(), appended(inherited=True)) == ([], expected)
    db.retry(task="t")
    assert appended() == expected


@pytest.mark.parametrize(("kind", "rewinds"), [("worker", [["pay"], ["address"]]), ("exec", [])], ids=["sdk", "exec"])
def test_the_journal_of_an_sdk_task_is_rewound(db, kind, rewinds):
    declare(db, kind=kind)
    run = start(db)
    commit(db, run, journal=[{"type": "start", "name": "pay"}])
    effect(db, run, "pay")
    end(db, run)
    rollback(db)
    undo_all(db)
    assert db.retry(task="t", from_step="address", fresh=True)[0].outcome == "invalid"
    assert db.retry(task="t", from_step="address")[0].outcome == "created"
    rows = call(db, "admin_journal", run=str(run.run_id))["rows"]
    assert [row["entries"][0]["steps"] for row in rows[1:]] == rewinds


@pytest.mark.parametrize("seed", range(4))
def test_any_tree_is_undone_in_reverse(db, run, seed):
    dice, made = random.Random(seed), []

    def work(run, depth):
        for i in range(dice.randint(1, 4)):
            step = f"s{len(made)}-{i}"
            if depth < 3 and dice.random() < 0.4:
                below = child(db, run, step)
                work(below, depth + 1)
                end(db, below, dice.choice(["succeeded", "failed"]))
            elif dice.random() < 0.7:
                effect(db, run, step)
                made.append(step)
            else:
                effect(db, run, step, *dice.choice([({}, "succeeded"), (UNDOABLE, "failed_final")]))

    work(run, 0)
    assert db.commit(item(run, "pod", finish="failed"))[0].outcome == "ok"
    rollback(db)
    assert undo_all(db) == made[::-1] and len(endings(db)) == 1


def test_a_bulk_retry_counts_the_calls_that_it_repeats(db, run):
    def repeats(**options):
        return call(db, "admin_retry_facts", task="t", options={"in_bulk": True, "dry_run": True} | options)["repeats"]

    tool = db.operation(effect(db, run, "pay", {})).tool_name
    effect(db, run, "declined", {}, "failed_final")
    below = child(db, run)
    effect(db, below, "fee", {})
    end(db, below, "succeeded")
    end(db, run)
    assert (repeats(), repeats(fresh=True)) == (None, {tool: 2})
    db.retry(task="t", fresh=True)
    end(db, claim(db)[0])
    assert repeats() == {tool: 1}
