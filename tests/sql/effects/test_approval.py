"""Calls that need approval: no path claims one before an operator approves its digest."""

import random

import psycopg
import pytest
from database import intent, item
from psycopg.types.json import Jsonb
from retention_calls import call, dump, publish, purge, race, start, transaction
from verbs import (
    answered,
    cancel_operation,
    claim,
    compensate,
    converge,
    due,
    evidence,
    planned,
    resolve,
    said,
    sent,
    told,
)
from workflow_calls import claim as claim_runs
from workflow_calls import commit, declare, drain

REQUIRED = {"approval": "required"}
TIMED = REQUIRED | {"approval_timeout_ms": 3600000}
KEYED = {"capability": "idempotency_key", "declaration": {"retention_ms": 86400000}}


def register(db, declaration=REQUIRED, tool="pay"):
    db.sql("SELECT @iface@.register('{tool}', %s, %s, %s, 'pod')", [tool], [str(declaration)], [Jsonb(declaration)])


def waiting(db, declaration=REQUIRED, **fields):
    run, [operation] = planned(db, "pay", declaration=declaration, **fields)
    return run, operation


def decide(db, operation, decision="approved", digest="sha256:1", **fields):
    query = {"operation": operation, "decision": decision, "digest": digest, "by": "ann", "reason": "checked"}
    return call(db, "admin_decide_approval", **query | fields)["outcome"]


def inbox(db, **query):
    return [one["operation_id"] for one in call(db, "admin_approvals", **query)["items"]]


def claimable(db, operation):
    """Tries every claim, by ID as for a Kafka intent and by polling, and undoes what it got."""
    due(db, operation)
    with db.connection.transaction(force_rollback=True):
        rows = [
            row
            for verb in ("claim_operations", "claim_unknown")
            for ids in ([operation], [])
            for row in claim(db, *ids, verb=verb)
        ]
    return any(row.outcome == "claimed" and row.operation_id == operation for row in rows)


def time_out(db):
    db.sql("UPDATE @schema@.pending_approvals SET expires_at = expires_at - interval '1 hour'")


def lose_history(db):
    db.sql("SELECT * FROM @iface@.gate_close('ann', 'restored', true)")


def reopen(db):
    assert db.one("SELECT outcome FROM @iface@.gate_open('ann', 'audited', p_pods_ended => true)") == "ok"


def test_only_the_approved_digest_is_sent(db):
    run, pay = waiting(db)
    assert (claimable(db, pay), inbox(db)) == (False, [pay])
    assert [decide(db, pay, digest=digest) for digest in ("sha256:2", "", None)] == ["digest_mismatch"] * 3
    assert decide(db, pay, "denied", "sha256:2") == "digest_mismatch"
    assert not claimable(db, pay)
    db.sql("UPDATE @schema@.tool_operations SET priority = 0")  # having none is a second guard
    assert not claimable(db, pay)
    assert [decide(db, pay), decide(db, pay), decide(db, pay, "denied")] == ["ok", "ok", "not_allowed"]
    assert inbox(db) == []
    answered(db, claim(db)[0])
    assert db.run(run.run_id).ready
    assert told(db, pay) == ["operation.approval_requested", "operation.approved", "operation.succeeded"]
    assert evidence(db, pay) == ["approval_requested", "approved", "claimed", "response"]


def test_a_denial_fails_the_call_and_wakes_the_run(db):
    run, pay = waiting(db)
    assert [decide(db, pay, "denied"), decide(db, pay, "denied"), decide(db, pay)] == ["ok", "ok", "terminal"]
    denied = db.operation(pay)
    assert (denied.status, denied.attempts, denied.result) == (
        "failed_final",
        0,
        {"reason": "approval_denied", "detail": "checked"},
    )
    assert db.run(run.run_id).ready and not claimable(db, pay)
    assert told(db, pay) == ["operation.approval_requested", "operation.failed"]


def test_a_timeout_fails_the_call_even_before_the_sweep(db):
    (run, pay), (_, patient) = waiting(db, TIMED), waiting(db)
    assert db.sweep().due == []
    time_out(db)
    assert decide(db, pay) == "terminal"
    assert db.sweep().due == [run.run_id]
    assert (db.operation(pay).result["reason"], inbox(db)) == ("approval_timeout", [patient])
    assert decide(db, pay) == "terminal"


def test_bad_decisions_are_refused(db):
    _, pay = waiting(db)
    _, [plain] = planned(db, "mail", tool="mail")
    assert [decide(db, "none"), decide(db, plain), decide(db, plain, "denied")] == [
        "missing",
        "not_allowed",
        "not_allowed",
    ]
    for wrong in ({"decision": "maybe"}, {"by": ""}, {"reason": " "}, {"reason": "x" * 1001}):
        with pytest.raises((psycopg.errors.InvalidParameterValue, psycopg.errors.ProgramLimitExceeded)):
            decide(db, pay, **wrong)
    assert inbox(db) == [pay]


