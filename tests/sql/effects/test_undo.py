"""Cancelling is not revoking: the truth table per state and policy, and what undoes an effect after its run has ended."""
import threading
import time

import psycopg
import pytest

from database import intent, item
from operation_states import STATES, in_state
from verbs import (answered, claim, claim_queries, close_undo, compensate, converge, due, evidence, planned, record_query, said,
                   sent, state, told, undo_due, undo_refused)
from operation_states import POLICIES, adopted, claimed, failed_undos, send_time_over, undo

IN_FLIGHT = ("dispatching", "unknown")


@pytest.mark.parametrize("policy", POLICIES)
@pytest.mark.parametrize("status", STATES)
def test_cancel_is_a_truth_table(db, status, policy):
    if status == "cancelled":
        got, one = in_state(db, "prepared", declaration=POLICIES[policy])
        db.sql("UPDATE @schema@.tool_operations SET status = 'cancelled'")
    else:
        got, one = in_state(db, status, declaration=POLICIES[policy])
    [done] = db.cancel(run_id=got.run_id)
    assert done.outcome == "cancelled"
    after = db.operation(one)
    if status in ("prepared", "unsent"):
        assert (after.status, done.detached, done.policies) == ("cancelled", None, None)
    elif status in IN_FLIGHT:
        assert (after.status, done.detached) == (status, [one])
        [row] = done.policies
        shown = {"undeclared": "finish", "nothing": "compensate"}.get(policy, policy)
        assert (row["operation_id"], row["status"], row["policy"]) == (one, status, shown)
        word = {"finish": "allowed to finish", "undeclared": "allowed to finish", "remote_cancel": "asks the service",
                "compensate": "compensates it", "nothing": "an operator must decide"}[policy]
        assert word in row["what"] and "may have been executed" in row["what"] # never that it was not
    else:
        assert (after.status, done.detached, done.policies) == (status, None, None)
    wanted = policy if status in IN_FLIGHT and policy in ("remote_cancel", "compensate") else None
    assert after.undo == wanted
    send_time_over(db)
    assert [u.kind for u in undo_due(db)] == (["remote_cancel"] if wanted == "remote_cancel" else [])
    # Asked again, it says the same.
    [again] = db.cancel(run_id=got.run_id)
    assert (again.outcome, again.policies) == ("already_terminal", done.policies)


def test_compensated_once_it_has_succeeded(db):
    got, one, c = claimed(db, POLICIES["compensate"])
    assert undo_due(db) == []
    assert compensate(db, undo(one))[0].outcome == "not_allowed" # nothing to compensate yet
    answered(db, c)
    [row] = undo_due(db)
    assert (row.operation_id, row.kind, row.undo_tool, row.remote_id, row.request_body) == (one, "compensate", "refund", "r1", {"n": 1})
    [done] = compensate(db, undo(one, capability="idempotency_key", declaration={"retention_ms": 600000}))
    name = f"default/{got.run_id}/s.compensate/1"
    assert (done.outcome, done.operation_id, done.status, done.run_id) == ("registered", name, "prepared", got.run_id)
    assert row.compensation_id == name and undo_due(db) == []
    o = db.operation(name)
    assert (o.compensates, o.tool_name, o.capability, o.retention_ms, o.external_key, o.request_body) == (
        one, "refund", "idempotency_key", 600000, name, {"undo": 1})
    assert state(db, one) == ("succeeded", 1, 0) and evidence(db, one)[-1] == "undone_by"
    # Asked again: once for ever.
    [again] = compensate(db, undo(one))
    assert (again.outcome, again.status) == ("exists", "prepared")
    [other] = compensate(db, undo(one, digest="sha256:other"))
    assert other.outcome == "not_allowed" and "registered with" in other.detail
    # It is claimed although its run has ended, and settles like any other.
    [c] = claim(db)
    assert (c.operation_id, c.outcome, c.attempt) == (name, "claimed", 1)
    assert answered(db, c, digest="sha256:u").outcome == "recorded"
    assert told(db, name) == ["operation.succeeded"]
    assert compensate(db, undo(one))[0].status == "succeeded"
    assert compensate(db, undo(name))[0].outcome == "not_allowed" # no undoing of an undoing


