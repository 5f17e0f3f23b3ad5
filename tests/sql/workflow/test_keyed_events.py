"""Keyed events, completions from sources, and signal_or_start."""

import concurrent.futures
import uuid

import pytest
from database import Database, arrays, intent, item
from mailbox_calls import START, shown
from psycopg.types.json import Jsonb
from retention_calls import call, dump, publish, purge
from stack import wait_until
from workflow_calls import apply, drain, due

EVENT = {
    name: ("p_" + name, kind)
    for kind, names in {
        "text": "tenant key digest source by signal_id name event_key verdict",
        "boolean": "own_key",
        "jsonb": "payload",
        "bigint": "keep_ms",
    }.items()
    for name in names.split()
}
PAID = "paid@p1"


def identity(id):
    id = id or uuid.uuid4().hex
    return {"tenant": "default", "key": id, "own_key": True, "digest": "d", "source": "t/0/1/x", "signal_id": id}


def send(db, id=None, **fields):
    event = identity(id) | {"name": "paid", "event_key": "p1", "payload": {"id": id}, "keep_ms": 60_000} | fields
    return db.call("store_events", **arrays(EVENT, [event]))[0].outcome


def signal_or_start(db, id=None, **fields):
    record = identity(id) | {"task": "t", "name": "item", "handler": "plan", "run_id": uuid.uuid4()} | fields
    return db.call("signal_or_start", **arrays(START, [record]))[0]


def start(db, task="t", **fields):
    [made] = db.submit(task=task, **fields)
    return take(db, made)


def take(db, run):
    [got] = db.acquire("pod", run.run_id)
    assert got.outcome == "acquired"
    return got


def step(db, run, **fields):
    [done] = db.commit(item(run, "pod", **fields), dispatcher="d")
    assert done.outcome == "ok", done
    run.revision = done.revision
    return done


def wait(db, run, name=PAID, **fields):
    return step(db, run, wait_mode="none", wait_signal=name, listen=name, **fields)


def received(db, run):
    query = "SELECT signal_id FROM @schema@.signals WHERE run_id = %s AND consumed_by IS NULL ORDER BY created_at"
    return [row.signal_id for row in db.sql(query, run.run_id)]


def count(db, table):
    return db.one(f"SELECT count(*) FROM @schema@.{table}")


def age(db):
    db.sql("UPDATE @schema@.keyed_events SET expires_at = now() - interval '1 second' WHERE isfinite(expires_at)")


def expire(db):
    age(db)
    return db.one("SELECT unclaimed FROM @iface@.expire_events(100)")


def many_waiting(db, n, key):
    """Parks n runs without the cost of their commits. `key` is an SQL expression of g."""
    db.sql(
        "WITH made AS (INSERT INTO @schema@.agent_runs (run_id, tenant_id, task_id, handler, first_run_id, status, "
        f"wait_mode, wait_signal) SELECT id, 'default', id, 'plan', id, 'pending', 'none', 'paid@' || {key} "
        "FROM (SELECT g, gen_random_uuid() AS id FROM generate_series(1, %s) g) x RETURNING *) "
        "INSERT INTO @schema@.event_waits "
        "SELECT run_id, wait_signal, tenant_id, nextval('@schema@.keyed_event_seq') FROM made",
        n,
    )


def test_an_event_wakes_a_waiting_run(db):
    run = start(db)
    assert not wait(db, run).due
    assert send(db, "e1") == "recorded"
    drain(db)
    woken = take(db, run)
    assert woken.woke_reason == "signal"
    assert [(s["name"], s["payload"], s["awaited"]) for s in woken.signals] == [(PAID, {"id": "e1"}, True)]
    assert count(db, "event_waits") == count(db, "followups") == 0


def test_an_event_before_the_task_is_kept_until_it_expires(db):
    send(db, "e1")
    assert wait(db, start(db)).due
    age(db)
    assert not wait(db, start(db, "late")).due


def test_only_the_same_tenant_name_and_key_match(db):
    run = start(db)
    wait(db, run, "paid@a%20b%2520")
    for other in ({"tenant": "other"}, {"name": "refunded"}, {"event_key": "a b "}, {"event_key": "a%20b%20"}):
        assert send(db, **{"event_key": "a b%20"} | other) == "recorded"
    drain(db)
    assert received(db, run) == []
    send(db, "e1", event_key="a b%20")
    drain(db)
    assert received(db, run) == ["e1"]


