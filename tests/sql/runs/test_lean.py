"""The short paths through submit and commit give the same results as the general ones, with fewer row writes."""

import random
import uuid

import psycopg
import pytest
from run_calls import later


def write(run_id, **fields):
    return {"run_id": run_id, "owner": "a", "epoch": 1, "revision": 1} | fields


def state(db, run_id):
    """Everything stored about a run, with identifiers and times reduced to their presence."""
    rows = [
        db.run(run_id),
        *db.sql("SELECT * FROM @schema@.run_data WHERE run_id = %s", run_id),
        *db.sql("SELECT * FROM @schema@.run_journal WHERE run_id = %s ORDER BY revision", run_id),
        *db.sql("SELECT * FROM @schema@.run_history WHERE run_id = %s ORDER BY history_id", run_id),
        *db.sql("SELECT * FROM @schema@.outbox_events WHERE run_id = %s ORDER BY seq", run_id),
    ]
    varying = ("_id", "at", "seq", "shard")
    return [
        {k: v is None if k.endswith(varying) else v for k, v in vars(row).items() if k not in ("succeeded_at", "plain")}
        for row in rows
    ]


@pytest.mark.parametrize("seed", range(12))
def test_short_and_general_paths_agree(db, seed):
    rng = random.Random(seed)
    record = {"input": {"n": seed}, "priority": rng.randrange(3), "labels": {"a": "b"}, "traceparent": "trace"}
    # An invalid neighbour forces the whole batch through the general path.
    neighbour = [{"task": "invalid", "max_attempts": 0}]
    short = db.submit_leased("a", record | {"task": "short"}, *neighbour * (seed % 2))[0]
    general = db.submit(record | {"task": "general"}, *neighbour)[0]
    [got] = db.acquire("a", general.run_id)
    assert (short.attempt, short.epoch, short.input, short.due) == (got.attempt, got.epoch, got.input, False)
    saves = [rng.choice([{}, {"checkpoint": {"n": n}}, {"journal": [n]}]) for n in range(rng.randrange(3))]
    ends = [{"finish": "succeeded", "output": [1]}, {"finish": "failed"}, {"release": True}]
    for revision, step in enumerate([*saves, ends[seed % 3]], 1):
        assert state(db, short.run_id) == state(db, general.run_id)
        [one] = db.commit(write(short.run_id, revision=revision, **step))
        other, _ = db.commit(write(general.run_id, revision=revision, **step), write(uuid.uuid4()))
        one.lock_wait_us, one.claimed_at = other.lock_wait_us, other.claimed_at
        assert one == other and one.outcome == "ok"
    assert state(db, short.run_id) == state(db, general.run_id)


def test_request_keys_are_compared_bytewise(db):
    db.submit(task="t")
    assert db.one("SELECT collation for (request_key) FROM @schema@.requests") == '"C"'


def test_a_plain_run_makes_ten_row_writes(db):
    count = "SELECT sum(n_tup_ins + n_tup_upd + n_tup_del) FROM pg_stat_xact_user_tables"
    db.begin()
    before = db.one(count)
    [made] = db.submit_leased("a", {"task": "t"})
    db.commit(write(made.run_id, finish="succeeded", output={}))
    assert db.one(count) - before == 10
    db.end()


@pytest.mark.parametrize("reason", [None, "stored with the creation"])
@pytest.mark.parametrize("age", ["0", "1 hour"])
def test_history_is_the_same_wherever_it_is_stored(db, reason, age):
    [made] = db.submit(task="t", reason=reason)
    db.sql("UPDATE @schema@.agent_runs SET created_at = created_at - %s::interval", age)
    db.acquire("a", made.run_id)
    commit_id = uuid.uuid4()
    db.commit(write(made.run_id, finish="succeeded", commit_id=commit_id))
    history = db.sql("SELECT * FROM @schema@.run_history ORDER BY history_id")
    assert [(h.kind, h.epoch, h.revision, h.owner, h.commit_id) for h in history] == [
        ("created", 0, 0, None, None),
        ("started", 1, 1, "a", None),
        ("succeeded", 1, 2, "a", commit_id),
    ]
    db.sql("SELECT @schema@.sample_activity(%s + interval '6 s')", history[-1].at)
    assert db.one("SELECT sum(succeeded) FROM @schema@.activity") == 1


