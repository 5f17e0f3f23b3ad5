"""Giving back runs that a build cannot replay."""

import uuid

import pytest
from build_calls import Build
from retention_calls import call
from workflow_calls import claim, drain


def pod(db, build, waits=(), owner=None, ttl_ms=60000):
    owner = owner or f"{build}/{uuid.uuid4()}"
    worker = {"worker": "app", "build": build, "handlers": ["plan"], "tools": [], "waits": list(waits)}
    call(db, "build_report", pod=build, token=owner[-36:], ttl_ms=ttl_ms, workers=[worker])
    return owner


def give_back(db, owner, **more):
    [run] = db.claim(owner)
    assert run.attempt == 1
    return call(db, "give_back_run", run=str(run.run_id), owner=owner, epoch=run.epoch, step="pay", **more)["outcome"]


def needed(db):
    return {b["build"]: b["needed_by"] for b in call(db, "admin_status")["builds"]}


def test_a_run_is_left_to_other_builds_while_one_is_live(db):
    old, new = pod(db, "old"), pod(db, "new")
    [run] = db.submit(task="t")
    assert give_back(db, old) == "released"
    assert (db.claim(old), db.acquire(old, run.run_id)[0].outcome) == ([], "not_ready")
    assert needed(db) == {"old": 0, "new": 1}
    pod(db, "new", owner=new, ttl_ms=0)
    assert give_back(db, old) == "no_build"


def test_a_cancelled_run_that_is_given_back_frees_its_key(db):
    old = pod(db, "old")
    db.submit({"task": "t", "concurrency_key": "k"}, {"task": "next", "concurrency_key": "k"})
    drain(db)
    [run] = db.claim(old)
    db.cancel(task="t")
    for owner, waiting in ("other", []), (old, ["next"]):
        assert call(db, "give_back_run", run=str(run.run_id), owner=owner, epoch=run.epoch)["outcome"] == "not_holder"
        assert [one.task_id for one in claim(db)] == waiting


def test_a_waiting_run_resumes_only_for_a_new_build(db):
    old = pod(db, "old", ["plan"])
    [run] = db.submit(task="t")
    assert give_back(db, old) == "waiting"
    assert db.one("SELECT @schema@.explain_run(%s) ->> 'reason'", run.run_id) == "diverged"
    assert db.claim(pod(db, "old", ["plan"])) == []
    assert db.sql("SELECT * FROM @schema@.stranded") == []
    assert [got.attempt for got in db.claim(pod(db, "new"))] == [1]
    assert db.one("SELECT story #>> '{runs,0,build}' FROM @iface@.story(NULL, 't', NULL)") == "new"
    assert call(db, "admin_status")["diverged_runs"] == 0


def test_a_worker_without_a_build_gives_nothing_back(db):
    old, _ = pod(db, "unknown", ["plan"]), pod(db, "new")
    db.submit(task="t")
    assert give_back(db, old) == "no_build"


def test_a_rejected_input_never_waits(db):
    db.submit(task="t")
    assert give_back(db, pod(db, "old", ["plan"]), input=True) == "no_build"


def test_open_runs_are_those_of_the_application(db):
    runs = sorted(str(db.submit(task=task)[0].run_id) for task in "ab")
    assert call(db, "admin_open_runs", handlers=["plan"]) == {"runs": runs, "others": 0, "pinned": 0, "next": None}
    assert call(db, "admin_open_runs", handlers=["plan"], after=runs[0])["runs"] == runs[1:]
    assert call(db, "admin_open_runs", handlers=["other"]) == {"runs": [], "others": 2, "pinned": 0, "next": None}


def test_a_run_that_no_other_build_has_replayed_may_need_its_build(db):
    old, _ = pod(db, "old"), pod(db, "new")
    db.submit(task="t")
    db.claim(old)
    builds = call(db, "admin_status")["builds"]
    assert {b["build"]: (b["needed_by"], b["needed_by_at_most"]) for b in builds} == {"old": (0, 1), "new": (0, 0)}


def test_runs_are_filtered_by_the_build_that_executed_them(db):
    for build in ("old", "new"):
        owner = pod(db, build)
        db.submit(task=build)
        db.claim(owner)
    db.submit(task="waiting")
    for build, tasks in (("old", ["old"]), ("new", ["new"]), ("other", [])):
        assert [run["task_id"] for run in call(db, "admin_runs", build=build)["items"]] == tasks


def test_a_quick_status_avoids_large_counts(db):
    def counts(**query):
        status = call(db, "admin_status", **query)
        return status["runs"]["waiting"], [build["needed_by"] for build in status["builds"]]

    def delay(count):
        db.submit(*({"task": uuid.uuid4().hex, "not_before": "2999-01-01Z"} for _ in range(count)))

    pod(db, "old"), pod(db, "new")
    for total in range(250, 1001, 250):
        delay(250)
        assert counts(quick=True) == (total, [0, 0])
    for _ in range(2):
        delay(1)
        assert counts(quick=True) == (1001, [None, None])
    assert db.one("SELECT ARRAY[parked, timers] FROM @iface@.stats()") == [1001, 1001]
    assert counts() == (1002, [0, 0])
    db.sql("UPDATE @schema@.wait_counts SET at = at - interval '1 minute'")
    with db.connection.transaction():
        db.sql("SET TRANSACTION READ ONLY")
        assert counts(quick=True) == (1002, [None, None])


def program(db, name, build=None, slots=1):
    report = {"pod": name, "version": "0.10.0", "slots": {"plan": slots}, "uptime_ms": 0, "ttl_ms": 600_000}
    call(db, "pod_report", **report, **({"handler_builds": {"plan": build}} if build else {}))
    return f"{name}/{uuid.uuid4()}"


def test_a_run_without_an_sdk_is_left_to_other_builds_and_then_waits(db):
    old, twin, new = program(db, "a", "old"), program(db, "b", "old"), program(db, "c", "new")
    program(db, "broken", "newer", slots=0)
    [run] = db.submit(task="t")
    assert give_back(db, old, recheck=True) == "released"
    assert (db.claim(old), db.acquire(twin, run.run_id)[0].outcome) == ([], "not_ready")
    assert give_back(db, new, recheck=True) == "waiting"
    assert db.one("SELECT refused_by FROM @schema@.worker_leases") is None
    listed = {row["build"]: row["pods"] for row in call(db, "admin_status")["handler_builds"]}
    assert listed == {"old": ["a", "b"], "new": ["c"], "newer": ["broken"]}


def test_a_program_without_a_build_is_tried_on_each_pod(db):
    first, second = program(db, "a"), program(db, "b")
    db.submit(task="t")
    assert give_back(db, first, recheck=True) == "released"
    assert db.claim(first) == []
    assert give_back(db, second, recheck=True) == "waiting"


@pytest.mark.parametrize(("silent", "live"), [("pod", ["back", "other"]), ("worker", ["back"])])
def test_only_a_pod_that_was_silent_gives_other_builds_time_to_report(db, silent, live):
    back, other = Build(db, "back"), Build(db, "other")
    lapsed = "SET seen_at = now() - interval '60 s', expires_at = now() - interval '45 s'"
    db.sql(f"UPDATE @schema@.pod_builds {lapsed}")
    pods = [other.pod, back.pod] if silent == "pod" else [other.pod]
    db.sql(f"UPDATE @schema@.pod_reports {lapsed} WHERE pod = ANY (%s)", pods)
    back.report()
    assert db.one("SELECT array_agg(build ORDER BY build) FROM @schema@.live_builds('handler')") == live
