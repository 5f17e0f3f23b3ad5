"""A pod gives back a claim whose response it never received."""

import pytest
from verbs import answered, claim, planned


def release(db, owner, *operations):
    return db.one("SELECT released FROM @iface@.release_claims(%s, %s::text[])", owner, list(operations))


@pytest.mark.parametrize("expired", [False, True])
def test_a_released_call_can_be_claimed_again(db, expired):
    _, [one] = planned(db, "s")
    claim(db, one)
    if expired:
        db.sql("UPDATE @schema@.tool_operations SET dispatch_until = clock_timestamp()")
        assert db.one("SELECT expired FROM @iface@.expire_claims(1)") == 1
    assert [release(db, "d1", one), release(db, "d1", one)] == [1, 1]
    [again] = claim(db, one)
    assert (again.outcome, again.attempt, again.attempts_not_sent) == ("claimed", 2, 1)


def test_only_the_named_claims_of_the_owner_are_released(db):
    _, [one, prepared] = planned(db, "s", "t")
    [claimed] = claim(db, one)
    assert [release(db, "d2", one), release(db, "d1", prepared, "missing")] == [0, 0]
    assert db.one("SELECT count(*) FROM @schema@.refusals") == 0
    assert answered(db, claimed).outcome == "recorded"
    assert (release(db, "d1", one), db.operation(one).status) == (0, "succeeded")
