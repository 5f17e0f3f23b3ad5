"""A safe_to_repeat call of a cancelled run fails, and a call whose function still executes cannot be declared failed."""

from typing import Any

import pytest
from retention_calls import call
from verbs import answered, claim, due, planned, resolve, said, sent

FAILURE = {"error": "run_cancelled", "attempts": 1, "may_have_been_sent": True}


def put(db: Any) -> str:
    return planned(db, "put", task="t", capability="safe_to_repeat")[1][0]


def cancel(db: Any) -> None:
    assert db.cancel(task="t")[0].outcome == "cancelled"


def linger(db: Any, operation: str, ttl_ms: int) -> None:
    db.sql("SELECT @iface@.report_lingering(%s, '{1}', %s::bigint[])", [operation], [ttl_ms])


def resent(db: Any, operation: str, *named: str) -> bool:
    due(db, operation)
    return any(one.outcome == "claimed" for one in claim(db, *named, verb="claim_unknown"))


def ending(db: Any, operation: str) -> tuple[str, Any]:
    row = db.operation(operation)
    return row.status, row.result


def test_a_call_that_waits_for_its_resend_fails_with_the_cancellation(db: Any) -> None:
    sent(db, operation := put(db))
    cancel(db)
    assert ending(db, operation) == ("failed_final", FAILURE)
    assert db.retry(task="t")[0].outcome == "created"


@pytest.mark.parametrize("how", ["no response", "expiry", "success", "not sent"])
def test_an_attempt_in_flight_is_the_last(db: Any, how: str) -> None:
    [claimed] = claim(db, operation := put(db))
    cancel(db)
    assert db.operation(operation).status == "dispatching"
    if how == "expiry":
        db.sql("UPDATE @schema@.tool_operations SET dispatch_until = now()")
        db.sql("SELECT @iface@.expire_claims(10)")
    elif how == "success":
        answered(db, claimed)
    else:
        said(db, "record_not_sent" if how == "not sent" else "record_unknown", claimed)
    assert db.operation(operation).status == {"success": "succeeded", "not sent": "cancelled"}.get(how, "failed_final")


@pytest.mark.parametrize("named", [False, True])
def test_a_call_fails_only_when_its_function_has_returned(db: Any, named: bool) -> None:
    sent(db, operation := put(db))
    linger(db, operation, 60000)
    cancel(db)
    assert not resent(db, operation, *[operation] * named) and db.operation(operation).status == "unknown"
    linger(db, operation, 0)
    assert not resent(db, operation, *[operation] * named) and ending(db, operation) == ("failed_final", FAILURE)


@pytest.mark.parametrize("change", ["detached = true", "running_until = now() + '1 hour', failed_polls = 0"])
def test_a_detached_call_and_an_accepted_job_go_on(db: Any, change: str) -> None:
    sent(db, operation := put(db))
    db.sql(f"UPDATE @schema@.tool_operations SET {change}")
    cancel(db)
    assert resent(db, operation)


def test_a_call_cannot_be_declared_failed_while_its_function_executes(db: Any) -> None:
    [operation] = planned(db, "pay", task="t")[1]
    sent(db, operation)

    def decide(verdict: str) -> Any:
        revision = db.operation(operation).revision
        return resolve(db, {"operation_id": operation, "revision": revision, "verdict": verdict})[0]

    def correct() -> str:
        query = {"operation": operation, "revision": db.operation(operation).revision, "verdict": "failed_final"}
        return call(db, "admin_correct", **query, by="ann", reason="wrong", evidence={"seen": "ledger"})["outcome"]

    linger(db, operation, 60000)
    refused = decide("failed_final")
    assert (refused.outcome, refused.status) == ("not_allowed", "unknown") and "still executing" in refused.detail
    assert decide("succeeded").outcome == "resolved"
    cancel(db)
    assert correct() == "not_allowed"
    linger(db, operation, 0)
    assert correct() == "ok"
