"""Turns and limits by key at a tool, and paused tenants."""

import collections
import random

import pytest
from database import intent, item
from psycopg.types.json import Jsonb
from workflow_calls import call, claim

HOURLY = {"key_by": "/k", "key_rate_limit": 1, "key_rate_period_ms": 3600000}


def declare_tool(db, **declaration):
    db.sql("SELECT @iface@.register('{tool}', '{pay}', %s, %s, 'pod')", [str(declaration)], [Jsonb(declaration)])


def calls(db, count, key="k", task=None, claim_ms=0, **fields):
    [made] = db.submit(task=task or key, **fields)
    [run] = db.acquire("pod", made.run_id)
    intents = [intent(run, f"{key}-{n:03}", declaration={"rate_key": key}, claim_ms=claim_ms) for n in range(count)]
    assert db.commit(item(run, "pod", intents=intents), dispatcher="pod")[0].outcome == "ok"
    return [one["operation_id"] for one in intents]


def sent(db, *hints, **options):
    rows = db.dispatch("pod", *hints, **options)
    return collections.Counter(row.step_id.split("-")[0] for row in rows if row.outcome == "claimed")


def pass_hours(db, hours):
    db.sql(
        "UPDATE @schema@.tool_keys SET full_at = full_at - d, due_at = due_at - d, held_until = held_until - d "
        "FROM (SELECT %s * interval '1 hour') x (d)",
        hours,
    )


def pause(db, tenant, paused=True):
    return db.one("SELECT outcome FROM @iface@.tenant_pause(%s, %s, 'ann', 'flood')", tenant, paused)


@pytest.mark.parametrize("limit", [1, 2, 8, 32])
def test_tenants_take_turns_at_a_tool(db, limit):
    for tenant, count in (("a", 100), ("b", 2), ("c", 40), ("d", 40)):
        calls(db, count, tenant, tenant=tenant)
    served = sum((sent(db, limit=limit) for _ in range(32 // limit)), collections.Counter())
    assert served == {"a": 10, "b": 2, "c": 10, "d": 10}


def test_priority_comes_before_turns_and_a_hint_takes_no_turn(db):
    declare_tool(db, max_in_flight_total=100)
    noisy = calls(db, 5, "a", tenant="a")
    calls(db, 5, "b", tenant="b")
    assert not sent(db, *noisy)
    calls(db, 3, "urgent", tenant="a", priority=1)
    assert sent(db, limit=5) == {"urgent": 3, "a": 1, "b": 1}


def test_a_hot_key_keeps_its_rate_and_delays_no_other(db):
    declare_tool(db, **HOURLY, key_rate_burst=3)
    hot = calls(db, 100, "hot", claim_ms=1000)
    calls(db, 2, "cold")
    assert sent(db, limit=5) == {"hot": 3, "cold": 2}
    for hours, expected in ((0, 0), (2, 2), (0, 0), (100, 3)):
        pass_hours(db, hours)
        assert sent(db)["hot"] == expected
    assert db.one("SELECT @schema@.explain_operations(%s)", hot[-1:])["reason"] == "rate"
    [queue] = call(db, "admin_queues")["items"]
    assert (queue["name"], queue["waits_for"], queue["waiting"]) == ("pay", "key", 92)
    calls(db, 1, "hot", tenant="other")
    assert sent(db) == {"hot": 1}
    declare_tool(db)
    assert sent(db, limit=200) == {"hot": 92}


def test_cancelled_calls_use_no_tokens_and_idle_keys_are_deleted(db):
    declare_tool(db, **HOURLY)
    calls(db, 20, task="first")
    [last] = calls(db, 1, task="second")
    assert sent(db) == {"k": 1}
    db.cancel(task="first")
    pass_hours(db, 1)
    assert db.one("SELECT waiting FROM @iface@.work_waiting('operations')")
    assert [row.operation_id for row in db.dispatch("pod")] == [last]
    pass_hours(db, 1)
    assert not sent(db, tools=["pay"]) and db.one("SELECT count(*) FROM @schema@.tool_keys") == 0


def test_a_hold_stops_one_key(db):
    declare_tool(db, key_by="/k")
    held = calls(db, 3, "held")
    calls(db, 3, "free")
    assert db.one("SELECT outcome FROM @iface@.tool_key_hold(%s, 300000)", held[0]) == "ok"
    assert (sent(db, held[1]), sent(db)) == ({}, {"free": 3})
    pass_hours(db, 1)
    assert sent(db) == {"held": 3}


@pytest.mark.parametrize("seed", range(3))
def test_no_key_exceeds_its_limit_and_every_call_is_sent(db, seed):
    declare_tool(db, **HOURLY, key_rate_burst=2)
    rng, ids, tokens = random.Random(seed), [], dict.fromkeys("abc", 2)
    for step in range(150):
        if step < 12:
            ids += calls(db, rng.randint(1, 4), rng.choice("abc"), f"t{step}", 1000, priority=rng.randint(0, 1))
        if rng.random() < 0.4:
            pass_hours(db, 1)
            tokens = {key: min(2, left + 1) for key, left in tokens.items()}
        for row in db.dispatch("pod", *rng.sample(ids, rng.randint(0, 1)), limit=rng.randint(1, 4)):
            if row.outcome == "claimed":
                tokens[row.step_id[0]] -= 1
                if rng.random() < 0.25:
                    db.sql(
                        "SELECT @iface@.record_not_sent(%s, '{pod}', %s::bigint[], %s::int[], '{0}', '{NULL}')",
                        *([value] for value in (row.operation_id, row.revision, row.attempt)),
                    )
        assert min(tokens.values()) >= 0
    assert {db.operation(one).status for one in ids} == {"dispatching"}


@pytest.mark.parametrize("swept", [False, True])
def test_a_paused_tenant_starts_nothing_and_blocks_no_other(db, swept):
    queued = calls(db, 2, "queued", tenant="a")
    [running] = db.acquire("pod", db.submit(task="running", tenant="a")[0].run_id)
    assert (pause(db, "a"), pause(db, "typo")) == ("ok", "missing")
    made = db.submit(*[{"task": f"t{n}", "tenant": "a", "priority": n % 3} for n in range(6)])
    calls(db, 1, "other", tenant="b")
    db.submit({"task": "t", "tenant": "b"}, {"task": "t", "tenant": "c"})
    db.commit(item(running, "pod", intents=[intent(running, "late", claim_ms=1000)]), dispatcher="pod")
    if swept:
        db.sweep()
        assert db.one("SELECT count(*) FROM @schema@.ready WHERE priority IS NOT NULL") == 2
    assert sorted(run.tenant_id for run in claim(db, limit=2)) == ["b", "c"]
    assert (claim(db), db.acquire("pod", made[0].run_id)[0].outcome) == ([], "not_ready")
    assert (sent(db, *queued), sent(db)) == ({}, {"other": 1})
    assert db.one("SELECT @schema@.explain_run(%s)", made[0].run_id)["message"] == "Tenant a is paused by ann: flood."
    queues = call(db, "admin_queues", tenant="a")["items"]
    assert (queues[0]["waiting"], queues[0]["tenant_paused"]) == (6, True)
    pause(db, "a", False)
    db.sweep()
    assert sorted(run.task_id for run in claim(db, limit=2)) == ["t2", "t5"]
    assert (len(claim(db)), sent(db)) == (4, {"queued": 2, "late": 1})
    assert db.one("SELECT count(*) FROM @schema@.tenant_pauses") == 0