def test_each_wait_receives_the_next_event_once(db):
    run = start(db)
    wait(db, run)
    assert [send(db, id) for id in ("e1", "e1", "e2")] == ["recorded", "duplicate", "recorded"]
    assert send(db, "e1", digest="other") == "request_conflict"
    drain(db)
    run = take(db, run)
    step(db, run, listen=PAID)
    assert received(db, run) == ["e1"]
    assert wait(db, run, signals=["e1"]).due
    assert received(db, run) == ["e2"]
    assert not wait(db, take(db, run), signals=["e2"]).due


def test_a_stale_commit_starts_no_wait(db):
    run = start(db)
    send(db)
    db.expire(run.run_id)
    [done] = db.commit(item(run, "pod", listen=PAID), dispatcher="d")
    assert (done.outcome, received(db, run), count(db, "event_waits")) == ("lease_lost", [], 0)


def test_an_executing_run_gets_a_notice(db):
    run = start(db)
    send(db, "e1")
    step(db, run, listen=f"{PAID} paid@p2")
    assert count(db, "run_notices") == 1
    send(db, "e2", event_key="p2")
    drain(db)
    assert (received(db, run), count(db, "run_notices")) == (["e1", "e2"], 2)


def test_a_wait_ends_with_the_next_commit_or_the_run(db):
    first, second, third = (start(db, task) for task in "abc")
    for run in (first, second, third):
        step(db, run, listen=PAID)
    step(db, first)
    db.cancel(task="b")
    step(db, third, retry_ms=60_000)
    assert [row.run_id for row in db.sql("SELECT run_id FROM @schema@.event_waits")] == [third.run_id]


def test_one_event_wakes_many_runs_in_batches(db):
    with db.connection.transaction(force_rollback=True):
        many_waiting(db, 1200, "'p1'")
        send(db, "e1")
        assert expire(db) == []  # not while waits are left
        sizes = []
        while apply(db, due(db)):
            sizes.append(count(db, "ready"))
        assert (sizes, count(db, "signals"), count(db, "event_waits")) == ([500, 1000, 1200], 1200, 0)


def test_a_locked_run_is_served_later(db):
    locked, free = start(db, "a"), start(db, "b")
    wait(db, locked)
    wait(db, free)
    other = db.another()
    other.begin()
    other.sql("SELECT FROM @schema@.agent_runs WHERE run_id = %s FOR NO KEY UPDATE", locked.run_id)
    send(db, "e1")
    drain(db)
    assert (received(db, locked), received(db, free)) == ([], ["e1"])
    other.end()
    drain(db)
    assert received(db, locked) == ["e1"]


def test_a_signal_with_the_same_id_does_not_stall_delivery(db):
    run = start(db)
    wait(db, run)
    db.sql("INSERT INTO @schema@.signals (tenant_id, task_id, signal_id, name) VALUES ('default', 't', 'e1', 'other')")
    send(db, "e1")
    apply(db, due(db))
    assert count(db, "followups") == 0


def race(db, first, second):
    """Starts `second` while the transaction of `first` is open, and commits that once `second` blocks or is done."""
    other = db.another()
    db.begin()
    first(db)
    blocked = "SELECT cardinality(pg_blocking_pids(%s)) > 0"
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        pid = other.connection.info.backend_pid
        result = pool.submit(second, other)
        wait_until(lambda: result.done() or db.one(blocked, pid), 60, "the second transaction")
        db.end()
        return result.result()


@pytest.mark.parametrize("order", [1, -1])
def test_no_wake_up_is_lost_when_event_and_wait_commit_together(db, order):
    run = start(db)
    race(db, *[lambda db: send(db, "e1"), lambda db: wait(db, run)][::order])
    drain(db)
    assert received(db, run) == ["e1"]
    assert db.run(run.run_id).ready


