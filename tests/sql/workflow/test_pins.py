"""Runs that are pinned to the build that began them."""

from typing import Any

import pytest
from build_calls import SERVICE, Build, facts, listed, old_pod, promote
from database import Database, item
from retention_calls import call
from verbs import answered, compensate, undo_due
from workflow_calls import drain

KINDS = pytest.mark.parametrize("program", [False, True], ids=["sdk", "program"])


def builds(db: Database, *, program: bool = False) -> tuple[Build, Build]:
    return Build(db, "v1", program=program, pinned=["plan"]), Build(db, "v2", program=program, pinned=["plan"])


def move(db: Database, run: Any, build: str = "v2", **query: Any) -> str:
    runs = [{"run": str(run.run_id), "revision": run.revision}]
    reply = call(db, "admin_move_runs", service=SERVICE, build=build, by="ann", runs=runs, **query)
    return reply["items"][0]["outcome"] if reply["outcome"] == "ok" else reply["outcome"]


def gauges(db: Database) -> dict[str, int]:
    return {row["build"]: row["runs"] for row in call(db, "admin_health")["build_runs"]}


@KINDS
def test_a_run_stays_with_its_build_after_a_promotion_and_a_crash(db: Database, program: bool) -> None:
    old, new = builds(db, program=program)
    run = old.begin()
    promote(db, "v2")
    assert (new.claim(), db.acquire(new.owner, run.run_id)[0].outcome, old.tasks()) == ([], "not_ready", ["t"])
    db.expire(run.run_id)
    assert db.acquire(new.owner, run.run_id)[0].outcome == "not_ready"
    db.sweep()
    assert (new.claim(), Build(db, "v1", program=program, pinned=["plan"]).tasks()) == ([], ["t"])


def test_a_run_is_not_leased_at_submission_without_its_pin(db: Database) -> None:
    old, new = builds(db)
    [made] = db.submit_leased(old.owner, {"task": "t"})
    [run] = db.acquire(old.owner, made.run_id)
    old.commit(run, checkpoint={}, release=True)
    assert new.claim() == []


@KINDS
def test_a_run_waits_with_a_finding_while_its_build_is_gone(db: Database, program: bool) -> None:
    old, new = builds(db, program=program)
    run = old.begin()
    assert (gauges(db), facts(db)["pinned"]) == ({"v1": 1, "v2": 0}, [])
    old.stop()
    assert new.claim() == []
    [gone] = facts(db)["pinned"]
    assert (gone["build"], gone["runs"], gone["gone"], gone["due_since"] is not None) == ("v1", 1, True, True)
    assert db.one("SELECT @schema@.explain_run(%s) ->> 'reason'", run.run_id) == "pinned"
    assert listed(db, "pinned", "can_stop")["v1"] == (1, "missing")
    assert [one["task_id"] for one in call(db, "admin_runs", pinned="v1")["items"]] == ["t"]
    old.report()
    old.commit(old.claim()[0], finish="succeeded")
    assert gauges(db) == {"v1": 0, "v2": 0}


def test_calls_are_pinned_if_the_build_has_their_tool(db: Database) -> None:
    old, new = builds(db)
    other = Build(db, "v9", service="mail", handlers=["send"], tools=["post"])
    db.submit(task="t")
    [run] = old.claim()
    pay, post = old.plan(run, "pay", tool="pay"), old.plan(run, "post", tool="post")
    old.stop()
    assert (new.calls(), new.calls(pay)) == ([], [])
    assert [one.operation_id for one in other.calls(tools=("post",))] == [post]
    old.report()
    assert [one.operation_id for one in old.calls()] == [pay]


