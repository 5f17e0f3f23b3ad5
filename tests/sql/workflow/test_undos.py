"""Undos that a task registers, rollbacks that it requests, and compensations that it sends itself."""

import random

import pytest
from database import intent, item
from retention_calls import call, start
from rollback_calls import (
    UNDOABLE,
    child,
    effect,
    end,
    endings,
    report,
    retry,
    rollback,
    try_to_compensate,
    undo_all,
    undo_next,
)
from verbs import answered, close_undo, compensate, resolve, sent, undo_due
from workflow_calls import claim, commit, declare, drain

pytestmark = pytest.mark.usefixtures("both_rollback_engines")


@pytest.fixture
def run(db):
    declare(db, kind="worker")
    return start(db)


def undo(run, step, **declaration):
    return intent(run, f"{step}.undo", tool="holdfast.undo", declaration={"compensate_tool": "release"} | declaration)


def step(db, run, name):
    commit(db, run, intents=[undo(run, name)], journal=[{"type": "start", "name": f"{name}.undo"}])
    return undo(run, name)["operation_id"]


def call_with_undo(db, run, name, verdict="succeeded", declaration=None, digest="sha256:1"):
    one = intent(run, name, declaration=declaration or {}, digest=digest)
    commit(db, run, intents=[one, undo(run, name, call=name) | {"digest": digest}])
    if verdict and db.operation(one["operation_id"]).status == "prepared":
        answered(db, db.dispatch("d1", one["operation_id"])[0], verdict)
    return one["operation_id"]


def request(db, run, number=1):
    one = intent(run, f"holdfast.rollback:{number}", tool="holdfast.rollback")
    commit(db, run, intents=[one])
    return one["operation_id"]


def cancel(db):
    assert db.cancel(task="t")[0].outcome == "cancelled"


def expire_leases(db):
    db.sql("UPDATE @schema@.worker_leases SET expires_at = clock_timestamp() WHERE owner IS NOT NULL")


def rewound(db, run, field="steps"):
    rows = call(db, "admin_journal", run=str(run.run_id))["rows"]
    return {name for row in rows for entry in row["entries"] for name in entry.get(field, ())}


@pytest.mark.parametrize("ending", ["failure", "cancellation", "deadline", "crash loop"])
def test_every_bad_ending_runs_the_undos_newest_first(db, run, ending):
    step(db, run, "reserve")
    effect(db, run, "declared")
    call_with_undo(db, run, "charge")
    call_with_undo(db, run, "refused", "failed_final")
    call_with_undo(db, run, "unsent", None)
    if ending == "failure":
        end(db, run)
    elif ending == "cancellation":
        cancel(db)
        expire_leases(db)
    else:
        column = "deadline = now()" if ending == "deadline" else "attempts = max_attempts"
        db.sql(f"UPDATE @schema@.agent_runs SET {column}")
        expire_leases(db)
        db.acquire("other", run.run_id)
    assert undo_all(db) == ["charge.undo", "declared", "reserve.undo"]
    assert [(one["total"], one["undone"]) for one in endings(db)] == [(3, 3)]
    assert rewound(db, run) == {"charge", "declared", "reserve.undo"}


@pytest.mark.parametrize("ending", ["failure", "cancellation"])
def test_a_run_keeps_its_concurrency_key_until_its_undos_have_been_sent(db, ending):
    declare(db, kind="worker")
    db.submit({"task": "t", "concurrency_key": "k"}, {"task": "next", "concurrency_key": "k"})
    [run] = claim(db)
    step(db, run, "reserve")
    if ending == "failure":
        end(db, run)
    else:
        cancel(db)
        expire_leases(db)
    assert claim(db) == []
    assert undo_all(db) == ["reserve.undo"]
    assert [one.task_id for one in claim(db)] == ["next"]


def test_a_divergence_leaves_the_undos_to_a_later_run(db, run):
    step(db, run, "reserve")
    call(db, "give_back_run", run=str(run.run_id), owner="pod", epoch=run.epoch)
    end(db, claim(db)[0])
    assert undo_all(db) == []
    end(db, retry(db))
    assert undo_all(db) == ["reserve.undo"]


def test_a_success_keeps_its_undos_for_an_operator(db, run):
    commit(db, run, intents=[undo(run, "reserve")], finish="succeeded")
    assert undo_all(db) == []
    rollback(db)
    assert undo_all(db) == ["reserve.undo"]


def test_the_undo_of_a_step_waits_for_the_holder_of_a_cancelled_run(db, run):
    step(db, run, "reserve")
    cancel(db)
    assert undo_all(db) == []
    assert report(db, run)["waiting"]["reason"] == "step"
    expire_leases(db)
    assert undo_all(db) == ["reserve.undo"]


