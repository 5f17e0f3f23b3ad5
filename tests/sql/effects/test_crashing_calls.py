"""A call whose function or lookup keeps ending its process waits for a deploy or an operator."""

import pytest
from verbs import claim, claim_queries, due, planned, record_query, sent

LIMIT = 5
LOOKED_UP = {"capability": "query", "declaration": {"kind": "worker", "lookup": True, "timeout_ms": 1000}}


def is_blocked(db, operation_id):
    query = "SELECT @schema@.keeps_crashing(o) FROM @schema@.tool_operations o WHERE o.operation_id = %s"
    return db.one(query, operation_id)


def test_a_key_is_not_resent_for_ever_in_a_run_with_an_attempt_limit(db):
    keyed = {"capability": "idempotency_key", "declaration": {"kind": "worker", "retention_ms": 86_400_000}}
    _, [one] = planned(db, "s", **keyed)
    db.sql("UPDATE @schema@.agent_runs SET max_attempts = 3")
    for attempt in range(LIMIT):
        assert not is_blocked(db, one)
        if attempt > 0:
            due(db, one)
        assert claim(db, one, verb="claim_unknown" if attempt else "claim_operations")[0].outcome == "claimed"
        db.sql("SELECT @schema@.expire_these(clock_timestamp(), ARRAY[%s])", one)
    assert is_blocked(db, one)


@pytest.mark.parametrize(("evidence", "blocked"), [({"crashed": "yes"}, True), ({"fault": "worker_lost"}, False)])
def test_a_lookup_that_is_blamed_for_a_crash_counts(db, evidence, blocked):
    _, [one] = planned(db, "s", **LOOKED_UP)
    sent(db, one)
    for _ in range(LIMIT):
        assert not is_blocked(db, one)
        due(db, one)
        [row] = claim_queries(db)
        record_query(db, {"operation_id": one, "owner": "q1", "query": row.queries, "evidence": evidence})
    assert is_blocked(db, one) == blocked


def test_a_lookup_that_is_lost_with_its_pod_counts(db):
    _, [one] = planned(db, "s", **LOOKED_UP)
    sent(db, one)
    due(db, one)
    lookups = 0
    while lookups < 2 * LIMIT and claim_queries(db):
        lookups += 1
        db.sql("UPDATE @schema@.tool_operations SET query_until = now(), not_before = not_before - interval '1 hour'")
    assert (lookups, is_blocked(db, one)) == (LIMIT + 1, True)
