"""Budgets: no path claims a call that is neither charged nor approved."""

import hashlib
import random

import pytest
from budget_calls import (
    BUDGET,
    BY_KEY,
    EXCEEDED,
    KEYED,
    SEALED,
    decide,
    elapse,
    fits,
    inbox,
    left,
    pay,
    register,
    shown,
)
from database import intent, item
from retention_calls import call, publish, purge, race, start, transaction
from verbs import answered, claim, compensate, due, planned, resolve, said, sent
from workflow_calls import claim as claim_runs
from workflow_calls import commit, drain


def test_a_call_beyond_the_budget_waits_and_counts_once_approved(db):
    register(db)
    first, large, small = pay(db, 60), pay(db, 41), pay(db, 39.5)
    assert inbox(db) == {large: EXCEEDED}
    assert claim(db, large)[0].outcome == "not_ready"
    assert {row.operation_id for row in claim(db)} == {first, small}
    [entry] = call(db, "admin_approvals")["items"]
    assert (entry["amount"], entry["budget_detail"]) == (41, "it exceeded the budget of its tool when it was made")
    event = db.one("SELECT body FROM @schema@.outbox_events WHERE type = 'operation.approval_requested'")
    assert EXCEEDED in str(event)
    run = large.split("/")[1]
    assert "exceeded the budget" in str(call(db, "admin_run_details", runs=[run])[run]["waiting"])
    charged = db.sql(
        "SELECT task_id FROM @schema@.agent_runs r JOIN @schema@.tool_operations o USING (run_id)"
        " WHERE @schema@.is_charged(o.operation_id, o.external_key)"
    )
    budget = shown(db)["budget"]
    assert budget.pop("task_id") in [run.task_id for run in charged]
    [only] = budget.pop("budgets")
    assert only["kind"] == "total_budget"
    assert budget == {
        "kind": "total_budget",
        "declared": 100,
        "declared_by": "pod pod",
        "warning": None,
        "limit": 100,
        "period_ms": 3600000,
        "used": 99.5,
        "tenant_id": "default",
        "waiting": 1,
    }
    assert not shown(db)["needs_approval"]
    for _ in range(2):
        decide(db, large)
    assert (claim(db)[0].operation_id, shown(db)["budget"]["used"]) == (large, 140.5)


def test_a_call_counts_until_one_period_after_it_is_settled(db):
    register(db)
    slow, waiting = pay(db, 70, **KEYED), pay(db, 70)
    for step in (lambda: None, lambda: sent(db, slow), lambda: (due(db, slow), sent(db, slow, verb="claim_unknown"))):
        step()
        elapse(db, 120)
        db.sweep()
        assert left(db, 30)
    due(db, slow)
    answered(db, claim(db, slow, verb="claim_unknown")[0])
    elapse(db, 59)
    assert left(db, 30)
    elapse(db, 2)
    assert left(db, 100)
    db.sweep()
    assert (inbox(db), claim(db), shown(db)["budget"]["used"]) == ({waiting: EXCEEDED}, [], 0)
    assert db.one("SELECT count(*) FROM @schema@.budget_accounts") == 0


@pytest.mark.parametrize("ending", ["refused", "cancelled", "unsent", "resolved", "given up", "cancelled in doubt"])
def test_only_a_call_that_has_not_acted_frees_its_amount(db, ending):
    register(db)
    operation = pay(db, 70, task="t", capability="safe_to_repeat" if ending == "given up" else "none")
    if ending in ("refused", "given up"):
        answered(db, claim(db)[0], "failed_final")
    elif ending == "unsent":
        said(db, "record_not_sent", claim(db)[0])
        assert left(db, 30)
    elif ending != "cancelled":
        sent(db, operation)
    if ending == "resolved":
        resolve(
            db, {"operation_id": operation, "revision": db.operation(operation).revision, "verdict": "failed_final"}
        )
    db.cancel(task="t")
    assert left(db, 30 if ending in ("given up", "cancelled in doubt") else 100)


@pytest.mark.parametrize(("resolved", "corrected"), [("succeeded", "failed_final"), ("failed_final", "succeeded")])
@pytest.mark.parametrize("swept", [False, True])
def test_a_correction_changes_the_charge(db, resolved, corrected, swept):
    register(db)
    operation = pay(db, 70, task="t")
    sent(db, operation)
    resolve(db, {"operation_id": operation, "revision": db.operation(operation).revision, "verdict": resolved})
    db.cancel(task="t")
    if swept:
        elapse(db, 1)
        db.sweep()
    query = {"operation": operation, "revision": db.operation(operation).revision, "verdict": corrected, "by": "bob"}
    query |= {"reason": "typo", "evidence": {"seen": "line 7"}, "result": 1, "request": {"cents": 70}}
    target = call(db, "admin_correct", **query)["operation_id"]
    assert call(db, "admin_correct", target=target, **query)["outcome"] == "ok"
    assert left(db, 30 if corrected == "succeeded" else 100)