@pytest.mark.parametrize(("verdict", "undone"), [("succeeded", ["charge.undo"]), ("failed_final", [])])
def test_the_undo_of_a_call_waits_for_its_outcome(db, run, verdict, undone):
    charge = call_with_undo(db, run, "charge", None)
    sent(db, charge)
    cancel(db)
    expire_leases(db)
    assert undo_all(db) == [] and endings(db) == []
    resolve(db, {"operation_id": charge, "revision": db.operation(charge).revision, "verdict": verdict})
    assert undo_all(db) == undone and len(endings(db)) == 1


def test_a_call_with_an_undo_is_refunded_once(db, run):
    charge = call_with_undo(db, run, "charge", declaration=UNDOABLE)
    end(db, run, "succeeded")
    for operation, tool in (charge, "refund"), (undo(run, "charge")["operation_id"], "release"):
        assert compensate(db, {"operation_id": operation, "tool": tool})[0].outcome == "not_allowed"
    rollback(db)
    assert undo_all(db) == ["charge.undo"]
    assert rollback(db)["outcome"] == "exists"


@pytest.mark.parametrize("said", ["gone", "stands"])
def test_a_retry_repeats_a_call_only_if_its_undo_took_effect(db, run, said):
    charge = call_with_undo(db, run, "charge")
    end(db, run)
    assert undo_next(db, "failed_final") == "charge.undo"
    assert undo_all(db) == [] and endings(db) == []
    close_undo(db, undo(run, "charge")["operation_id"], said)
    assert undo_all(db) == []
    assert db.operation(charge).undo_state == (None if said == "stands" else "gone")
    again = retry(db)
    assert db.operation(call_with_undo(db, again, "charge")).adopted_from == (charge if said == "stands" else None)
    end(db, again)
    assert undo_all(db) == ["charge.undo"]


def test_a_call_that_failed_may_change_its_undo_in_a_retry(db, run):
    call_with_undo(db, run, "charge", "failed_final")
    end(db, run)
    again = retry(db)
    call_with_undo(db, again, "charge", digest="sha256:2")
    end(db, again)
    drain(db)
    assert [one.run_id for one in undo_due(db)] == [again.run_id]


def test_a_retry_can_add_an_undo_to_a_call_that_it_adopts(db, run):
    charge = effect(db, run, "charge", {})
    end(db, run)
    again = retry(db)
    assert db.operation(call_with_undo(db, again, "charge")).adopted_from == charge
    end(db, again)
    assert undo_all(db) == ["charge.undo"]
    assert db.operation(call_with_undo(db, retry(db), "charge")).adopted_from is None


def test_a_child_undoes_itself_only_if_it_fails(db, run):
    for name, status in ("good", "succeeded"), ("bad", "failed"):
        below = child(db, run, name)
        step(db, below, name)
        end(db, below, status)
    assert undo_all(db) == ["bad.undo"]
    step(db, run, "parent")
    end(db, run)
    assert undo_all(db) == ["parent.undo", "good.undo"]


def test_a_requested_rollback_covers_only_earlier_work(db, run):
    step(db, run, "reserve")
    below = child(db, run)
    effect(db, below, "pay")
    asked = request(db, run)
    effect(db, run, "later")
    later = child(db, run, "sibling")
    step(db, later, "own")
    commit(db, run, waits=[asked], wait_mode="any")
    assert undo_all(db) == [] and report(db, run)["waiting"]["reason"] == "child"
    end(db, later)
    assert undo_all(db) == ["own.undo"]
    end(db, below, "succeeded")
    assert undo_all(db) == ["pay", "reserve.undo"]
    assert db.operation(asked).status == "succeeded"
    [run] = claim(db)
    end(db, run, "succeeded")
    assert undo_all(db) == []
    retry(db)
    assert rewound(db, run, "undone") == {"reserve.undo", "child", "sibling", "holdfast.rollback:1"}
    assert rewound(db, run, "followed") == {"holdfast.rollback:1"}


@pytest.mark.parametrize("later", ["retry", "same run"])
def test_the_report_of_an_ended_rollback_leaves_out_later_work(db, run, later):
    call_with_undo(db, run, "charge")
    if later == "retry":
        end(db, run)
    else:
        request(db, run)
    assert undo_all(db) == ["charge.undo"]
    ended = report(db, run)
    call_with_undo(db, retry(db) if later == "retry" else run, "other")
    assert report(db, run) == ended and (ended["total"], ended["undone"]) == (1, 1)


@pytest.mark.parametrize("nested", [False, True])
def test_a_list_tells_a_success_after_a_rollback_from_one_that_was_undone(db, run, nested):
    def listed():
        return call(db, "admin_runs", task=own.task_id)["items"][0]["rollback"]

    own = child(db, run) if nested else run
    call_with_undo(db, own, "first")
    request(db, own)
    undo_all(db)
    call_with_undo(db, own, "second")
    end(db, own, "succeeded")
    assert listed() == "recovered"
    if nested:
        end(db, run)
    rollback(db)
    assert (undo_all(db), listed(), report(db, own)["undone"]) == (["second.undo"], "ended", 2)