OBSTACLES = {
    "gate": (lambda db: db.sql("UPDATE @schema@.control SET gate_closed = true"), {}),
    "queue": (lambda db: db.submit(task="earlier"), {}),
    "paused": (lambda db: db.sql("INSERT INTO @schema@.handler_limits (handler, paused) VALUES ('plan', true)"), {}),
    "early cancel": (lambda db: db.cancel(task="t"), {}),
    "existing task": (lambda db: (db.submit(task="t"), db.cancel(task="t")), {}),
    "not_before": (None, {"not_before": later(86400)}),
    "deadline": (None, {"deadline": later(-1)}),
    "concurrency key": (None, {"concurrency_key": "k"}),
    "only attempt": (None, {"attempt": 0, "max_attempts": 1}),
    "not requested": (None, {"attempt": None}),
}


@pytest.mark.parametrize("obstacle", OBSTACLES)
def test_a_run_that_must_wait_is_not_leased(db, obstacle):
    arrange, fields = OBSTACLES[obstacle]
    if arrange:
        arrange(db)
    [made] = db.submit_leased("a", {"task": "t"} | fields)
    assert (made.outcome, made.attempt, made.input, db.run(made.run_id).owner) == ("created", None, None, None)
    assert "run.started" not in db.events(made.run_id)


def test_a_repeated_call_reports_only_valid_leases(db):
    record = {"task": "t", "key": "k", "source": "s", "run_id": uuid.uuid4(), "input": [1], "attempt": 0}
    db.submit_leased("a", record)
    before = db.run(record["run_id"])
    [again] = db.submit_leased("a", record | {"attempt": None})
    assert (again.outcome, again.attempt, again.epoch, again.input) == ("duplicate", 0, 1, [1])
    assert db.submit_leased("b", record)[0].attempt is None
    assert db.run(record["run_id"]) == before and db.events() == ["run.started"]
    db.expire(record["run_id"])
    assert db.submit_leased("a", record)[0].attempt is None


def test_only_a_worker_leases_and_only_within_the_limit(db):
    with pytest.raises(psycopg.errors.InvalidParameterValue, match="ttl"):
        db.submit_leased("a", {"task": "t"}, ttl_ms=600001)
    db.begin()
    db.sql("SET LOCAL SESSION AUTHORIZATION holdfast_operator")
    with pytest.raises(psycopg.errors.InsufficientPrivilege, match="p_owner"):
        db.submit_leased("a", {"task": "t"})
    db.end("ROLLBACK")


def test_a_plain_commit_is_fenced(db):
    held, expired, cancelled = (r.run_id for r in db.submit_leased("a", *({"task": t} for t in "hec")))
    db.expire(expired)
    db.cancel(task="c")
    for item, outcome in (
        (write(held, owner="b"), "lease_lost"),
        (write(held, epoch=2), "lease_lost"),
        (write(held, revision=2), "revision_conflict"),
        (write(expired), "lease_lost"),
        (write(cancelled, revision=2), "not_running"),
    ):
        assert db.commit(item | {"checkpoint": [1]})[0].outcome == outcome
        assert db.run(item["run_id"]).checkpoint == {}


def test_the_last_failure_is_shown_until_the_run_recovers(db):
    def failures():
        [run] = db.one("SELECT story FROM @iface@.story('default', 't', NULL)")["runs"]
        return run["last_failure"], run["failure"]

    [made] = db.submit_leased("a", {"task": "t"})
    db.commit(write(made.run_id, retry_ms=0, output={"reason": "busy"}))
    assert failures() == ({"reason": "busy"}, None)
    db.acquire("a", made.run_id)
    db.commit(write(made.run_id, epoch=2, revision=2, finish="succeeded"))
    assert failures() == (None, None)


def test_no_run_of_a_mixed_batch_is_leased_after_its_deadline(db):
    # The deadlines are close together, so some pass during the call. The invalid item forces the full decision.
    rows = db.sql("SELECT now() + g * interval '1 ms' AS deadline FROM generate_series(1, 500) g")
    items = [{"task": f"t{n}", "deadline": row.deadline} for n, row in enumerate(rows)]
    db.submit_leased("pod/1", {"task": "invalid", "max_attempts": 0}, {"task": "unlimited"}, *items)
    assert db.one("SELECT count(*) FROM @schema@.agent_runs WHERE started_at >= deadline") == 0
    assert db.one("SELECT status FROM @schema@.agent_runs WHERE task_id = 'unlimited'") == "running"


def test_run_started_can_be_left_out(db):
    db.sql("UPDATE @schema@.control SET omits_started = true")
    db.submit_leased("a/p", {"task": "leased", "max_attempts": 3})
    db.submit(task="queued")
    [got] = db.claim("a/p")
    db.expire(got.run_id)
    [got] = db.acquire("b/p", got.run_id)
    db.commit({"run_id": got.run_id, "owner": "b/p", "epoch": 2, "revision": got.revision, "finish": "succeeded"})
    assert db.events() == ["run.taken_over", "run.succeeded"]