@pytest.mark.parametrize("source", ["intent", "register", "require_approval"])
def test_a_commit_claims_its_other_calls_only(db, source):
    if source == "register":
        register(db)
    elif source == "require_approval":
        call(db, "require_approval", pay=REQUIRED)
    run = start(db)
    pay = intent(run, "pay", claim_ms=30000, declaration=REQUIRED if source == "intent" else {})
    mail = intent(run, "mail", tool="mail", claim_ms=30000)
    write = item(run, "pod", commit_id=run.run_id, intents=[pay, mail])
    for _ in range(2):  # the second time as if the response had been lost
        assert db.commit(write, dispatcher="d")[0].claimed == [mail["operation_id"]]
    assert inbox(db) == [pay["operation_id"]]
    assert told(db, pay["operation_id"]) == ["operation.approval_requested"]


def test_a_pod_without_the_setting_does_not_lift_it(db):
    register(db, TIMED)
    assert call(db, "admin_lift_approval", tool="pay")["outcome"] == "not_allowed"
    register(db, {"approval": "none"})
    call(db, "require_approval", pay={})
    run, pay = waiting(db, {"approval": "none"})
    assert not claimable(db, pay)
    assert call(db, "admin_approvals")["items"][0]["expires_at"]
    assert (
        "approval lift" in call(db, "admin_run_details", runs=[str(run.run_id)])[str(run.run_id)]["waiting"]["advice"]
    )
    assert [call(db, "admin_lift_approval", tool="pay")["outcome"] for _ in range(2)] == ["ok", "missing"]
    assert (claimable(db, pay), claimable(db, waiting(db, {})[1])) == (False, True)


@pytest.mark.parametrize("unsent", [False, True])
@pytest.mark.parametrize("ending", ["approved", "denied", "expired"])
def test_a_call_that_was_queued_before_the_requirement_waits_too(db, unsent, ending):
    _, pay = waiting(db, {})
    if unsent:
        said(db, "record_not_sent", claim(db, pay)[0])
    register(db, TIMED)
    assert not claimable(db, pay)
    db.sweep()
    assert (inbox(db), claimable(db, pay)) == ([pay], False)
    assert not db.one("SELECT * FROM @iface@.work_waiting('operations')")
    if ending == "expired":
        time_out(db)
    else:
        assert decide(db, pay, ending) == "ok"
    db.sweep()
    assert (db.operation(pay).approval, claimable(db, pay), inbox(db)) == (ending, ending == "approved", [])


def test_such_a_call_waits_while_its_run_is_locked_and_reaches_the_inbox_without_a_claim(db):
    _, pay = waiting(db, {})
    register(db, TIMED)
    with transaction(db) as other:
        other.sql("SELECT FROM @schema@.agent_runs FOR NO KEY UPDATE")
        assert not claimable(db, pay)
    db.sweep()
    assert inbox(db) == [pay]


def test_one_approval_covers_the_resends_of_its_call(db):
    register(db)
    _, [pay] = planned(db, "pay", **KEYED)
    decide(db, pay)
    said(db, "record_not_sent", claim(db, pay)[0])
    sent(db, pay)
    db.sweep()
    assert claimable(db, pay) and inbox(db) == []


def test_a_changed_request_needs_its_own_approval(db):
    run, pay = waiting(db, park=False)
    decide(db, pay)
    changed = {"digest": "sha256:2", "declaration": REQUIRED}
    assert db.commit(item(run, "pod", intents=[intent(run, "pay", **changed)]))[0].outcome == "intent_conflict"
    second = intent(run, "pay", 2, **changed)
    commit(db, run, intents=[second])
    assert (claimable(db, pay), claimable(db, second["operation_id"])) == (False, False)
    assert decide(db, second["operation_id"]) == "digest_mismatch"


@pytest.mark.parametrize("how", ["cancel", "deadline", "failure", "op cancel", "new version"])
def test_a_withdrawn_call_leaves_the_inbox(db, how):
    run, pay = waiting(db, task="t", park=how == "deadline")
    if how == "cancel":
        db.cancel(task="t")
    elif how == "deadline":
        db.sql("UPDATE @schema@.agent_runs SET deadline = now()")
        db.sql("INSERT INTO @schema@.timers VALUES (%s, now())", run.run_id)
        db.sql("INSERT INTO @schema@.deadlines (run_id, at) VALUES (%s, now())", run.run_id)
        db.sweep()
    elif how == "failure":
        commit(db, run, finish="failed")
    elif how == "op cancel":
        cancel_operation(db, {"operation_id": pay, "revision": 0})
    else:
        commit(db, run, intents=[intent(run, "pay", 2, tool="mail")])
    assert (db.operation(pay).status, inbox(db), decide(db, pay)) == ("cancelled", [], "terminal")