def test_a_requested_rollback_outlives_the_run(db, run):
    effect(db, run, "reserve")
    pay = effect(db, run, "pay")
    asked = request(db, run)
    drain(db)
    revision = db.operation(asked).revision
    refused = db.sql("SELECT * FROM @iface@.cancel_operation(%s, %s, '{ann}', '{stuck}', '{1}')", [asked], [revision])
    assert refused[0].outcome == "not_allowed"
    [made] = compensate(db, {"operation_id": pay, "tool": "refund", "by": "on_cancel"})
    cancel(db)
    answered(db, db.dispatch("d1", made.operation_id)[0])
    assert undo_all(db) == ["reserve"] and len(endings(db)) == 1


@pytest.mark.parametrize("in_progress", [False, True])
def test_cancelling_with_a_rollback_ends_a_run_that_has_requested_one(db, run, in_progress):
    request(db, run)
    if not in_progress:
        assert undo_all(db) == []
    answer = rollback(db, cancel=True)
    assert (answer["outcome"], answer["status"]) == ("cancelled", "cancelled")


def test_a_rollback_after_a_requested_one_waits_for_a_call_in_flight(db, run):
    request(db, run)
    assert undo_all(db) == []
    fallback = intent(run, "fallback", declaration={"compensate_tool": "refund"})
    commit(db, run, intents=[fallback])
    [attempt] = db.dispatch("d1", fallback["operation_id"])
    cancel(db)
    assert rollback(db)["outcome"] == "ok"
    answered(db, attempt)
    assert undo_all(db) == ["fallback"]
    assert rollback(db)["outcome"] == "exists"


def test_an_operator_takes_back_a_success_that_followed_a_requested_rollback(db, run):
    request(db, run)
    assert undo_all(db) == []
    end(db, run, "succeeded")
    assert rollback(db)["outcome"] == "ok"
    assert undo_all(db) == []
    again = retry(db)
    call_with_undo(db, again, "charge")
    end(db, again)
    assert undo_all(db) == ["charge.undo"]


def test_a_retry_can_roll_back_what_it_has_adopted(db, run):
    request(db, run)
    assert undo_all(db) == []
    pay = effect(db, run, "pay")
    end(db, run)
    again = retry(db)
    assert db.operation(effect(db, again, "pay")).adopted_from == pay
    asked = request(db, again)
    assert undo_all(db) == ["pay"] and db.operation(asked).status == "succeeded"


def refund(db, run, name, digest):
    one = intent(run, name, tool="refund", digest=digest)
    commit(db, run, intents=[one])
    if db.operation(one["operation_id"]).status == "prepared":
        answered(db, db.dispatch("d1", one["operation_id"])[0])
    return one["operation_id"]


def test_a_refund_by_the_task_counts_for_one_charge(db, run):
    refund(db, run, "earlier", "sha256:u")
    effect(db, run, "first")
    effect(db, run, "second")
    refund(db, run, "refund", "sha256:u")
    end(db, run)
    rollback(db)
    try_to_compensate(db)
    assert undo_all(db) == ["first"]
    assert endings(db)[0]["undone"] == 2
    again = retry(db)
    assert db.operation(effect(db, again, "second")).adopted_from is None
    assert db.operation(refund(db, again, "refund", "sha256:u")).adopted_from is None


def test_another_refund_by_the_task_is_left_to_an_operator(db, run):
    pay = effect(db, run, "pay")
    refund(db, run, "partial", "sha256:other")
    end(db, run)
    rollback(db)
    assert "the task called refund itself" in try_to_compensate(db)
    assert undo_all(db) == [] and report(db, run)["waiting"]["reason"] == "compensation_failed"
    assert compensate(db, {"operation_id": pay, "tool": "refund"})[0].outcome == "registered"


@pytest.mark.parametrize("after_failure", [True, False])
def test_an_undo_is_left_to_an_operator_if_the_task_answered_a_failure_with_its_tool(db, run, after_failure):
    call_with_undo(db, run, "charge")
    if after_failure:
        effect(db, run, "ship", verdict="failed_final")
    own = intent(run, "own", tool="release", digest="sha256:other")
    commit(db, run, intents=[own])
    answered(db, db.dispatch("d1", own["operation_id"])[0])
    end(db, run)
    assert undo_all(db) == [] and report(db, run)["waiting"]["reason"] == "rollback_blocked"
    rollback(db)
    if after_failure:
        assert "the task called release itself" in try_to_compensate(db)
    assert undo_all(db) == ([] if after_failure else ["charge.undo"])