def test_an_amount_that_is_no_exact_number_waits(db):
    register(db)
    calls = [pay(db, cents) for cents in (None, -1, "-5", "5 ", "NaN", "1e999", "", [5], True, 2**53)]
    calls += [pay(db, 0, body=body) for body in ({}, SEALED, 5)]
    calls.append(pay(db, 0, body=SEALED, declaration={"budget_of": "/other", "budget_amount": 1}))
    assert inbox(db) == dict.fromkeys(calls, "budget_amount_invalid")
    assert {one["amount"] for one in call(db, "admin_approvals")["items"]} == {None}
    decide(db, calls[1])
    assert left(db, 100)


def test_each_tenant_and_key_has_its_own_budget(db):
    register(db, BY_KEY)
    selected = {"rate_key": "sha256:" + hashlib.sha256(b"7").hexdigest(), "budget_amount": 60}
    pay(db, 0, body=SEALED, declaration=BY_KEY | selected)
    assert (left(db, 40, to=7), left(db, 40, to="7"), left(db, 100, to="b")) == (True, True, True)
    other = start(db, tenant="other")
    commit(db, other, intents=[intent(other, "pay", body={"cents": 100, "to": 7})])
    keyless = pay(db, 1)
    assert inbox(db) == {keyless: "budget_key_missing"}


@pytest.mark.parametrize("source", ["intent", "register", "require_approval"])
def test_a_commit_charges_its_calls_once_and_claims_none(db, source):
    if source == "register":
        register(db, {"budget": 2})
    elif source == "require_approval":
        call(db, "require_approval", pay={"budget": 2})
    run = start(db)
    declaration = {"budget": 2} if source == "intent" else {}
    calls = [intent(run, step, claim_ms=30000, declaration=declaration) for step in "cba"]
    write = item(run, "pod", commit_id=run.run_id, intents=calls)
    for _ in range(2):  # the second time as if the response had been lost
        assert not db.commit(write, dispatcher="d")[0].claimed
    assert (inbox(db), len(claim(db))) == ({calls[2]["operation_id"]: EXCEEDED}, 2)


@pytest.mark.parametrize("first", ["sweep", "claim", "hint"])
@pytest.mark.parametrize("unsent", [False, True])
def test_calls_that_were_queued_before_the_budget_are_charged(db, unsent, first):
    calls = [pay(db, 60), pay(db, 60)]
    for claimed in claim(db) if unsent else []:
        said(db, "record_not_sent", claimed)
        due(db, claimed.operation_id)
    register(db)
    if first == "sweep":
        db.sweep()
        assert len(inbox(db)) == 1
    outcomes = [row.outcome for row in claim(db, *calls * (first == "hint"))]
    assert (len(inbox(db)), outcomes.count("claimed"), left(db, 40)) == (1, 1, True)


def test_a_queued_call_whose_run_is_locked_is_not_claimed_uncharged(db):
    queued = pay(db, 101)
    register(db)
    with transaction(db) as other:
        other.sql("SELECT FROM @schema@.agent_runs FOR NO KEY UPDATE")
        db.sweep()
        assert (claim(db), claim(db, queued)[0].outcome) == ([], "not_ready")
    assert (claim(db), inbox(db)) == ([], {queued: EXCEEDED})


def test_the_sweep_reads_an_earlier_queue_once_in_pages(db):
    for tenant, priority in ("a", 5), ("b", 5), ("b", 0), ("a", -1):
        for n in range(3):
            db.submit(task=f"{priority}-{n}", tenant=tenant, priority=priority)
            [run] = claim_runs(db)
            commit(db, run, intents=[intent(run, step, body={"cents": 101}) for step in "xy"])
    register(db)
    waiting = []
    while db.one("SELECT review_priority IS NOT NULL FROM @schema@.approval_rules"):
        db.sql("SELECT @schema@.sweep_approvals(10, false)")
        waiting.append(len(inbox(db)))
    assert waiting == [*range(2, 25, 2), 24]


@pytest.mark.parametrize(
    "amount", [19.99, "19.99", "1999E-2", {"$holdfast": "Decimal", "value": "19.99"}, "absent"], ids=str
)
def test_every_form_of_an_amount_counts_exactly(db, amount):
    register(db, BUDGET | {"budget_default": "19.99"})
    for _ in range(6):
        last = pay(db, 0, body={} if amount == "absent" else {"cents": amount})
    assert (inbox(db), fits(db, "0.05"), fits(db, "0.051")) == ({last: EXCEEDED}, True, False)
    decide(db, last)
    assert shown(db)["budget"]["used"] == 119.94


def test_a_default_does_not_stand_for_an_amount_that_cannot_be_read(db):
    register(db, BUDGET | {"budget_default": "1"})
    calls = [pay(db, 0, body=SEALED), pay(db, None)]
    assert inbox(db) == dict.fromkeys(calls, "budget_amount_invalid")


