"""Runs without an attempt limit wait after an error, until their backoff ends, a deploy or a retry."""

import uuid

import pytest
from database import item
from workflow_calls import call, declare

NO_LIMIT, HOUR = 2**31 - 1, 3_600_000
FAILURE = {"reason": "exception", "detail": "KeyError"}
STEP = {"notes": {"error": "step"}, "output": FAILURE, "journal": [{"type": "attempt"}], "wait_ms": HOUR}
ATTEMPT = {"notes": {"error": "attempt"}, "output": FAILURE, "retry_ms": HOUR}


def report(db, build, ttl_ms=600_000):
    worker = {"worker": "app", "build": build, "handlers": ["plan"], "tools": [], "waits": ["plan"]}
    token = str(uuid.uuid5(uuid.NAMESPACE_OID, build))
    call(db, "build_report", pod=build, token=token, ttl_ms=ttl_ms, workers=[worker])
    return f"{build}/{token}"


def execute(db, **decision):
    [run] = db.claim("a")
    assert db.commit(item(run, "a", **decision), dispatcher="d")[0].outcome == "ok"
    return run


def failing(db):
    assert db.sql("SELECT * FROM @schema@.stranded") == []
    listed = [run["failing"]["state"] for run in call(db, "admin_runs", failing=True)["items"]]
    assert [row["state"] for row in call(db, "admin_health")["failing"] or ()] == [f"run_{state}" for state in listed]
    return listed


def retry(db):
    return call(db, "admin_retry_now", task="t")["outcome"]


@pytest.mark.parametrize("error", [STEP, ATTEMPT])
def test_each_change_of_the_live_builds_retries_a_failing_run_once(db, error):
    report(db, "old")
    db.submit(task="t", max_attempts=NO_LIMIT)
    execute(db, **error)
    [listed] = call(db, "admin_runs", failing=True, failures=True)["items"]
    assert "KeyError" in listed["failure"]
    for build, ttl_ms in ("new", 600_000), ("old", 0):
        report(db, "old")
        assert db.claim("a") == []
        report(db, build, ttl_ms)
        report(db, "new")
        assert execute(db, **error).woke_reason == "retry"
    assert call(db, "admin_runs", failing=True)["items"][0]["failing"] == listed["failing"]


@pytest.mark.parametrize("error", [STEP, ATTEMPT])
def test_a_run_that_has_recovered_is_left_asleep_and_forgotten(db, error):
    db.submit(task="t", max_attempts=NO_LIMIT)
    execute(db, **error)
    assert (failing(db), retry(db)) == (["retrying"], "resumed")
    execute(db, wait_ms=HOUR, journal=error.get("journal"))
    report(db, "new")
    assert (failing(db), retry(db), db.claim("a")) == ([], "not_allowed", [])
    db.sql("UPDATE @schema@.failing_work SET check_at = now()")
    db.sweep()
    assert db.sql("SELECT * FROM @schema@.failing_work") == []


def test_a_requested_retry_uses_no_attempt(db):
    db.submit(task="t", max_attempts=1)
    for _ in range(2):
        assert execute(db, retry_ms=0, output=FAILURE, notes={"requested": True}).failures == 0
    assert db.run(execute(db, **ATTEMPT).run_id).status == "failed"


@pytest.mark.parametrize("process", ["worker", "pod"])
def test_a_run_that_keeps_crashing_waits_for_a_retry_or_a_build(db, process):
    def crash():
        if process == "worker":
            execute(db, retry_ms=0, output=FAILURE, notes={"error": "crash"})
        else:
            db.expire(db.claim("a")[0].run_id)
            db.sweep()

    db.submit(task="t", max_attempts=NO_LIMIT)
    for _ in range(4):
        crash()
    for resume in retry, lambda db: report(db, "new"):
        crash()
        assert (db.claim("a"), failing(db)) == ([], ["blocked"])
        resume(db)
    assert db.run(execute(db, finish="succeeded").run_id).status == "succeeded"


def test_a_diverged_run_can_be_retried(db):
    owner = report(db, "old")
    db.submit(task="t", max_attempts=NO_LIMIT)
    [run] = db.claim(owner)
    call(db, "give_back_run", run=str(run.run_id), owner=owner, epoch=run.epoch, step="pay")
    assert (failing(db), retry(db), len(db.claim(owner))) == (["blocked"], "resumed", 1)


@pytest.mark.parametrize(
    ("submitted", "declared", "limit"),
    [
        (None, {"max_attempts": NO_LIMIT}, NO_LIMIT),
        (None, {"max_attempts": 7}, 7),
        (3, {"max_attempts": NO_LIMIT}, 3),
    ],
)
def test_a_run_that_is_older_than_its_handlers_declaration_gets_the_declared_limit(db, submitted, declared, limit):
    db.submit(task="t", max_attempts=submitted)
    declare(db, **declared)
    assert [run.max_attempts for run in db.claim("a")] == [limit]


def report_plugin(db, build):
    pod = {"pod": "a", "version": "0.8.0", "slots": {"plan": 1}, "uptime_ms": 0, "ttl_ms": 600_000}
    call(db, "pod_report", handler_builds={"plan": build}, **pod)


def test_a_new_library_resumes_a_run_that_crashed_its_pods(db):
    report_plugin(db, "old")
    db.submit(task="t", max_attempts=NO_LIMIT)
    [run] = db.claim("a")
    db.sql("SELECT @schema@.block_crashing_runs(now(), ARRAY[%s::uuid])", run.run_id)
    report_plugin(db, "old")
    assert (failing(db), db.claim("a")) == (["blocked"], [])
    report_plugin(db, "new")
    assert [run.woke_reason for run in db.claim("a")] == ["retry"]


def test_a_new_library_keeps_a_delay_that_the_handler_chose(db):
    report_plugin(db, "old")
    db.submit(task="t", max_attempts=NO_LIMIT)
    execute(db, **ATTEMPT | {"notes": {"error": "attempt", "keeps_delay": True}})
    report_plugin(db, "new")
    assert db.claim("a") == []


def test_the_backoff_of_a_repeated_plan_is_no_timeout_and_ends_with_the_next_commit(db):
    db.submit(task="t", max_attempts=1)
    execute(db, notes={"replanned": [0, 0]}, output=FAILURE, wait_ms=HOUR)
    assert failing(db) == ["retrying"]
    assert execute(db, wait_ms=0).woke_reason == "operations"
    assert failing(db) == []
    assert execute(db, finish="succeeded").woke_reason == "timeout"
