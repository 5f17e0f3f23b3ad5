"""Failing runs are tried in turn, woken together, and left to another pod."""

import uuid

import pytest
from failing_calls import FAILURE, count, declare, err
from flow_calls import HOUR, submit, tasks
from mailbox_calls import end, step
from workflow_calls import call


def fail(db, groups, **fields):
    declare(db)
    submit(db, *groups, **fields)
    for run in sorted(db.claim("pod"), key=lambda run: run.task_id):
        err(db, run, {"group": groups[run.task_id]})


def after(db, seconds):
    """Returns the runs that a sweep wakes that long after the last one, however slow the test is."""
    if not count(db, "failing_handlers"):
        db.sweep()
    ago = f"clock_timestamp() - interval '{seconds} s'"
    db.sql(f"UPDATE @schema@.failing_handlers SET probed_at = {ago}, followed_at = {ago}")
    db.sql(f"SELECT @schema@.probe_failing_runs(followed_at + interval '{seconds} s') FROM @schema@.failing_handlers")
    return db.claim("pod")


@pytest.mark.parametrize("progress", ["success", "step", "next error"])
def test_runs_are_tried_in_turn_and_progress_wakes_only_their_group(db, progress):
    fail(db, {"a0": "a", "a1": "a", "a2": "a", "b0": "b", "own": None})
    assert after(db, 59) == []
    for turn in "a0", "a1":
        probes = after(db, 61)
        assert tasks(probes) == [turn, "b0"] and after(db, 2) == []
        for run in probes:
            if run.task_id != "a1":
                err(db, run, {"group": run.task_id[0]})
        assert after(db, 2) == []
    [run] = [run for run in probes if run.task_id == "a1"]
    step(db, run, **({"finish": "succeeded"} if progress == "success" else {"journal": ["done"]}))
    if progress == "next error":
        err(db, run, {"group": "c"})
    woken = after(db, 2)
    assert tasks(woken) == ["a0", "a2"] and {run.woke_reason for run in woken} == {"retry"}


def test_groups_take_turns_under_the_cap(db):
    fail(db, {f"t{n:02}": f"t{n:02}" for n in range(15)})
    tried = []
    for _ in range(3):
        for run in after(db, 61):
            tried.append(run.task_id)
            err(db, run, {"group": run.task_id})
    assert sorted(tried) == sorted([f"t{n:02}" for n in range(15)] * 2)


def test_a_group_wakes_at_a_bounded_rate(db):
    fail(db, {f"t{n}": "g" for n in range(71)})
    end(db, *after(db, 61))
    assert [len(after(db, 1.2)) for _ in range(3)] == [60, 10, 0]
    assert count(db, "failing_handlers") == count(db, "failing_probes") == 0


@pytest.mark.parametrize("why", ["limit", "requested", "parallel step", "probed enough"])
def test_a_run_keeps_its_backoff(db, why):
    declare(db)
    submit(db, "t", max_attempts=9 if why == "limit" else None)
    [run] = db.claim("pod")
    if why == "requested":
        step(db, run, retry_ms=0, output=FAILURE, notes={"error": "attempt", "group": "g"})
        step(db, *db.claim("pod"), retry_ms=HOUR, output=FAILURE, notes={"requested": True})
    else:
        err(db, run, {"keep_until": 2**42} if why == "parallel step" else {}, wait_ms=None)
        db.sql("UPDATE @schema@.failing_work SET probes = 1000 WHERE %s", why == "probed enough")
        err(db, run, {"group": "g"})
    assert after(db, 61) == []


@pytest.mark.parametrize("other", ["takes it", "is full", "fails too", "is absent"])
def test_the_next_attempt_prefers_another_pod(db, other):
    declare(db)
    for pod in ["pod"] if other == "is absent" else ["pod", "other"]:
        call(db, "pod_report", pod=pod, version="0", ttl_ms=HOUR, uptime_ms=1, max_running=9, slots={"plan": 1})
    call(db, "report_failing", pod="other", handlers=["plan"] * (other == "fails too"))
    helps = other in ("takes it", "is full")
    assert call(db, "report_failing", pod="pod", handlers=["plan"]) == {"plan": helps}
    submit(db, "t")
    [run] = db.claim("pod")
    err(db, run, {"pod": "pod", "worker": "w1"}, wait_ms=0)
    assert call(db, "admin_runs", failing=True)["items"][0]["failing"]["places"] == {"worker w1 of pod pod": 1}
    if helps:
        db.sql("UPDATE @schema@.ready SET since = now() + interval '4 s'")
        assert db.claim("pod") == [] and db.acquire("pod", run.run_id)[0].outcome == "not_ready"
    if other == "is full":
        db.sql("UPDATE @schema@.ready SET since = now() - interval '6 s'")
    assert tasks(db.claim("other" if other == "takes it" else "pod")) == ["t"]


@pytest.mark.parametrize(("silence", "parked_at"), [("blocked", 1), ("reachable", 2), ("unreachable", 5)])
def test_silence_parks_a_run_as_soon_as_it_is_the_likely_cause(db, silence, parked_at):
    declare(db)
    submit(db, "t")
    for attempt in range(1, parked_at + 1):
        [run] = db.claim("pod")
        step(db, run, retry_ms=0, output=FAILURE, notes={"error": "crash", "silence": silence})
        state = call(db, "admin_runs", failing=True)["items"][0]["failing"]["state"]
        assert state == ("blocked" if attempt == parked_at else "retrying")
    db.sweep()
    assert db.claim("pod") == []


@pytest.mark.parametrize("deployed", [True, False])
def test_a_fix_that_was_deployed_during_the_silence_gets_its_turn(db, deployed):
    def report(build):
        worker = {"worker": "w", "build": build, "handlers": ["plan"], "tools": [], "waits": []}
        call(db, "build_report", pod="pod", token=str(uuid.uuid4()), ttl_ms=HOUR, workers=[worker])

    def block(meanwhile):
        [run] = db.claim("pod")
        report(meanwhile)
        step(db, run, retry_ms=0, output=FAILURE, notes={"error": "crash", "silence": "blocked"})
        report(meanwhile)

    declare(db)
    submit(db, "t")
    report("old")
    if deployed:
        block("new")
    block("old")  # a restart is no deploy
    assert db.claim("pod") == []
