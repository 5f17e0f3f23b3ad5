"""The queries behind holdfast list, status and show, and the HTTP API."""

import json
import random
import uuid

import pytest
from database import intent, item


def query(db, function, **fields):
    return db.one(f"SELECT document FROM @iface@.{function}(%s::jsonb)", json.dumps(fields))


def pages(db, **fields):
    result = [query(db, "admin_runs", **fields)]
    while result[-1]["next_cursor"]:
        result.append(query(db, "admin_runs", cursor=result[-1]["next_cursor"], **fields))
    return [[run["task_id"] for run in page["items"]] for page in result]


def report(db, ttl_ms=600000, **slots):
    query(db, "pod_report", pod="p1", version="1", slots=slots, uptime_ms=0, ttl_ms=ttl_ms)


def test_paging_returns_each_matching_run_once(db):
    rng = random.Random(1)
    endings = {
        "running": {"wait_signal": "go", "release": True},
        "succeeded": {"finish": "succeeded"},
        "failed": {"finish": "failed"},
    }
    choices = {"status": [*endings, "pending", "cancelled"], "handler": "ab", "tenant": "xy"}
    runs = [
        {"task": f"t{n}", "labels": {"k": rng.choice("12")}} | {k: rng.choice(v) for k, v in choices.items()}
        for n in range(60)
    ]
    # One batch, so that all runs have the same creation time.
    for run, made in zip(runs, db.submit(*({k: v for k, v in r.items() if k != "status"} for r in runs)), strict=True):
        if run["status"] == "cancelled":
            db.cancel(task=run["task"], tenant=run["tenant"])
        elif run["status"] in endings:
            [got] = db.acquire("p1/x", made.run_id)
            assert db.commit(item(got, "p1/x", **endings[run["status"]]))[0].outcome == "ok"
    for _ in range(40):
        wanted = {k: v for k, v in rng.choice(runs).items() if rng.random() < (0.1 if k == "task" else 0.5)}
        expected = [r["task"] for r in runs if all(r[k] == v for k, v in wanted.items())]
        label = [f"{k}={v}" for k, v in wanted.pop("labels", {}).items()]
        found = [task for page in pages(db, limit=rng.randint(1, 9), label=label, **wanted) for task in page]
        assert sorted(found) == sorted(expected), wanted
        oldest = pages(db, limit=rng.randint(1, 9), label=label, order="oldest", **wanted)
        assert [task for page in oldest for task in page] == found[::-1], wanted
    ended = {"ended_since": "2000-01-01Z", "limit": 7}
    assert sum(pages(db, order="oldest", **ended), []) == sum(pages(db, **ended), [])[::-1]