def test_a_compensation_that_was_not_sent_is_sent_later_and_one_in_doubt_stays_in_doubt(db):
    _, one, c = claimed(db, POLICIES["compensate"])
    answered(db, c)
    [done] = compensate(db, undo(one))
    said(db, "record_not_sent", claim(db, done.operation_id)[0])
    assert state(db, done.operation_id) == ("unknown", 1, 1) # not cancelled: it is still to be done
    [c] = claim(db)
    assert c.operation_id == done.operation_id
    assert said(db, "record_unknown", c).outcome == "recorded"
    assert claim(db, done.operation_id)[0].outcome == "not_ready"
    assert told(db, done.operation_id) == ["operation.unknown"]


def test_who_cancels_again_hears_that_the_effect_is_to_be_undone(db):
    got, one, c = claimed(db, POLICIES["compensate"])
    answered(db, c)
    [again] = db.cancel(run_id=got.run_id)
    [row] = again.policies
    assert (row["operation_id"], row["status"]) == (one, "succeeded") and "executed and must be compensated" in row["what"]


def test_a_failed_effect_needs_no_compensation(db):
    _, one, c = claimed(db, POLICIES["compensate"])
    answered(db, c, "failed_final")
    assert undo_due(db) == []
    assert compensate(db, undo(one))[0].outcome == "not_allowed"
    got, two, c = claimed(db, POLICIES["compensate"])
    said(db, "record_not_sent", c)
    assert state(db, two)[0] == "cancelled" and undo_due(db) == []


def test_a_late_success_of_a_cancelled_run_is_compensated(db):
    _, one, c = claimed(db, POLICIES["compensate"])
    said(db, "record_unknown", c)
    assert undo_due(db) == []
    assert converge(db, {"operation_id": one, "attempt": 1, "owner": "d1"})[0].outcome == "settled"
    assert [u.operation_id for u in undo_due(db)] == [one]


def test_the_remote_is_asked_to_cancel_while_it_is_at_work(db):
    got, one, c = claimed(db, POLICIES["remote_cancel"])
    send_time_over(db)
    [row] = undo_due(db)
    assert (row.kind, row.undo_tool, row.status) == ("remote_cancel", "stop", "dispatching")
    [done] = compensate(db, undo(one, "remote_cancel", "stop"))
    assert (done.outcome, done.operation_id) == ("registered", f"default/{got.run_id}/s.remote_cancel/1")
    assert undo_due(db) == []
    # The two are settled apart: a cancel that was accepted proves nothing about the effect.
    answered(db, claim(db, done.operation_id)[0], digest="sha256:u")
    assert state(db, one) == ("dispatching", 1, 0)
    answered(db, c)
    assert state(db, one) == ("succeeded", 1, 0)
    _, two, c = claimed(db, POLICIES["remote_cancel"])
    answered(db, c)
    assert undo_due(db) == [] # too late to cancel
    assert compensate(db, undo(two, "remote_cancel", "stop"))[0].outcome == "not_allowed"


@pytest.mark.parametrize("timeout_ms,reserve_ms", [(4000, 4000), (20000, 15000)])
def test_its_cancel_does_not_overtake_what_may_still_be_sent(db, timeout_ms, reserve_ms):
    """A claim of 30 s sends while an answer has time to come within it: the time-out, or half of the claim."""
    _, one, c = claimed(db, POLICIES["remote_cancel"] | {"timeout_ms": timeout_ms})
    for left_ms, may in ((reserve_ms + 5000, False), (reserve_ms - 1000, True)):
        db.sql("UPDATE @schema@.operation_evidence SET at = clock_timestamp() + (%s - 30000) * interval '1 millisecond' "
               "WHERE kind = 'claimed'", left_ms)
        db.sql("UPDATE @schema@.tool_operations SET dispatch_until = clock_timestamp() + %s * interval '1 millisecond'", left_ms)
        assert [u.operation_id for u in undo_due(db)] == ([one] if may else []), left_ms
        [done] = compensate(db, undo(one, "remote_cancel", "stop"))
        assert done.outcome == ("registered" if may else "not_allowed"), done
        assert may or "could arrive after its cancellation" in done.detail


@pytest.mark.parametrize("why,change", [
    ("its declaration names refund", {"tool": "other"}), ("its declaration names refund", {"tool": None}),
    ("its declaration names no tool", {"kind": "remote_cancel", "tool": "stop"}), ("a required field is missing", {"body": None}),
    ("a required field is missing", {"digest": ""}), ("unknown capability", {"capability": "magic"}),
    ("external_key must be", {"external_key": "somebody else's"})])