def test_an_event_that_is_being_claimed_does_not_expire_unclaimed(db):
    run = start(db)
    send(db)
    assert race(db, lambda db: wait(db, run), expire) == []
    assert expire(db) == []
    assert count(db, "keyed_events") == count(db, "event_claims") == 0


def test_an_event_in_the_queue_beats_the_timeout(db):
    run = start(db)
    wait(db, run, wait_ms=60_000)
    send(db, "e1")
    db.sql("UPDATE @schema@.agent_runs SET wait_until = now()")
    db.sql("UPDATE @schema@.timers SET at = now()")
    db.sweep()
    assert (take(db, run).woke_reason, received(db, run)) == ("signal", ["e1"])


@pytest.mark.parametrize(
    ("journal", "options", "consumed", "again"),
    [
        (None, {}, True, True),
        (None, {"resume": True}, True, False),
        ([1], {}, True, False),
        ([1], {}, False, True),
        ([1], {"fresh": True}, True, True),
    ],
)
@pytest.mark.parametrize("expired", [False, True])
def test_a_retry_receives_the_events_that_it_has_no_record_of(db, journal, options, consumed, again, expired):
    send(db, "e1")
    run = start(db)
    step(db, run, listen=PAID, journal=journal, checkpoint={"n": 1})
    step(db, run, signals=["e1"] if consumed else [])
    step(db, run, finish="failed", output={}, signals=["e1"])
    if expired:
        expire(db)
    retried = take(db, db.retry(task="t", **options)[0])
    assert wait(db, retried).due == again


def test_a_new_submission_receives_a_kept_event_again(db):
    send(db, "e1")
    for _ in range(2):
        run = start(db)
        step(db, run, listen=PAID)
        assert received(db, run) == ["e1"]
        step(db, run, finish="succeeded", output={}, signals=["e1"])


def test_unclaimed_events_are_counted_listed_and_pruned(db):
    send(db, "claimed")
    wait(db, start(db))
    for n in range(3):
        send(db, f"e{n}", event_key=f"k {n}", payload="s-e-c-r-e-t")
    kept = call(db, "admin_events", kept=True)["items"]
    assert [(e["event_id"], e["claimed"]) for e in kept][2:] == [("e0", False), ("claimed", True)]
    assert expire(db) == ["paid"] * 3
    assert "s-e-c-r-e-t" not in str(dump(db))
    page = call(db, "admin_events", limit=2)
    rest = call(db, "admin_events", cursor=page["next_cursor"])
    assert [e["key"] for e in page["items"] + rest["items"]] == ["k 2", "k 1", "k 0"]
    assert [e["event_id"] for e in call(db, "admin_events", name="paid", key="k 1")["items"]] == ["e1"]
    assert call(db, "admin_events", tenant="other")["items"] == []
    db.sql("UPDATE @schema@.control SET request_keep_ms = 0, request_skew_ms = 0")
    expire(db)
    assert count(db, "unclaimed_events") == 0


@pytest.mark.parametrize(
    "fields",
    [{"name": "a@b"}, {"name": "pay/key"}, {"event_key": ""}, {"event_key": "k" * 201}, {"keep_ms": 0},
     {"verdict": "absent", "name": "pay/key"}, {"verdict": "succeeded"}, {"payload": "x" * 2_000_000}],
    ids=lambda fields: str(fields)[:30],
)  # fmt: skip
def test_a_bad_event_is_refused(db, fields):
    db.sql("UPDATE @schema@.control SET max_body_bytes = 900000")
    assert (send(db, **fields), count(db, "keyed_events")) == ("invalid", 0)


def test_erase_removes_the_stored_event(db):
    run, other = start(db), start(db, "other")
    step(db, other, listen=PAID)
    send(db, "e1", payload="s-e-c-r-e-t")
    step(db, run, listen=PAID)
    step(db, run, finish="succeeded", output={}, signals=["e1"])
    publish(db)
    assert call(db, "erase_task", task="t")["outcome"] == "busy"
    step(db, other)
    assert call(db, "erase_task", task="t")["outcome"] == "ok"
    assert "s-e-c-r-e-t" not in str(dump(db))
    drain(db)
    assert count(db, "followups") == 0