def test_a_run_cannot_succeed_past_a_pending_call(db):
    run, pay = waiting(db, park=False)
    assert db.commit(item(run, "pod", finish="succeeded", detached=[pay]))[0].outcome == "open_operations"
    assert converge(db, {"operation_id": pay})[0].outcome == "evidence_only"


@pytest.mark.parametrize(
    ("executed", "fresh", "asks"), [(True, False, False), (True, True, True), (False, False, True)]
)
def test_a_retry_asks_again_unless_it_adopts_the_result(db, executed, fresh, asks):
    register(db)
    _, pay = waiting(db, task="t")
    decide(db, pay)
    if executed:
        answered(db, claim(db, pay)[0])
    db.cancel(task="t")
    db.retry(task="t", fresh=fresh)
    [run] = claim_runs(db)
    again = intent(run, "pay", claim_ms=30000)
    assert db.commit(item(run, "pod", intents=[again]), dispatcher="d")[0].claimed is None
    assert inbox(db) == [again["operation_id"]] * asks


@pytest.mark.parametrize("decision", ["approved", "denied"])
def test_a_rollback_waits_for_the_approval_of_its_compensation(db, decision):
    register(db, tool="refund")
    run, pay = waiting(db, {"compensate_tool": "refund"}, task="t", park=False)
    answered(db, claim(db, pay)[0])
    commit(db, run, finish="failed")
    call(db, "admin_rollback", task="t", by="ann")
    drain(db)
    refund = compensate(db, {"operation_id": pay, "tool": "refund"})[0].operation_id

    def report():
        drain(db)
        return call(db, "admin_run_details", runs=[str(run.run_id)])[str(run.run_id)]["rollback"]

    assert (inbox(db), claimable(db, refund), report()["waiting"]["reason"]) == ([refund], False, "approval")
    publish(db)
    assert purge(db) == 0
    assert decide(db, refund, decision, "sha256:u") == "ok"
    if decision == "approved":
        answered(db, claim(db)[0])
        assert report()["ended_at"]
    else:
        assert report()["waiting"]["reason"] == "compensation_failed"


@pytest.mark.parametrize("requested", [True, False])
def test_a_failover_neither_sends_the_call_nor_reports_it_as_failed(db, requested):
    if requested:
        register(db, TIMED)
    _, [pay] = planned(db, "pay", **KEYED)
    register(db, TIMED)
    lose_history(db)
    if requested:
        assert decide(db, pay, "denied") == "not_allowed"
        time_out(db)
        db.sweep()
    reopen(db)
    time_out(db)
    db.sweep()
    assert (db.operation(pay).status, claimable(db, pay), decide(db, pay, "denied")) == (
        "unknown",
        False,
        "not_allowed",
    )
    assert call(db, "admin_approvals")["items"][0]["may_have_been_sent"]
    if requested:
        assert decide(db, pay) == "ok" and claimable(db, pay)
    else:
        resolve(db, {"operation_id": pay, "revision": db.operation(pay).revision})
    assert inbox(db) == []


def test_the_table_refuses_to_dispatch_an_unapproved_call(db):
    _, pay = waiting(db)
    with pytest.raises(psycopg.errors.CheckViolation):
        db.sql("SELECT @schema@.claim_take('d', gen_random_uuid(), %s, now(), now())", [pay])


@pytest.mark.parametrize("first", ["approved", "denied", "cancel", "sweep"])
@pytest.mark.parametrize("second", ["approved", "denied"])
def test_the_first_of_two_concurrent_decisions_counts(db, first, second):
    _, pay = waiting(db, TIMED, task="t")

    def act(other):
        if first == "sweep":
            time_out(other)
            return other.sweep()
        return other.cancel(task="t") if first == "cancel" else decide(other, pay, first)

    _, outcome = race(db, act, lambda me: decide(me, pay, second))
    assert outcome == ("ok" if first == second else "not_allowed" if first == "approved" else "terminal")
    assert claimable(db, pay) == (first == "approved")


def test_claims_and_sweeps_pass_over_a_decision_in_progress(db):
    _, pay = waiting(db, TIMED)
    db.sql("UPDATE @schema@.pending_approvals SET expires_at = clock_timestamp() + interval '1 minute'")
    with transaction(db) as other:
        decide(other, pay)
        assert not claimable(db, pay) and db.sweep().due == []
    assert claimable(db, pay)