def test_what_may_not_be_registered(db, why, change):
    _, one, c = claimed(db, POLICIES["compensate"])
    answered(db, c)
    [done] = compensate(db, undo(one) | change)
    assert done.outcome == "not_allowed" and why in done.detail
    assert db.one("SELECT count(*) FROM @schema@.tool_operations") == 1 and len(undo_due(db)) == 1


def test_only_of_a_run_that_has_ended(db):
    got, [one] = planned(db, "s", declaration=POLICIES["compensate"])
    answered(db, claim(db, one)[0])
    [done] = compensate(db, undo(one))
    assert done.outcome == "not_allowed" and "not ended" in done.detail
    [b] = db.claim("b")
    db.commit(item(b, "b", finish="succeeded", output={}))
    assert undo_due(db) == []                              # nobody cancelled it,
    assert compensate(db, undo(one))[0].outcome == "registered" # but a person may want it
    assert compensate(db, undo("none"))[0].outcome == "missing"


def test_a_step_of_the_plan_that_has_that_name_is_not_taken_for_it(db):
    got, ids = planned(db, "s", "s.compensate", declaration=POLICIES["compensate"], park=False)
    for c in claim(db, *ids):
        answered(db, c)
    db.cancel(run_id=got.run_id)
    step = db.operation(ids[1])
    for same in ({"tool": "refund"}, {"tool": step.tool_name, "digest": step.request_digest}):
        [done] = compensate(db, undo(ids[0], **same))
        assert done.outcome == "not_allowed" and done.operation_id == ids[1]


def test_the_key_of_the_submission(db):
    got, [one] = planned(db, "s", declaration=POLICIES["compensate"], task="t1", park=False)
    answered(db, claim(db, one)[0])
    db.cancel(run_id=got.run_id)
    assert compensate(db, undo(one, external_key=one))[0].outcome == "not_allowed" # the remote would answer what it answered then
    key = f"default/{got.run_id}/s.compensate/1"
    [done] = compensate(db, undo(one, external_key=key))
    assert (done.outcome, db.operation(done.operation_id).external_key) == ("registered", key)
    # A compensated effect is not adopted by a retry.
    db.retry(task="t1", allow_unsettled=True)
    [again] = db.claim("b")
    [done] = db.commit(item(again, "b", intents=[intent(again, "s")]))
    assert done.adopted is None
    db.cancel(task="t1")


@pytest.mark.parametrize("policy,adopted", [("finish", True), ("compensate", False)])
def test_what_is_to_be_compensated_is_not_adopted_meanwhile(db, policy, adopted):
    got, [one] = planned(db, "s", declaration=POLICIES[policy], task="t1")
    [c] = claim(db, one)
    db.cancel(run_id=got.run_id)
    answered(db, c)
    db.retry(task="t1", allow_unsettled=True)
    [again] = db.claim("b")
    [done] = db.commit(item(again, "b", intents=[intent(again, "s")]))
    assert bool(done.adopted) == adopted


def test_each_version_is_undone_by_itself(db):
    [made] = db.submit(task="t1")
    [got] = db.acquire("a", made.run_id)
    ids = []
    for version in (1, 2):
        one = intent(got, "s", version, digest=f"sha256:{version}", declaration=POLICIES["compensate"])
        [done] = db.commit(item(got, "a", intents=[one]))
        got.revision = done.revision
        answered(db, claim(db, one["operation_id"])[0])
        ids.append(one["operation_id"])
    db.cancel(task="t1")
    done = compensate(db, *(undo(one) for one in ids))
    assert [d.operation_id for d in done] == [f"default/{got.run_id}/s.compensate/{v}" for v in (1, 2)]
    assert [d.outcome for d in done] == ["registered"] * 2


# --- an undoing that fails is a person's business, once

def test_a_new_run_waits_for_what_is_about_to_be_undone_and_does_not_count_on_it(db):
    got, one, c = claimed(db, POLICIES["compensate"])
    answered(db, c)
    [no] = db.retry(run_id=got.run_id)
    assert (no.outcome, no.unsettled) == ("unsettled_operations", [one]), "it is to be compensated, and that is not registered yet"
    [done] = compensate(db, undo(one))
    [no] = db.retry(run_id=got.run_id)
    assert (no.outcome, no.unsettled) == ("unsettled_operations", [done.operation_id]), "registered, and not sent yet"