def test_rekey_reaches_stored_events(db):
    send(db, "e1", payload={"$sealed": "v1.old.m.d"})
    [row] = db.sql("SELECT * FROM @iface@.sealed_values('keyed_event', NULL, 10, 'new', false)")
    assert row.place == "signal/default/e1"
    new = Jsonb({"$sealed": "v1.new.m.d"})
    db.sql("SELECT @iface@.sealed_replace('keyed_event', %s, %s, %s)", [row.id], [row.mark], [new])
    assert [(k.key, k.part) for k in db.sql("SELECT * FROM @iface@.sealed_keys()")] == [("new", "keyed_event")]


@pytest.mark.parametrize("sizes", [(1000, 9000), pytest.param((10_000, 90_000), marks=pytest.mark.full)], ids=str)
@pytest.mark.parametrize("analyzed", [False, True])
@pytest.mark.cost
def test_matching_does_not_read_other_waits(db, sizes, analyzed):
    session, buffers = Database(db.dsn), []

    def cost(query, *parameters):
        plan = session.one("EXPLAIN (ANALYZE, BUFFERS, FORMAT JSON) " + query, *parameters)[0]["Plan"]
        return plan["Shared Hit Blocks"] + plan["Shared Read Blocks"]

    def measure(key):
        run = start(session, key)
        total = cost("SELECT @schema@.set_event_waits(now(), %s, %s)", [run.run_id], ["paid@" + key])
        total += cost(
            "SELECT @iface@.store_events('{default}', %s, '{t}', '{d}', '{NULL}', '{NULL}', %s, '{paid}', %s, '{1}', "
            "'{NULL}', '{1000}')",
            *[[key]] * 3,
        )
        total += cost("SELECT @schema@.deliver_events(ARRAY(SELECT id FROM @schema@.followups))")
        session.sql("DELETE FROM @schema@.followups")
        assert received(session, run) == [key]
        return total

    with session.connection.transaction(force_rollback=True):
        if analyzed:
            many_waiting(session, 1, "'alone'")
            session.sql("ANALYZE @schema@.event_waits")
            for setting in ("seqscan", "hashjoin", "mergejoin", "material"):  # as in the callers
                session.sql(f"SET enable_{setting} = off")
            session.sql("SET plan_cache_mode = force_generic_plan")
        measure("plans-are-cached-on-empty-tables")
        for size in sizes:
            many_waiting(session, size, "md5(random()::text)")
            buffers.append(min(measure(f"{size}-{n}") for n in range(3)))
    session.close()
    print("buffers", buffers)
    # With one row, all indexes cost the same, so a plan may scan the wrong one until the next ANALYZE.
    assert buffers[1] < (sizes[1] / 10 if analyzed else 1.3 * buffers[0]), buffers


def call_tool(db, run, **fields):
    call = intent(run, "pay", **fields)
    step(db, run, intents=[call], wait_mode="all", waits=[call["operation_id"]])
    [claimed] = db.dispatch("d1")
    return claimed


def accept(db, claimed, remote_id="job 7"):
    db.sql(
        "SELECT @iface@.record_unknown(p_operation_ids => %s, p_owners => '{d1}', p_revisions => %s, p_attempts => %s, "
        "p_retry_ms => '{NULL}', p_evidence => '{NULL}', p_remote_ids => %s)",
        [claimed.operation_id],
        [claimed.revision],
        [claimed.attempt],
        [remote_id],
    )


def complete(db, id=None, **fields):
    return send(db, id, **{"name": "pay/remote_id", "event_key": "job 7", "verdict": "succeeded"} | fields)


@pytest.mark.parametrize("order", [1, -1])
def test_a_completion_meets_its_remote_id_in_either_order(db, order):
    run = start(db)
    claimed = call_tool(db, run)
    race(db, *[lambda db: complete(db, "c1"), lambda db: accept(db, claimed)][::order])
    assert expire(db) == []
    [row] = due(db)
    assert (row.from_place, row.to_place) == ("signal/default/c1", f"operation/{claimed.operation_id}/result")
    drain(db)
    operation = db.operation(claimed.operation_id)
    assert (operation.status, operation.result, db.run(run.run_id).ready) == ("succeeded", {"id": "c1"}, True)
    assert count(db, "keyed_events") == 0
    step(db, take(db, run), finish="succeeded", output={})
    assert (purge(db), count(db, "remote_ids")) == (1, 0)