def test_an_undo_prefers_the_build_but_does_not_wait_for_it(db: Database) -> None:
    old, new = builds(db)
    db.submit(task="t")
    [run] = old.claim()
    old.plan(run, "pay", tool="pay", declaration={"compensate_tool": "refund"})
    answered(db, old.calls()[0], owner=old.owner)
    old.commit(run, finish="failed")
    call(db, "admin_rollback", task="t", by="ann", request_id="r", source="test")
    drain(db)
    [due] = undo_due(db)
    [undo] = compensate(db, {"operation_id": due.operation_id, "tool": due.undo_tool, "by": "on_cancel"})
    drain(db)
    assert new.calls() == []
    old.stop()
    assert [one.operation_id for one in new.calls()] == [undo.operation_id]


def test_a_retry_and_a_continuation_start_on_the_current_build(db: Database) -> None:
    old, new = builds(db)
    db.submit({"task": "fails"}, {"task": "goes-on"})
    fails, goes_on = sorted(old.claim(), key=lambda run: run.task_id)
    promote(db, "v2")
    old.commit(fails, finish="failed")
    db.retry(task="fails")
    successor = {"run_id": str(db.one("SELECT @schema@.new_run_id()")), "input": {}}
    [done] = db.commit(item(goes_on, old.owner, finish="succeeded", next=successor), dispatcher=old.owner)
    drain(db)
    assert (done.outcome, old.tasks(), new.tasks()) == ("ok", [], ["fails", "goes-on"])


@KINDS
def test_a_divergent_pinned_run_is_not_released_to_another_build(db: Database, program: bool) -> None:
    old, new = builds(db, program=program)
    run = old.begin()
    assert old.give_back(old.claim()[0]) == "waiting"
    assert (Build(db, "v3", program=program, pinned=["plan"]).claim(), new.claim()) == ([], [])
    assert move(db, run) == "moved"
    new.report()
    assert new.tasks() == ["t"]


def test_a_build_that_refuses_a_new_run_does_not_pin_it(db: Database) -> None:
    old, new = builds(db)
    db.submit(task="t")
    assert old.give_back(old.claim()[0]) == "released"
    [run] = new.claim()
    new.commit(run, checkpoint={}, release=True)
    assert listed(db, "pinned") == {"v1": (0,), "v2": (1,)}


def test_a_move_takes_the_open_calls_along(db: Database) -> None:
    old, new = builds(db)
    Build(db, "toolless", tools=[], pinned=["plan"])
    db.submit(task="t")
    [run] = old.claim()
    old.plan(run, "pay", tool="pay")
    assert move(db, run) == "busy"
    old.commit(run, release=True)
    assert [move(db, run, build) for build in ("v1", "v7", "toolless")] == ["unchanged", "missing", "no_tool"]
    assert (move(db, run, dry_run=True), new.claim()) == ("moved", [])
    assert move(db, run) == "moved"
    assert (old.claim(), old.calls(), new.tasks(), len(new.calls())) == ([], [], ["t"], 1)


def test_a_run_that_has_continued_since_its_replay_is_not_moved(db: Database) -> None:
    old, _ = builds(db)
    replayed = old.begin()
    old.commit(old.claim()[0], checkpoint={"step": 2}, release=True)
    assert move(db, replayed) == "busy"


def test_a_replay_skips_pinned_runs_unless_it_is_asked(db: Database) -> None:
    run = builds(db)[0].begin()
    skipped, asked = (call(db, "admin_open_runs", handlers=["plan"], pinned=pinned) for pinned in (False, True))
    assert (skipped["runs"], skipped["pinned"], asked["runs"]) == ([], 1, [str(run.run_id)])


def test_pinned_runs_are_held_while_a_pod_of_an_earlier_release_is_live(db: Database) -> None:
    old, new = builds(db)
    old.begin("begun")
    old_pod(db)
    db.submit(task="new")
    assert (old.claim(), new.claim(), db.claim("old/token")) == ([], [], [])
    assert (facts(db)["old_pods"], [held["runs"] for held in facts(db)["pinned"]]) == (["old"], [2])
    old_pod(db, ttl_ms=0)
    assert old.tasks() == ["begun", "new"]