def test_a_new_run_waits_for_a_person_where_the_undoing_could_not_be_made(db):
    """The effect stands, and is not adopted: a new run would have it a second time."""
    got, one, c = claimed(db, POLICIES["compensate"])
    answered(db, c)
    assert undo_refused(db, undo(one))[0].outcome == "recorded"
    [no] = db.retry(run_id=got.run_id)
    assert (no.outcome, no.unsettled) == ("unsettled_operations", [one])
    assert close_undo(db, one, "stands").outcome == "ok"
    assert db.retry(run_id=got.run_id)[0].outcome == "created"


def test_what_a_later_run_counts_on_is_not_undone(db):
    one, new = adopted(db)
    [no] = compensate(db, undo(one))
    assert (no.outcome, no.detail) == ("not_allowed", f"run {new.run_id} of the same submission depends on its effect")
    db.cancel(run_id=new.run_id)
    assert compensate(db, undo(one))[0].outcome == "registered", "nobody counts on it any more"


def test_an_effect_is_undone_once_whatever_run_has_its_name(db):
    one, new = adopted(db)
    db.cancel(run_id=new.run_id)
    [done] = compensate(db, undo(one))
    [no] = compensate(db, undo(f"default/{new.run_id}/s/1"))
    assert (no.outcome, no.detail) == ("not_allowed", f"{done.operation_id} undoes it")
    # Nor is what the plan has undone itself.
    got, [two] = planned(db, "s", declaration=POLICIES["compensate"], park=False)
    answered(db, claim(db, two)[0])
    back = intent(got, "back", compensates=two)
    assert db.commit(item(got, "pod", intents=[back]))[0].outcome == "ok"
    answered(db, claim(db, back["operation_id"])[0])
    db.cancel(run_id=got.run_id)
    assert compensate(db, undo(two))[0].detail == f"{back['operation_id']} undoes it"


def test_what_its_remote_was_asked_to_cancel_may_still_be_undone(db):
    """That it was accepted proves nothing about the effect."""
    _, one, c = claimed(db, POLICIES["remote_cancel"] | {"compensate_tool": "refund"})
    send_time_over(db)
    [asked] = compensate(db, undo(one, "remote_cancel", "stop"))
    answered(db, claim(db, asked.operation_id)[0], digest="sha256:u")
    answered(db, c)
    assert compensate(db, undo(one))[0].outcome == "registered"


def test_a_fresh_retry_does_not_say_that_it_undoes_again(db):
    got, [one] = planned(db, "s", declaration=POLICIES["compensate"])
    answered(db, claim(db, one)[0])
    db.cancel(run_id=got.run_id)
    compensate(db, undo(one))
    answered(db, claim(db)[0], digest="sha256:u")
    assert db.retry(run_id=got.run_id, fresh=True)[0].again == [one]


def test_undoing_waits_for_the_commit_that_adopts(db):
    got, [one] = planned(db, "s", declaration=POLICIES["compensate"])
    answered(db, claim(db, one)[0])
    db.cancel(run_id=got.run_id)
    [new] = db.acquire("pod", db.retry(run_id=got.run_id)[0].run_id)
    commits, late, answers = db.another(), db.another(), []
    commits.begin()
    [done] = commits.commit(item(new, "pod", intents=[intent(new, "s")]))
    assert done.outcome == "ok" and done.adopted
    call = threading.Thread(target=lambda: answers.extend(compensate(late, undo(one))), daemon=True)
    call.start()
    end = time.monotonic() + 20
    while commits.connection.info.backend_pid not in db.one("SELECT pg_blocking_pids(%s)", late.connection.info.backend_pid):
        assert time.monotonic() < end and call.is_alive(), "it never waited"
    commits.end()
    call.join(20)
    assert [a.outcome for a in answers] == ["not_allowed"]