def test_the_inbox_is_filtered_and_paged(db):
    declare(db)
    parent = start(db, "parent", tenant="acme")
    commit(db, parent, intents=[intent(parent, "child", tool="holdfast.task", declaration={"handler": "plan"})])
    [child] = claim_runs(db)
    large = [intent(child, f"s{n}", declaration=REQUIRED, body="x" * 800000) for n in range(7)]
    commit(db, child, intents=large)
    large = [one["operation_id"] for one in large]
    _, mail = waiting(db, tool="mail", task="parent")
    assert inbox(db, tenant="default") == inbox(db, tool="mail") == [mail]
    assert inbox(db, tenant="acme", task="parent", limit=2) == large[:2]
    first = call(db, "admin_approvals")
    assert (len(first["items"]), inbox(db, cursor=first["next_cursor"])) == (5, [*large[5:], mail])
    db.cancel(task="parent", tenant="acme")
    drain(db)
    assert inbox(db) == [mail]


@pytest.mark.cost
def test_waiting_calls_are_not_queued_and_cost_no_polling(db):
    def buffers():
        queries = [
            "work_waiting('operations')",
            "claim_operations('d', gen_random_uuid(), 10, 1000, '{pay}', NULL)",
            "sweep('s', 1, 100)",
        ]
        plans = [db.one(f"EXPLAIN (ANALYZE, BUFFERS, FORMAT JSON) SELECT * FROM @iface@.{q}") for q in queries * 2]
        return sum(plan[0]["Plan"]["Shared Hit Blocks"] + plan[0]["Plan"]["Shared Read Blocks"] for plan in plans[3:])

    register(db, TIMED)
    _, pay = waiting(db)
    db.sql("INSERT INTO @schema@.service_leases (name, owner, epoch, expires_at) VALUES ('sweep', 's', 1, 'infinity')")
    few = buffers()
    for _ in range(3):
        planned(db, *map(str, range(500)))
    assert buffers() < few + 40
    db.sql(
        "UPDATE @schema@.tool_operations SET created_at = created_at - interval '1 hour' WHERE operation_id = %s", pay
    )

    def gauges():
        [tool] = db.one("SELECT tools FROM @iface@.stats()")
        busy = db.one("SELECT * FROM @iface@.work_waiting('operations')")
        return (
            busy,
            tool["prepared"],
            tool["approvals_pending"],
            tool["queued_oldest_seconds"] > 3000,
            tool["approval_oldest_seconds"] > 3000,
        )

    assert gauges() == (False, 0, 1501, False, True)
    decide(db, pay)
    assert gauges() == (True, 1, 1500, False, False)


def test_a_waiting_call_does_not_hold_up_lower_priorities(db):
    urgent = start(db, "urgent", priority=9)
    pay = intent(urgent, "pay", declaration=REQUIRED)
    commit(db, urgent, intents=[pay])
    assert claimable(db, waiting(db, {})[1])
    decide(db, pay["operation_id"])
    assert claim(db, limit=1)[0].operation_id == pay["operation_id"]


def test_erasing_and_purging_leave_nothing(db):
    _, pay = waiting(db, task="t", body="s-e-c-r-e-t")
    decide(db, pay, "denied", result="s-e-c-r-e-t")
    db.cancel(task="t")
    publish(db)
    assert call(db, "erase_task", task="t")["outcome"] == "ok"
    assert "s-e-c-r-e-t" not in str(dump(db))
    assert purge(db) == 1 and pay not in str(dump(db))


@pytest.mark.parametrize("seed", range(3))
def test_random_actions_never_claim_an_unapproved_call(db, seed):
    rng, calls, approved, claimed = random.Random(seed), [], set(), set()
    register(db, TIMED)

    def dispatch(operation):
        for row in claim(db, *rng.choice([[], [operation]]), verb=rng.choice(["claim_operations", "claim_unknown"])):
            if row.outcome == "claimed":
                claimed.add(row.operation_id)
                said(db, rng.choice(["record_not_sent", "record_unknown"]), row)

    actions = [
        lambda operation: decide(db, operation) == "ok" and approved.add(operation),
        lambda operation: decide(db, operation, rng.choice(["approved", "denied"]), "sha256:2"),
        lambda operation: decide(db, operation, "denied"),
        lambda operation: db.cancel(task=f"t{calls.index(operation)}"),
        lambda _: register(db, rng.choice([{}, TIMED])),
        lambda _: (rng.random() < 0.3 and time_out(db), db.sweep()),
        lambda _: rng.random() < 0.3 and (lose_history(db), reopen(db)),
    ]
    for _ in range(25):
        calls += planned(db, "pay", task=f"t{len(calls)}", **KEYED)[1]
        for _ in range(4):
            rng.choice(actions)(rng.choice(calls[-2:]))
            dispatch(rng.choice(calls[-2:]))
            assert claimed <= approved
    assert claimed
    pending = "SELECT operation_id FROM @schema@.tool_operations WHERE approval = 'pending' AND status IN ('prepared', 'unknown')"
    assert set(inbox(db)) == {row.operation_id for row in db.sql(pending)}