def test_open_charges_of_an_earlier_release_end_with_their_calls(db):
    register(db)
    pay(db, 60, task="t"), pay(db, 30)
    db.sql("UPDATE @schema@.tool_operations SET charged = NULL; UPDATE @schema@.budget_charges SET settled_at = NULL")
    db.sql("UPDATE @schema@.budget_accounts SET per_key = NULL, check_at = now()")
    assert (shown(db)["budget"]["used"], left(db, 10)) == (90, True)
    db.sweep()
    db.cancel(task="t")
    assert left(db, 70)


@pytest.mark.parametrize("outcome", ["succeeded", "unknown"])
def test_a_retry_that_reuses_a_call_adds_nothing(db, outcome):
    register(db)
    fields = {"body": {"cents": 70}, "capability": "idempotency_key"}
    fields["declaration"] = {"retention_ms": 86400000, "key_scope": "submission"}
    run = start(db)
    first = intent(run, "pay", **fields)
    commit(db, run, intents=[first])
    answered(db, claim(db)[0]) if outcome == "succeeded" else sent(db, first["operation_id"])
    commit(db, run, finish="failed")
    assert db.retry(task="t", allow_unsettled=True)[0].outcome == "created"
    [retry] = claim_runs(db)
    second = intent(retry, "pay", external_key=first["operation_id"], **fields)
    commit(db, retry, intents=[second])
    assert (inbox(db), left(db, 30)) == ({}, True)
    if outcome == "unknown":
        [claimed] = claim(db, second["operation_id"])
        assert (claimed.outcome, claimed.external_key) == ("claimed", first["operation_id"])


@pytest.mark.parametrize("cents", [100, 101])
def test_a_compensation_counts_against_its_own_tool(db, cents):
    register(db, tool="refund")
    run, [charge] = planned(db, "pay", declaration={"compensate_tool": "refund"}, task="t", park=False)
    answered(db, claim(db)[0])
    commit(db, run, finish="failed")
    call(db, "admin_rollback", task="t", by="ann")
    drain(db)
    refund = compensate(db, {"operation_id": charge, "tool": "refund", "body": {"cents": cents}})[0].operation_id
    assert (refund in inbox(db), len(claim(db))) == ((False, 1) if cents == 100 else (True, 0))
    assert left(db, 0 if cents == 100 else 100, tool="refund")


def test_purging_frees_nothing(db):
    register(db)
    run = start(db)
    commit(db, run, intents=[intent(run, "pay", body={"cents": 70})])
    answered(db, claim(db)[0])
    commit(db, run, finish="succeeded")
    drain(db)
    publish(db)
    assert (purge(db), left(db, 30)) == (1, True)


def test_the_budget_stays_until_it_is_lifted(db):
    def lift():
        return call(db, "admin_lift_approval", tool="pay")["outcome"]

    register(db, {"approval": "required"})
    register(db, BUDGET | {"approval_timeout_ms": 60000})
    assert (fits(db, 1), lift(), left(db, 100), lift()) == (False, "ok", True, "not_allowed")
    register(db, {"budget": 100, "approval_timeout_ms": 60000})
    assert left(db, 100)  # still cents, not calls
    register(db, {})
    waiting = pay(db, 101)
    assert call(db, "admin_approvals")["items"][0]["expires_at"]
    assert (lift(), lift(), fits(db, 101), list(inbox(db))) == ("ok", "missing", True, [waiting])
    assert "budget" not in shown(db)


def test_two_commits_cannot_spend_the_same_amount(db):
    def spend(run):
        return lambda db: commit(db, run, intents=[intent(run, "pay", body={"cents": 60})])

    register(db)
    pay(db, 1)
    race(db, spend(start(db, "a")), spend(start(db, "b")))
    assert (len(inbox(db)), left(db, 39)) == (1, True)


def test_random_histories_agree_with_a_model(db):
    register(db)
    rng, now, counted = random.Random(1), 0, {}  # operation: [cents, minute at which it stops counting]
    for _ in range(80):
        step = rng.choice(["call", "call", "settle", "time"])
        if step == "call":
            cents = rng.randint(1, 50)
            operation = pay(db, cents)
            waits = sum(amount for amount, until in counted.values() if until > now) + cents > 100
            assert (operation in inbox(db)) == waits
            if waits:
                decide(db, operation, decision := rng.choice(["approved", "denied", "denied"]))
            if not waits or decision == "approved":
                counted[operation] = [cents, float("inf")]
        elif step == "settle":
            for claimed in claim(db, limit=2):
                answered(db, claimed, verdict := rng.choice(["succeeded", "failed_final"]))
                counted[claimed.operation_id][1] = now + 60 * (verdict == "succeeded")
        else:
            now += 35
            elapse(db, 35)
            if rng.random() < 0.5:
                db.sweep()
