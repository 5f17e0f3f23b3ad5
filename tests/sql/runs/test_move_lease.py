"""Leases and claims that follow a worker to another pod, and builds that share a pod."""

import json
import uuid

import psycopg
import pytest
from database import intent, item


@pytest.fixture
def held(db):
    return db.acquire("a/1", db.submit(task="t")[0].run_id)[0]


def move(db, held, to="b/1", **changes):
    ticket = {"from": "a/1", "epoch": held.epoch, "revision": held.revision, "saving": False, "connection": 2}
    values = ({"handlers": [held.handler], "run": held.run_id} | ticket | changes).values()
    query = "SELECT * FROM holdfast_v1.move_lease(%s, gen_random_uuid(), 60000, %s, %s, %s, %s, %s, %s, %s)"
    return db.one(query, to, *values)


def test_a_move_fences_the_previous_pod_and_counts_no_attempt(db, held):
    moved = move(db, held)
    assert (moved.outcome, moved.epoch, moved.attempt, moved.ended) == ("acquired", held.epoch + 1, held.attempt, False)
    assert db.commit(item(held, "a/1"))[0].outcome == "lease_lost"
    assert db.commit(item(moved, "b/1"))[0].outcome == "ok"


@pytest.mark.parametrize("wrong", [{"from": "a/2"}, {"epoch": 2}, {"revision": 0}, {"handlers": ["x"]}, {"from": None}])
def test_a_ticket_that_does_not_match_moves_nothing(db, held, wrong):
    assert move(db, held, **wrong).outcome == "lost"
    assert db.commit(item(held, "a/1"))[0].outcome == "ok"


@pytest.mark.parametrize("moved_before", [False, True])
def test_a_lease_that_has_expired_or_was_taken_over_does_not_move(db, held, moved_before):
    assert not moved_before or move(db, held).outcome == "acquired"
    db.expire(held.run_id)
    assert move(db, held).outcome == "lost"
    assert db.acquire("c/1", held.run_id)[0].outcome == "acquired"
    assert move(db, held).outcome == "lost"


def test_only_an_unanswered_save_explains_a_higher_revision(db, held):
    db.commit(item(held, "a/1"))
    assert move(db, held).outcome == "lost"
    assert move(db, held, saving=True).revision == held.revision + 1


def test_a_ticket_moves_on_but_not_back_to_an_earlier_connection(db, held):
    outcomes = [move(db, held, f"b/{n}", connection=n).outcome for n in (2, 4, 3, 4)]
    assert outcomes == ["acquired", "acquired", "lost", "acquired"]


def test_the_lease_of_a_cancelled_run_moves_until_its_code_has_stopped(db, held):
    db.cancel(task="t")
    moved = move(db, held)
    assert (moved.outcome, moved.ended) == ("acquired", True)


def test_only_a_live_claim_of_its_owner_is_kept(db, held):
    db.commit(item(held, "a/1", intents=[intent(held, "pay")]))
    [claim] = db.dispatch("d/1")

    def keep(owner, ttl_ms):
        query = "SELECT * FROM holdfast_v1.keep_claims(%s, %s, %s::bigint[])"
        return db.one(query, [claim.operation_id], [owner], [ttl_ms])

    assert (keep("d/2", 600000), keep("d/1", 600000)) == (0, 1)
    assert db.operation(claim.operation_id).dispatch_until > claim.dispatch_until
    with pytest.raises(psycopg.errors.InvalidParameterValue):
        keep("d/1", 600001)
    assert keep("d/1", 1) == 1
    db.sql("SELECT pg_sleep(0.002)")
    assert keep("d/1", 600000) == 0


def admit(db, build, service="", pod="p", **options):
    """Returns the reply, and an owner of the build's leases."""
    token = str(uuid.uuid4())
    worker = {"worker": "app", "service": service, "build": build, "handlers": ["h"], "tools": [], "waits": []}
    report = {"pod": pod, "token": token, "ttl_ms": 600000, "workers": [worker], "declares": worker}
    register = "SELECT holdfast_v1.register('{handler}', '{h}', %s, ARRAY[%s::jsonb], %s)"
    db.sql(register, [build], json.dumps(options), f"{pod}/{token}")
    return db.one("SELECT * FROM holdfast_v1.admit_build(%s)", json.dumps(report)), f"{pod}/{token}/{uuid.uuid4()}"


def test_a_name_belongs_to_one_named_service_on_all_pods(db):
    assert [admit(db, "1", service)[0] for service in ("", "shop", "shop", "")] == [{}] * 4
    assert admit(db, "2", "mail", pod="q")[0] == {"service": "shop", "name": "h"}
    db.sql("UPDATE @schema@.pod_builds SET expires_at = now()")
    assert admit(db, "2", "mail", pod="q")[0] == {}


def test_each_build_of_a_pod_keeps_its_own_options_and_runs(db):
    owners = [admit(db, "old")[1], admit(db, "new", rollback_on="failure")[1]]
    assert [db.one("SELECT @schema@.failure_option('h', 'rollback_on', %s)", o) for o in owners] == [[], ["failure"]]
    run_id = db.submit(task="t", handler="h")[0].run_id
    for owner, build in zip(owners * 2, ["old", "new"] * 2, strict=True):
        db.commit(item(db.acquire(owner, run_id)[0], owner, release=True))
        assert db.one("SELECT @schema@.run_build(%s, 'infinity', NULL)", run_id) == build
    assert db.one("SELECT pod FROM @schema@.registry WHERE name = 'h'") == "p"