@pytest.mark.parametrize("by", ["key", "remote_id"])
def test_a_completion_reaches_only_its_tenant_and_tool(db, by):
    claimed = call_tool(db, start(db))
    accept(db, claimed)
    fields = {"name": f"pay/{by}", "event_key": claimed.operation_id if by == "key" else "job 7"}
    for other in ({"tenant": "other"}, {"name": f"ship/{by}"}, {"event_key": "default/none/pay/1"}):
        complete(db, **fields | other)
    drain(db)
    assert db.operation(claimed.operation_id).status == "unknown"
    assert len(expire(db)) == 3
    complete(db, **fields, verdict="failed_final")
    complete(db, **fields)
    drain(db)
    assert db.operation(claimed.operation_id).status == "failed_final"
    assert "operation.contradiction" in db.events()


def test_a_completion_by_key_finds_the_operation_of_a_retry(db):
    key = call_tool(db, start(db)).operation_id
    db.cancel(task="t")
    claimed = call_tool(db, take(db, db.retry(task="t", allow_unsettled=True, reason="test")[0]), external_key=key)
    complete(db, name="pay/key", event_key=key)
    drain(db)
    assert db.operation(claimed.operation_id).status == "succeeded"


def test_signal_or_start_starts_one_run_at_a_time(db):
    first = signal_or_start(db, "s1", input={"n": 1})
    assert (first.outcome, first.woke) == ("created", True)
    assert [signal_or_start(db, id).outcome for id in ("s2", "s1")] == ["delivered", "duplicate"]
    run = take(db, first)
    assert (run.input, [s["signal_id"] for s in run.signals]) == ({"n": 1}, ["s1", "s2"])
    step(db, run, finish="succeeded", output={}, signals=["s1", "s2"])
    assert (signal_or_start(db, "s1").outcome, count(db, "agent_runs")) == ("duplicate", 1)
    assert [s["signal_id"] for s in take(db, signal_or_start(db, "s3")).signals] == ["s3"]


@pytest.mark.parametrize("fields", [{"name": ""}, {"payload": "x" * 2_000_000}, {"max_attempts": 0}], ids=list)
def test_signal_or_start_does_both_or_neither(db, fields):
    db.sql("UPDATE @schema@.control SET max_body_bytes = 900000")
    assert [signal_or_start(db, "s1", **fields).outcome for _ in range(2)] == ["invalid"] * 2
    assert count(db, "agent_tasks") == count(db, "signals") == 0


def test_payloads_are_measured_before_encryption(db):
    db.sql("UPDATE @schema@.control SET max_body_bytes = 900000")
    payload = {"$sealed": "v1.k.m." + "x" * (880_000 // 3 * 4)}
    assert (signal_or_start(db, payload=payload).outcome, count(db, "signals")) == ("created", 1)
    assert (send(db, payload=payload), complete(db, payload=payload)) == ("recorded", "recorded")


def test_signal_or_start_races(db):
    second = race(db, signal_or_start, signal_or_start)
    assert (second.outcome, count(db, "agent_runs")) == ("delivered", 1)
    run = take(db, second)
    third = race(db, lambda db: step(db, run, finish="succeeded", output={}, signals=shown(run)), signal_or_start)
    assert (third.outcome, count(db, "agent_runs")) == ("created", 2)


def test_a_control_from_a_source_waits_as_long_as_the_source_says(db):
    common = "'{default}', '{t}', %s, '{t}', '{d}', '{NULL}', '{NULL}', '{NULL}'"
    db.sql(
        f"SELECT @iface@.signal({common}, '{{s}}', '{{go}}', '{{NULL}}', '{{NULL}}', p_keep_ms => '{{7200000}}')", ["s"]
    )
    db.sql(f"SELECT @iface@.cancel({common}, '{{NULL}}', '{{NULL}}', p_keep_ms => '{{3600000}}')", ["c"])
    rows = db.sql("SELECT extract(epoch FROM waiting_until - created_at) AS s FROM @schema@.requests ORDER BY 1")
    assert [row.s for row in rows] == [3600, 7200]
