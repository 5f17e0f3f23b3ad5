"""Paused and held tools, and the safe_to_repeat capability."""

import psycopg
import pytest
from verbs import answered, claim, claim_queries, converge, due, planned, raise_capability, register, sent, state, told


def pause(db, tool, paused):
    return db.one("SELECT * FROM holdfast_v1.tool_pause(%s, %s, 'ops', 'maintenance')", tool, paused)


def hold(db, tool, ms):
    return db.one("SELECT * FROM holdfast_v1.tool_hold(%s, %s, 'rate_limited')", tool, ms)


@pytest.mark.parametrize("limits", [{}, {"max_in_flight_total": 10}])
@pytest.mark.parametrize("stop", [lambda db: pause(db, "a", True), lambda db: hold(db, "a", 300000)])
def test_a_stopped_tool_is_not_claimed_until_it_is_resumed(db, limits, stop):
    register(db, "a", **limits)
    _, [new, repeated] = planned(db, "x", "y", tool="a", capability="safe_to_repeat")
    _, [queried] = planned(db, "x", tool="a", capability="query")
    _, [other] = planned(db, "x", tool="b")
    sent(db, repeated)
    sent(db, queried)
    assert stop(db) == "ok"
    assert hold(db, "a", 0) == "ok"
    assert [row.operation_id for row in claim(db)] == [other]
    assert claim(db, new)[0].outcome == "not_ready"
    assert claim(db, verb="claim_unknown") == claim_queries(db) == []
    [row] = db.call("tool_pauses")
    assert (row.paused_by, row.hold_reason) in [("ops", None), (None, "rate_limited")]
    assert pause(db, "a", False) == "ok"
    rows = claim(db) + claim(db, verb="claim_unknown") + claim_queries(db)
    assert [row.operation_id for row in rows] == [new, repeated, queried]


def test_a_hold_expires_and_is_bounded(db):
    planned(db, "x", tool="a")
    hold(db, "a", 0)
    assert len(claim(db)) == 1
    assert pause(db, "typo", True) == "missing"
    with pytest.raises(psycopg.errors.InvalidParameterValue):
        hold(db, "a", 300001)


@pytest.mark.parametrize("verdict", ["succeeded", "failed_final"])
def test_the_latest_attempt_settles_a_repeatable_call(db, verdict):
    _, [operation] = planned(db, "x", capability="safe_to_repeat")
    first = sent(db, operation)
    [second] = claim(db, verb="claim_unknown")
    assert answered(db, second, verdict, remote_id="second").outcome == "recorded"
    assert answered(db, first, remote_id="first").outcome == "late"
    assert converge(db, {"operation_id": operation, "attempt": 1, "remote_id": "first"})[0].outcome == "evidence_only"
    assert state(db, operation) == (verdict, 2, 0)
    assert "operation.contradiction" not in told(db, operation)


def test_an_operator_can_declare_a_parked_call_repeatable(db):
    _, [operation] = planned(db, "x", capability="none")
    sent(db, operation)
    due(db, operation)
    assert claim(db, operation, verb="claim_unknown")[0].outcome == "not_allowed"
    change = {"operation_id": operation, "revision": db.operation(operation).revision, "declaration": {}}
    assert raise_capability(db, change | {"capability": "safe_to_repeat"})[0].outcome == "ok"
    assert claim(db, operation, verb="claim_unknown")[0].outcome == "claimed"