def test_no_run_joins_the_submission_while_one_is_undone(db):
    """It would not be held, and could adopt what is undone at the same moment."""
    got, [one] = planned(db, "s", declaration=POLICIES["compensate"])
    answered(db, claim(db, one)[0])
    db.cancel(run_id=got.run_id)
    holds, late, answers = db.another(), db.another(), []
    holds.begin()
    holds.sql("SELECT run_id FROM @schema@.agent_runs WHERE run_id = %s FOR UPDATE", got.run_id)
    call = threading.Thread(target=lambda: answers.extend(compensate(late, undo(one))), daemon=True)
    call.start()
    end = time.monotonic() + 20
    while holds.connection.info.backend_pid not in db.one("SELECT pg_blocking_pids(%s)", late.connection.info.backend_pid):
        assert time.monotonic() < end and call.is_alive(), "it never waited"
    with pytest.raises(psycopg.errors.LockNotAvailable): # what every retry locks first
        db.sql("SELECT task_id FROM @schema@.agent_tasks FOR NO KEY UPDATE NOWAIT")
    holds.end()
    call.join(20)
    assert [a.outcome for a in answers] == ["registered"]


def test_what_cannot_be_registered_is_told_once_and_closed_by_a_person(db):
    _, one, c = claimed(db, POLICIES["compensate"])
    answered(db, c)
    assert undo_refused(db, {"operation_id": "none"})[0].outcome == "missing"
    assert undo_refused(db, undo(one, "remote_cancel"))[0].outcome == "exists" # that is not what is due
    assert [u.operation_id for u in undo_due(db)] == [one]
    assert undo_refused(db, undo(one))[0].outcome == "recorded"
    assert undo_refused(db, undo(one))[0].outcome == "recorded"
    assert evidence(db, one)[-1:] == ["undo_refused"] and evidence(db, one).count("undo_refused") == 1
    assert undo_due(db) == [] and failed_undos(db) == [(one, "compensate", "refused", None)]
    assert db.operation(one).escalated_at is not None and state(db, one)[0] == "succeeded"
    assert close_undo(db, one, "gone", db.operation(one).revision + 1).outcome == "stale"
    assert close_undo(db, one, "gone").outcome == "ok" and close_undo(db, one, "gone").outcome == "ok"
    assert failed_undos(db) == [] and evidence(db, one).count("manual") == 1
    assert close_undo(db, "none", "gone", 0).outcome == "missing"


def test_what_no_pod_undoes_is_shown_after_a_minute(db):
    _, one, c = claimed(db, POLICIES["compensate"])
    answered(db, c)
    assert failed_undos(db) == []
    db.sql("UPDATE @schema@.tool_operations SET updated_at = updated_at - interval '61 seconds'")
    assert failed_undos(db) == [(one, "compensate", "due", None)]
    compensate(db, undo(one))
    assert failed_undos(db) == []


def test_who_repairs_what_was_refused_registers_it(db):
    _, one, c = claimed(db, POLICIES["compensate"])
    answered(db, c)
    undo_refused(db, undo(one))
    [done] = compensate(db, undo(one))
    assert done.outcome == "registered" and failed_undos(db) == []
    assert undo_refused(db, undo(one))[0].outcome == "exists"
    assert close_undo(db, one, "gone").outcome == "not_allowed" # nothing has failed yet


def test_one_who_was_refused_while_another_registered_it_refuses_nothing(db):
    _, one, c = claimed(db, POLICIES["compensate"])
    answered(db, c)
    compensate(db, undo(one))
    assert compensate(db, undo(one, digest="sha256:other"))[0].outcome == "not_allowed"
    assert undo_refused(db, undo(one))[0].outcome == "exists" and failed_undos(db) == []


def test_it_is_no_failure_when_the_remote_answered_before_it_could_be_asked_to_cancel(db):
    got, one, c = claimed(db, POLICIES["remote_cancel"])
    send_time_over(db)
    assert [u.operation_id for u in undo_due(db)] == [one]
    answered(db, c)
    assert compensate(db, undo(one, "remote_cancel", "stop"))[0].outcome == "not_allowed"
    assert undo_refused(db, undo(one, "remote_cancel", "stop"))[0].outcome == "exists"
    assert failed_undos(db) == [] and db.operation(one).escalated_at is None
    assert db.retry(run_id=got.run_id)[0].outcome == "created", "nothing is left to be done about it"