def test_scans_are_bounded_and_resume(db):
    db.submit(task="oldest", handler="rare")
    db.sql("""INSERT INTO @schema@.agent_runs (run_id, first_run_id, tenant_id, task_id, status, handler)
              SELECT gen_random_uuid(), gen_random_uuid(), 'default', 'oldest', 'pending', 'filler'
                FROM generate_series(1, 23000)""")
    assert pages(db, handler="rare") == [[], ["oldest"]]

    def stranded():
        db.sql("UPDATE @schema@.gauges SET took = '0'")
        return db.one("SELECT stranded FROM @iface@.stats()")

    counts = [stranded() for _ in range(23000 // 250 + 2)]
    assert counts[0] <= 250 and counts[-2:] == [23000, 23000]
    db.sql("SET session_replication_role = replica; DELETE FROM @schema@.agent_runs WHERE handler = 'filler'")
    assert [stranded() for _ in range(2)][-1] == 0


def test_waiting_runs_are_paged_and_counted(db):
    for n in range(5):
        db.submit(task=f"delayed{n}", not_before="2999-01-01Z")
        [got] = db.acquire("p1/x", db.submit(task=f"asleep{n}")[0].run_id)
        db.commit(item(got, "p1/x", wait_until="2999-01-01Z" if n else "2000-01-01Z", release=True))
    db.sweep()
    db.sql("UPDATE @schema@.agent_runs SET has_waited = false WHERE task_id = 'asleep2'")  # as 0.4.0 left it
    for status, name in ("pending", "delayed"), ("running", "asleep"):
        assert pages(db, status=status, limit=1) == [[f"{name}{n}"] for n in reversed(range(5))]
    assert query(db, "admin_status")["runs"]["waiting"] == 9
    db.submit(*({"task": f"ready{n}"} for n in range(11)))
    assert query(db, "admin_status")["runs"]["waiting"] == 9


def test_reasons_for_waiting(db):
    def reason(run):
        [details] = query(db, "admin_run_details", runs=[str(run.run_id)]).values()
        return details["waiting"] and details["waiting"]["reason"]

    first, second = db.submit({"task": "first"}, {"task": "second"})
    assert reason(second) == "no_pod"
    report(db, plan=0)
    assert reason(second) == "no_pod"
    report(db, plan=1)
    assert reason(second) == "queued"
    [got] = db.acquire("p1/x", first.run_id)
    assert (reason(first), reason(second)) == (None, "no_slot")
    assert query(db, "admin_status")["pods"][0]["handlers"] == [{"name": "plan", "slots": 1, "busy": 1}]
    call = intent(got, "pay")
    db.commit(item(got, "p1/x", intents=[call], waits=[call["operation_id"]], wait_mode="all", release=True))
    assert reason(first) == "no_tool_pod"
    db.dispatch("p1/x", call["operation_id"])
    assert reason(first) == "operation"
    db.acquire("p1/x", second.run_id)
    db.expire(second.run_id)
    assert reason(second) == "lease_expired"
    assert reason(db.submit(task="later", not_before="2999-01-01Z")[0]) == "timer"
    report(db, ttl_ms=0)
    assert query(db, "admin_status")["pods"] == []


def test_activity_counts_each_run_once(db):
    report(db)
    for task, finish in (("a", "succeeded"), ("b", "succeeded"), ("c", "failed")):
        [got] = db.acquire("p1/x", db.submit(task=task)[0].run_id)
        db.commit(item(got, "p1/x", finish=finish))
    for _ in range(2):
        db.sql("SELECT @schema@.sample_activity(now() + interval '7 s')")
    points = query(db, "admin_activity", window=3600)["points"]
    assert [sum(p[k] for p in points) for k in ("submitted", "succeeded", "failed", "cancelled")] == [3, 2, 1, 0]
    db.sql("SELECT @schema@.sample_activity(now() + interval '2 days')")
    assert db.one("SELECT count(*) FROM @schema@.activity") == 1


@pytest.mark.cost
def test_the_protocol_does_not_scan_the_listing_indexes(db):
    db.begin()
    for n in range(8):  # enough calls for PostgreSQL to cache generic plans
        [got] = db.acquire("p1/x", db.submit(task=f"t{n}")[0].run_id)
        assert db.commit(item(got, "p1/x", wait_until="2000-01-01Z", release=True))[0].outcome == "ok"
        db.sweep()
        [got] = db.acquire("p1/x", got.run_id)
        assert db.commit(item(got, "p1/x", finish="succeeded"))[0].outcome == "ok"
    for index in ("agent_runs_created_idx", "agent_runs_parked_idx", "run_history_ended_idx"):
        assert db.one(f"SELECT pg_stat_get_xact_numscans('@schema@.{index}'::regclass)") == 0, index
    db.end()


def test_status_marks_a_function_tool_that_has_no_worker(db):
    def unserved():
        return [tool["name"] for tool in query(db, "admin_status")["tools"] if tool["no_worker"]]

    for kind in "worker", "http":
        db.sql("SELECT @iface@.register('{tool}', %s, '{d}', %s::jsonb[], 'pod')", [kind], [json.dumps({"kind": kind})])
    assert unserved() == ["worker"]
    worker = {"worker": "app", "build": "b", "handlers": [], "tools": ["worker"], "waits": []}
    query(db, "build_report", pod="pod", token=str(uuid.uuid4()), ttl_ms=600_000, workers=[worker])
    assert unserved() == []
