"""Before a waiting run is cancelled, a newer build replays it, so that it registers the undos of that build."""

import contextlib
import uuid
from typing import Any

import pytest
from database import intent, item
from retention_calls import call
from workflow_calls import declare, drain

WAIT = {"wait_mode": "none", "wait_signal": "go", "wait_ms": 3_600_000, "release": True}


def pod(db: Any, build: str, owner: str | None = None, ttl_ms: int = 60000) -> str:
    owner = owner or f"{build}/{uuid.uuid4()}"
    worker = {"worker": "app", "build": build, "handlers": ["plan"], "tools": [], "waits": []}
    call(db, "build_report", pod=build, token=owner[-36:], ttl_ms=ttl_ms, workers=[worker])
    return owner


def execute(db: Any, owner: str, **decision: Any) -> Any:
    [run] = db.claim(owner)
    assert db.commit(item(run, owner, **decision))[0].outcome == "ok"
    return run


def replaying(db: Any, *, wake: bool = False, tenant: str = "default") -> int:
    return call(db, "replay_before_cancel", runs=[{"tenant": tenant, "task": "t"}], wake=wake)["replaying"]


@pytest.fixture
def old(db: Any) -> str:
    declare(db, kind="worker")
    owner = pod(db, "old")
    db.submit(task="t")
    return owner


def test_only_the_newer_build_replays_the_run_and_only_once(db: Any, old: str) -> None:
    execute(db, old, **WAIT)
    assert replaying(db, wake=True) == 0
    new = pod(db, "new")
    assert replaying(db) == replaying(db, wake=True, tenant="other") == 0
    assert replaying(db, wake=True) == 1 and db.claim(old) == []
    assert execute(db, new, **WAIT).woke_reason == "deploy"
    assert replaying(db, wake=True) == 0


@pytest.mark.parametrize("obstacle", ["gone", "paused", "behind"])
def test_a_cancellation_does_not_wait_for_a_build_that_cannot_start(db: Any, old: str, obstacle: str) -> None:
    execute(db, old, **WAIT)
    new = pod(db, "new")
    if obstacle == "gone":
        pod(db, "new", new, ttl_ms=0)
    elif obstacle == "paused":
        db.sql("INSERT INTO @schema@.handler_limits (handler, paused) VALUES ('plan', true)")
    else:
        db.submit(task="other")
        db.sql("UPDATE @schema@.ready SET since = since - interval '1 minute'")
    assert replaying(db, wake=True) == 0


def test_a_replay_that_diverges_leaves_the_run_waiting(db: Any, old: str) -> None:
    execute(db, old, **WAIT)
    new = pod(db, "new")
    assert replaying(db, wake=True) == 1
    [run] = db.claim(new)
    assert call(db, "give_back_run", run=str(run.run_id), owner=new, epoch=run.epoch)["outcome"] == "released"
    assert replaying(db, wake=True) == 0
    assert db.one("SELECT @schema@.explain_run(%s) ->> 'reason'", run.run_id) == "signal"
    assert db.one("SELECT count(*) FROM @schema@.timers") == 1 and db.sql("SELECT * FROM @schema@.stranded") == []


@pytest.mark.parametrize("replays", [True, False])
def test_the_cancellation_of_a_child_waits_briefly_for_its_replay(db: Any, old: str, replays: bool) -> None:
    [parent] = db.claim(old)
    start = intent(parent, "child", tool="holdfast.task", declaration={"handler": "plan"})
    db.commit(item(parent, old, intents=[start], **WAIT))
    drain(db)
    child = execute(db, old, **WAIT)
    new = pod(db, "new")
    db.cancel(task="t")

    def status() -> str:
        drain(db)
        return db.one("SELECT status FROM @schema@.agent_runs WHERE run_id = %s", child.run_id)

    assert status() == "running"
    if replays:
        execute(db, new, **WAIT)
    else:
        db.sql("UPDATE @schema@.agent_runs SET updated_at = now() - interval '1 minute' WHERE status = 'running'")
    assert status() == "cancelled"


def test_a_run_that_is_being_cancelled_is_passed_over(db: Any, old: str) -> None:
    execute(db, old, **WAIT)
    pod(db, "new")
    with contextlib.closing(db.another()) as other:
        other.begin()
        other.cancel(task="t")
        assert replaying(db, wake=True) == 0
        other.end()
    assert db.one("SELECT status FROM @schema@.agent_runs") == "cancelled"
    assert db.sql("SELECT * FROM @schema@.ready") == []