def test_a_refused_undoing_is_escalated_once(db):
    _, one, c = claimed(db, POLICIES["compensate"])
    answered(db, c)
    [done] = compensate(db, undo(one))
    assert db.sweep().escalated == 0
    answered(db, claim(db)[0], "failed_final", digest="sha256:u")
    assert failed_undos(db) == [(one, "compensate", "failed_final", done.operation_id)]
    slower_pod = db.another()
    slower_pod.begin()
    assert compensate(slower_pod, undo(one))[0].operation_id == done.operation_id
    assert db.sweep().escalated == 0, "a locked run is left to the next sweep"
    slower_pod.end()
    assert db.sweep().escalated == 1 and db.sweep().escalated == 0
    assert evidence(db, done.operation_id)[-1] == "escalated" and told(db, done.operation_id) == ["operation.failed"]
    assert close_undo(db, one, "stands").outcome == "ok" and failed_undos(db) == []


def test_what_its_remote_was_asked_to_cancel_is_not_sent_again(db):
    key = {"capability": "idempotency_key"}
    got, [one, other] = planned(db, "s", "o", declaration=POLICIES["remote_cancel"] | {"retention_ms": 6000000}, **key)
    for operation in (one, other):
        sent(db, operation)
        due(db, operation)
    [again] = claim(db, other, verb="claim_unknown")
    assert again.outcome == "claimed" # its run goes on
    said(db, "record_unknown", again)
    db.cancel(run_id=got.run_id)
    due(db, other)
    assert [c.outcome for c in claim(db, one, other, verb="claim_unknown")] == ["not_allowed"] * 2
    assert claim(db, verb="claim_unknown") == []
    compensate(db, undo(one, "remote_cancel", "stop"))
    assert claim(db, one, verb="claim_unknown")[0].outcome == "not_allowed" # nor after it was registered
    # By a tool that only finishes or compensates, it still is: that is how its outcome is learned.
    got, [one] = planned(db, "s", declaration=POLICIES["compensate"] | {"retention_ms": 6000000}, **key)
    sent(db, one)
    db.cancel(run_id=got.run_id)
    due(db, one)
    assert claim(db, one, verb="claim_unknown")[0].outcome == "claimed"


@pytest.mark.parametrize("query", [False, True])
def test_a_key_is_repeated_where_its_remote_could_not_be_asked_to_cancel(db, query):
    got, [one] = planned(db, "s", capability="idempotency_key",
                         declaration=POLICIES["remote_cancel"] | {"retention_ms": 6000000, "query": query})
    sent(db, one)
    db.cancel(run_id=got.run_id)
    assert undo_refused(db, undo(one, "remote_cancel", "stop"))[0].outcome == "recorded"
    due(db, one)
    if query:
        [asked] = claim_queries(db)
        assert record_query(db, {"operation_id": one, "owner": "q1", "query": asked.queries, "retry_ms": 0})[0].outcome == "recorded"
        assert claim_queries(db) == [], "it is the key's turn"
    assert [(c.operation_id, c.outcome) for c in claim(db, verb="claim_unknown")] == [(one, "claimed")]


def test_only_what_this_pod_can_carry_out_is_listed(db):
    _, one, c = claimed(db, POLICIES["compensate"])
    answered(db, c)
    _, two, _ = claimed(db, POLICIES["remote_cancel"])
    send_time_over(db)
    assert [u.operation_id for u in undo_due(db, tools=["refund"])] == [one]
    assert [u.operation_id for u in undo_due(db, tools=["stop", "pay"])] == [two]
    assert undo_due(db, tools=["pay"]) == []


def test_what_stays_due_does_not_hide_the_others(db):
    ids = []
    for tool in ("mail", "pay", "pay"):
        _, one, c = claimed(db, POLICIES["compensate"], tool=tool)
        answered(db, c)
        ids.append((tool, one))
    seen, last = [], None
    while rows := undo_due(db, limit=1, after=last):
        [last] = rows
        seen.append((last.tool_name, last.operation_id))
    assert seen == sorted(ids)
    db.sql("UPDATE @schema@.control SET max_body_bytes = 900000")
    with pytest.raises(psycopg.errors.ProgramLimitExceeded):
        compensate(db, undo(ids[0][1], body={"all": "x" * 900001}))


def test_what_is_a_bug_of_the_caller(db):
    for items in ([undo("x")] * 2, [undo("x", "undo")], [undo("x", None)]):
        with pytest.raises(psycopg.errors.InvalidParameterValue):
            compensate(db, *items)
    for limit in (None, 1001):
        with pytest.raises(psycopg.errors.InvalidParameterValue):
            undo_due(db, limit)


