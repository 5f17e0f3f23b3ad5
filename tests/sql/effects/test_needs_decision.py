"""The event operation.needs_decision: every way in which a call comes to need an operator, and those in which it does not."""

import pytest
from verbs import (
    answered,
    claim,
    claim_queries,
    due,
    planned,
    raise_capability,
    record_query,
    resolve,
    said,
    sent,
    told,
)

EVENT = "operation.needs_decision"
KEY = {"capability": "idempotency_key", "declaration": {"retention_ms": 3_600_000}}
CANCELLED_REMOTELY = {"on_cancel": "remote_cancel", "remote_cancel_tool": "stop"}


def reasons(db):
    db.sweep()
    rows = db.sql("SELECT body FROM @schema@.outbox_events WHERE type = %s ORDER BY seq", EVENT)
    return [row.body["operation"]["detail"]["why"] for row in rows]


def pass_hours(db, hours):
    db.sql(
        "UPDATE @schema@.tool_operations SET first_sent_at = first_sent_at - %s * interval '1 h', "
        "running_until = running_until - %s * interval '1 h', escalate_at = escalate_at - %s * interval '1 h'",
        *[hours] * 3,
    )
    db.sql("UPDATE @schema@.watched_calls SET check_at = check_at - %s * interval '1 h'", hours)


def test_a_call_without_a_capability_is_reported_once_and_then_resolved(db):
    _, [one] = planned(db, "sms", capability="none", declaration={})
    sent(db, one)
    assert reasons(db) == reasons(db) == ["cannot_resend"]
    resolve(db, {"operation_id": one, "revision": db.operation(one).revision, "verdict": "succeeded"})
    assert told(db, one) == ["operation.unknown", EVENT, "operation.succeeded"]
    assert db.sql("SELECT * FROM @schema@.watched_calls") == []


def test_a_refused_resend_is_reported_once(db):
    _, [one] = planned(db, "pay", **KEY)
    sent(db, one)
    assert reasons(db) == []
    for _ in range(2):
        due(db, one)
        answered(db, claim(db, one, verb="claim_unknown")[0], verdict="failed_final")
        assert reasons(db) == ["resend_refused"]


def test_an_expired_claim_is_reported(db):
    _, [one] = planned(db, "sms", capability="none", declaration={})
    claim(db, one)
    db.sql("UPDATE @schema@.tool_operations SET dispatch_until = clock_timestamp()")
    assert reasons(db) == ["cannot_resend"]


@pytest.mark.parametrize("members", [KEY, {"capability": "safe_to_repeat"}, {"capability": "query"}])
def test_a_call_that_holdfast_can_settle_is_not_reported(db, members):
    _, [one] = planned(db, "pay", **members)
    sent(db, one)
    assert reasons(db) == []


def test_a_call_that_was_not_sent_or_has_been_settled_is_not_reported(db):
    _, [unsent, late] = planned(db, "a", "b", capability="none", declaration={})
    said(db, "record_not_sent", claim(db, unsent)[0])
    claimed = sent(db, late)
    resolve(db, {"operation_id": late, "revision": claimed.revision + 1, "verdict": "succeeded"})
    assert db.operation(late).status == "succeeded" and reasons(db) == []


def test_a_key_is_reported_when_its_retention_has_passed(db):
    _, [one] = planned(db, "pay", **KEY)
    sent(db, one)
    assert reasons(db) == []
    pass_hours(db, 2)
    assert reasons(db) == ["cannot_resend"]


def test_a_refused_resend_is_reported_when_no_further_one_is_safe(db):
    _, [one] = planned(db, "pay", **KEY)
    sent(db, one)
    due(db, one)
    [again] = claim(db, one, verb="claim_unknown")
    pass_hours(db, 2)
    assert reasons(db) == []
    answered(db, again, "failed_final")
    assert reasons(db) == ["resend_refused"]


def test_an_accepted_job_is_reported_after_its_timeout(db):
    _, [one] = planned(db, "job", capability="none", declaration={})
    said(db, "record_unknown", claim(db, one)[0], p_taken=([True], "boolean[]"))
    assert reasons(db) == []
    pass_hours(db, 2)
    assert reasons(db) == ["cannot_resend"]


def test_a_status_query_without_an_address_is_reported(db):
    _, [one] = planned(db, "job", capability="query", declaration={})
    sent(db, one)
    [asked] = claim_queries(db)
    record_query(db, {"operation_id": one, "owner": "q1", "query": asked.queries, "evidence": {"lacks": "address"}})
    assert reasons(db) == ["cannot_resend"]


def test_an_escalated_call_is_reported_once_although_it_is_resent(db):
    _, [one] = planned(db, "read", capability="safe_to_repeat", declaration={"escalate_after_ms": 3_600_000})
    sent(db, one)
    pass_hours(db, 2)
    assert reasons(db) == ["escalated"]
    due(db, one)
    said(db, "record_unknown", claim(db, one, verb="claim_unknown")[0])
    assert reasons(db) == ["escalated"]


def test_a_cancellation_at_the_service_ends_the_resends(db):
    _, [one] = planned(db, "job", task="t", **KEY | {"declaration": KEY["declaration"] | CANCELLED_REMOTELY})
    sent(db, one)
    db.cancel(task="t")
    assert reasons(db) == ["cannot_resend"]


def test_a_function_that_still_executes_delays_the_event(db):
    _, [one] = planned(db, "sms", capability="none", declaration={})
    db.sql("SELECT FROM @iface@.report_lingering(ARRAY[%s], '{1}', '{30000}')", one)
    sent(db, one)
    assert reasons(db) == []
    db.sql("SELECT FROM @iface@.report_lingering(ARRAY[%s], '{1}', '{0}')", one)
    pass_hours(db, 1)
    assert reasons(db) == ["cannot_resend"]


def test_a_call_is_reported_again_after_an_operator_has_acted(db):
    _, [one] = planned(db, "sms", capability="none", declaration={})
    sent(db, one)
    assert len(reasons(db)) == 1
    assert raise_capability(db, {"operation_id": one, "revision": db.operation(one).revision} | KEY)[0].outcome == "ok"
    assert len(reasons(db)) == 1
    pass_hours(db, 2)
    assert len(reasons(db)) == 2


def test_a_locked_run_is_left_to_the_next_sweep(db):
    run, [one] = planned(db, "sms", capability="none", declaration={})
    sent(db, one)
    other = db.another()
    other.begin()
    other.sql("SELECT FROM @schema@.agent_runs WHERE run_id = %s FOR UPDATE", run.run_id)
    assert reasons(db) == []
    other.end()
    assert reasons(db) == ["cannot_resend"]
