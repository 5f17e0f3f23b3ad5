"""Only the holder of a live claim can extend it."""

import psycopg
import pytest
from verbs import answered, claim, planned


def renew(db, claimed, owner="d1", revision=0, attempt=0, ttl_ms=300_000):
    query = "SELECT renewed FROM @iface@.renew_claims(%s::text[], %s::text[], %s::bigint[], %s::integer[], %s)"
    identity = claimed.operation_id, owner, claimed.revision + revision, claimed.attempt + attempt
    return db.one(query, *([part] for part in identity), ttl_ms)


@pytest.fixture
def claimed(db):
    _, [one] = planned(db, "s")
    return claim(db, one)[0]


def test_a_renewed_claim_records_its_result(db, claimed):
    assert [renew(db, claimed), renew(db, claimed, ttl_ms=1)] == [1, 1]
    assert (db.operation(claimed.operation_id).dispatch_until - claimed.dispatch_until).total_seconds() >= 270
    assert (answered(db, claimed).outcome, renew(db, claimed)) == ("recorded", 0)


def test_a_stale_claim_is_not_renewed(db, claimed):
    assert [renew(db, claimed, **wrong) for wrong in ({"owner": "d2"}, {"revision": 1}, {"attempt": 1})] == [0, 0, 0]
    db.sql("UPDATE @schema@.tool_operations SET dispatch_until = clock_timestamp()")
    assert renew(db, claimed) == 0
    with pytest.raises(psycopg.errors.InvalidParameterValue):
        renew(db, claimed, ttl_ms=600_001)