# --- escalation, and the story

def test_a_doubt_that_lasts_is_escalated_once(db):
    _, ids = planned(db, *"abc", declaration={"escalate_after_ms": 60000})
    _, [plain] = planned(db, "d")
    for one in ids + [plain]:
        sent(db, one)
    assert db.sweep().escalated == 0
    def late():
        db.sql("UPDATE @schema@.tool_operations SET escalate_at = clock_timestamp() WHERE escalate_at IS NOT NULL")
    late()
    converge(db, {"operation_id": ids[1]})
    assert db.sweep().escalated == 2
    assert db.sweep().escalated == 0
    assert evidence(db, ids[0])[-1] == "escalated" and evidence(db, plain) == ["claimed", "unknown"]
    assert [e.why for e in db.sql("SELECT body -> 'operation' -> 'detail' ->> 'why' AS why FROM @schema@.outbox_events "
                                  "WHERE body -> 'operation' ->> 'operation_id' = %s AND type = 'operation.unknown' "
                                  "ORDER BY seq", ids[0])] == ["unanswered", "escalated"]
    shown = {r.operation_id: r.escalated_at is not None for r in db.sql("SELECT * FROM @schema@.unknown_operations")}
    assert shown == {ids[0]: True, ids[2]: True, plain: False}
    # Whatever may still settle it goes on.
    assert converge(db, {"operation_id": ids[0]})[0].outcome == "settled"


def test_its_age_counts_from_the_first_attempt_in_doubt(db):
    _, [one] = planned(db, "s", capability="idempotency_key", declaration={"retention_ms": 6000000, "escalate_after_ms": 60000})
    said(db, "record_not_sent", claim(db, one)[0])
    sent(db, one)
    first = db.operation(one)
    assert (first.escalate_at - first.first_sent_at).total_seconds() == 60
    due(db, one)
    [again] = claim(db, one, verb="claim_unknown")
    db.sql("UPDATE @schema@.tool_operations SET escalate_at = clock_timestamp()")
    assert db.sweep().escalated == 0 # it is being sent
    said(db, "record_unknown", again)
    assert db.sweep().escalated == 1


def test_what_was_not_sent_is_not_in_front_of_a_doubt(db):
    _, [unsent, doubtful] = planned(db, *"ab", capability="idempotency_key",
                                    declaration={"retention_ms": 6000000, "escalate_after_ms": 60000})
    said(db, "record_not_sent", claim(db, unsent)[0])
    sent(db, doubtful)
    db.sql("UPDATE @schema@.tool_operations SET escalate_at = escalate_at - interval '1 day'")
    assert db.sweep(limit=1).escalated == 1
    assert db.operation(doubtful).escalated_at is not None


def test_the_story_of_an_operation(db):
    declared = POLICIES["compensate"] | {"timeout_ms": 1000, "absent_is_final_after_ms": 1000, "escalate_after_ms": 99}
    got, [one] = planned(db, "s", capability="query", declaration=declared)
    c = sent(db, one)
    due(db, one)
    claim_queries(db, "q1")
    converge(db, {"operation_id": one, "verdict": "absent", "owner": "q1", "evidence": {"http_status": 404}})
    def story():
        return db.one("SELECT story FROM @iface@.operation_story(%s)", one)
    s = story()
    assert (s["status"], s["may_have_been_sent"], s["run_id"], s["task_id"], s["queries"]) == ("unknown", True, str(got.run_id), got.task_id, 1)
    assert [e["kind"] for e in s["evidence"]] == ["claimed", "unknown", "fact"]
    assert s["evidence"][2]["detail"]["evidence"] == {"http_status": 404} and s["evidence"][0]["dispatch_owner"] == "d1"
    assert s["absent_final_at"] > s["dispatch_until"] and "compensates it" in s["when_cancelled"]
    assert "request_body" not in s and s["undone_by"] == []
    db.cancel(run_id=got.run_id)
    converge(db, {"operation_id": one, "attempt": c.attempt})
    compensate(db, undo(one))
    s = story()
    assert [u["operation_id"] for u in s["undone_by"]] == [f"default/{got.run_id}/s.compensate/1"]
    assert db.one("SELECT story FROM @iface@.operation_story('none')") is None