@pytest.mark.parametrize("seed", range(5))
def test_random_sagas_undo_each_effect_once_and_in_order(db, run, seed):
    rng = random.Random(seed)
    for _ in range(2):
        standing = []
        for n in range(8):
            name, kind = f"a{n}", rng.choice(["step", "call", "declared", "refused", "request"])
            if kind == "request":
                request(db, run, n)
                assert undo_all(db) == standing[::-1]
                standing = []
            elif kind == "refused":
                call_with_undo(db, run, name, "failed_final")
            else:
                {"step": step, "call": call_with_undo, "declared": effect}[kind](db, run, name)
                standing.append(name if kind == "declared" else f"{name}.undo")
        step(db, run, "last")
        end(db, run)
        assert undo_all(db) == ["last.undo", *standing[::-1]]
        run = retry(db)


def test_a_retry_that_keeps_a_rollback_replays_what_it_undid(db, run):
    commit(db, run, journal=[{"type": "start", "name": "charge"}])
    charge = call_with_undo(db, run, "charge")
    asked = request(db, run)
    assert undo_all(db) == ["charge.undo"]
    other = effect(db, run, "other", {})
    for _ in range(2):
        assert db.operation(call_with_undo(db, run, "fee")).adopted_from is None
        end(db, run)
        assert undo_all(db) == ["fee.undo"]
        earlier, run = run, retry(db)
        assert (rewound(db, earlier), rewound(db, earlier, "followed")) == (set(), {"holdfast.rollback:1"})
        [done] = db.commit(item(run, "pod", notes={"rollback": "holdfast.rollback:1"}), dispatcher="d")
        run.revision = done.revision
        again = call_with_undo(db, run, "charge"), request(db, run), effect(db, run, "other", {})
        assert [db.operation(one).adopted_from for one in again] == [charge, asked, other]
        assert report(db, run) is None


def test_work_that_was_rolled_back_is_held_while_its_replacement_stands(db, run):
    effect(db, run, "first")
    request(db, run)
    undo_all(db)
    effect(db, run, "second")
    end(db, run)
    assert db.operation(effect(db, retry(db), "first", verdict=None)).approval == "pending"


def test_each_execution_of_a_step_is_reported_and_undone(db, run):
    first = step(db, run, "reserve")
    end(db, run, "succeeded")
    run = retry(db)
    step(db, run, "reserve")
    end(db, run, "succeeded")
    [details] = call(db, "admin_run_details", runs=[str(run.run_id)]).values()
    assert [one["operation_id"] for one in details["left_over"]] == [first]
    rollback(db)
    assert undo_all(db) == ["reserve.undo"] * 2


def fresh(db):
    db.retry(task="t", fresh=True)
    return claim(db)[0]


@pytest.mark.parametrize("ending", ["succeeded", "failed"])
def test_only_an_operator_rolls_back_a_success_before_a_fresh_retry(db, run, ending):
    effect(db, run, "first")
    end(db, run, ending)
    run = fresh(db)
    call_with_undo(db, run, "second")
    end(db, run)
    assert undo_all(db) == ["second.undo"] + ["first"] * (ending == "failed")
    assert report(db, run)["total"] == endings(db)[0]["total"] == endings(db)[0]["undone"]
    rollback(db)
    assert undo_all(db) == ["first"] * (ending == "succeeded")


def test_cancelling_with_a_rollback_undoes_what_its_dry_run_lists(db, run):
    effect(db, run, "first")
    end(db, run, "succeeded")
    call_with_undo(db, fresh(db), "second")
    listed = [one["step_id"] for one in rollback(db, cancel=True, dry_run=True)["rollback"]["calls"]]
    assert rollback(db, cancel=True)["outcome"] == "cancelled"
    expire_leases(db)
    assert undo_all(db) == listed == ["second.undo", "first"]


@pytest.mark.parametrize("cancelled", [False, True])
def test_a_retry_continues_a_fresh_one_unless_that_was_cancelled(db, run, cancelled):
    ship = effect(db, run, "ship")
    end(db, run, "succeeded")
    run = fresh(db)
    cancel(db) if cancelled else end(db, run)
    expire_leases(db)
    assert [one["superseded"] for one in call(db, "admin_retry_facts", task="t")["calls"]] == [not cancelled]
    assert db.operation(effect(db, retry(db), "ship")).adopted_from == (ship if cancelled else None)


@pytest.mark.parametrize("reached", [False, True])
def test_a_retry_continues_a_fresh_one_in_its_children(db, run, reached):
    below = child(db, run)
    effect(db, below, "ship")
    end(db, below, "succeeded")
    end(db, run, "succeeded")
    run = fresh(db)
    if reached:
        child(db, run)
    end(db, run)
    expire_leases(db)
    assert db.operation(effect(db, child(db, retry(db)), "ship")).adopted_from is None
