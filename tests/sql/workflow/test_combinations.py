"""Deadlines, schedules, keys and erasure hold when they are combined."""

import datetime

import pytest
from database import intent
from retention_calls import call, finish, publish, spawn, start
from workflow_calls import apply, claim, commit, declare, define, drain, due, miss_three
from workflow_calls import spawn as fan_out


@pytest.mark.parametrize("state", ["no pod", "paused", "at its limit"])
def test_the_sweep_fails_an_expired_run_and_frees_its_key(db, state):
    declare(db, max_concurrency=1)
    if state == "paused":
        db.sql("SELECT @iface@.handler_pause('plan', true, 'ann', 'deploy')")
    if state == "at its limit":
        start(db)
    now = db.one("SELECT clock_timestamp()")
    late, patient = db.submit(
        {"task": "late", "concurrency_key": "k", "deadline": now},
        {"task": "patient", "concurrency_key": "k", "handler": "other", "deadline": now + datetime.timedelta(hours=1)},
    )
    drain(db)
    assert db.sweep().deadlines == 1
    assert db.one("SELECT failure ->> 'reason' FROM @schema@.run_data WHERE run_id = %s", late.run_id) == (
        "deadline_exceeded"
    )
    assert db.events(late.run_id) == ["run.failed"]
    assert [run.task_id for run in claim(db, handlers=["other"])] == ["patient"]
    assert db.one("SELECT run_id FROM @schema@.deadlines") == patient.run_id


def test_a_removed_time_zone_pauses_only_its_schedule(db):
    miss_three(db, name="good")
    miss_three(db, name="bad")
    db.sql("UPDATE @schema@.schedules SET time_zone = 'Gone/Zone' WHERE name = 'bad'")
    db.submit(task="keyed", concurrency_key="k")
    assert sorted(run.task_id[:13] for run in claim(db)) == ["keyed", "schedule:good"]
    bad, good = (row.schedule for row in db.call("schedule_list"))
    assert (bad["paused"], good["paused"], good["error"]) == (True, False, None)
    assert "Gone/Zone" in bad["error"]
    fixed = define(db, name="bad", time_zone="Europe/Berlin").schedule
    assert (fixed["paused"], fixed["error"]) == (False, None)


def test_skipped_firings_are_counted_also_during_a_retry(db):
    miss_three(db, missed="all", overlap="skip")
    [run] = claim(db)
    assert db.call("schedule_list")[0].schedule["skipped"] == 2
    finish(db, run, "failed")
    db.retry(task=run.task_id)
    miss_three(db, missed="latest", overlap="skip")
    assert [again.task_id for again in claim(db)] == [run.task_id]
    assert db.call("schedule_list")[0].schedule["skipped"] == 3


def test_a_spawned_task_is_erased_while_its_spawner_runs(db):
    spawner = start(db)
    child = finish(db, spawn(db, spawner, detached=True))
    publish(db)
    assert call(db, "erase_task", task=child.task_id)["outcome"] == "ok"
    assert db.one("SELECT request_body FROM @schema@.tool_operations") == {"$erased": True}
    assert db.one("SELECT output FROM @schema@.run_data WHERE run_id = %s", child.run_id) == {"$erased": True}
    finish(db, spawner)


def targets(db, action, **query):
    """The tasks that a bulk action takes, read in small pages."""
    query = {"bulk": action, "status": "failed" if action == "retry" else "unfinished", "last_only": True} | query
    query["dry_run"] = True
    tasks, cursor = [], None
    while True:
        page = call(db, "admin_runs", limit=3, cursor=cursor, **query)
        tasks += [run["task_id"] for run in page["items"]]
        if not (cursor := page["next_cursor"]):
            return tasks


@pytest.mark.parametrize("detached", [False, True])
def test_bulk_actions_leave_children_to_their_parent(db, detached):
    parent = start(db, labels={"a": "b"})
    child = spawn(db, parent, detached=detached)
    expected = {"t", child.task_id} if detached else {"t"}
    assert set(targets(db, "cancel", label=["a=b"])) == expected
    assert targets(db, "cancel", search="child") == [child.task_id]
    finish(db, child, "failed")
    assert set(targets(db, "retry")) == expected - {"t"}
    finish(db, parent, "failed")
    assert set(targets(db, "retry")) == expected
    assert targets(db, "retry", task=child.task_id) == [child.task_id]


def test_bulk_retry_keeps_the_order_of_a_key(db):
    tasks = [f"t{n}" for n in range(10)]
    db.submit(*[{"task": task, "concurrency_key": "k"} for task in tasks])
    for _ in tasks:
        finish(db, claim(db)[0], "failed")
    assert targets(db, "retry") == tasks


def test_a_dry_run_of_bulk_cancel_lists_each_run_once(db):
    tasks = [f"t{n}" for n in range(10)]
    db.submit(*[{"task": task, "concurrency_key": "k"} for task in tasks])
    drain(db)
    assert targets(db, "cancel") == tasks[::-1]


def test_bulk_cancel_reaches_a_parent_whose_child_is_queued_meanwhile(db):
    parent = start(db)
    start(db, task="holder", concurrency_key="k")
    query = {"bulk": "cancel", "status": "unfinished", "limit": 1}
    page = call(db, "admin_runs", **query)
    assert page["items"][0]["task_id"] == "holder"
    declare(db)
    child = intent(parent, "c", tool="holdfast.task", declaration={"handler": "plan", "concurrency_key": "k"})
    commit(db, parent, intents=[child])
    drain(db)
    assert call(db, "admin_runs", cursor=page["next_cursor"], **query)["items"][0]["task_id"] == "t"


def test_a_fan_out_does_not_delay_an_admission(db):
    declare(db)
    fan_out(db, start(db), *[f"c{n}" for n in range(300)])
    [urgent] = db.submit(task="urgent", tenant="acme", concurrency_key="k")
    apply(db, due(db))
    assert db.run(urgent.run_id).ready
    assert db.one("SELECT count(*) FROM @schema@.followups") > 0


def test_tenants_share_the_child_starts(db):
    declare(db)
    big, small = start(db), start(db, task="small", tenant="acme")
    fan_out(db, big, *[f"c{n}" for n in range(300)])
    fan_out(db, small, "a", "b", "c")
    batch = db.sql("SELECT * FROM @iface@.followups_due(20)")
    apply(db, batch)
    started = db.sql("SELECT tenant_id, count(*) FROM @schema@.agent_runs WHERE task_id ^@ 'child:' GROUP BY 1")
    assert {row.tenant_id: row.count for row in started} == {"acme": 3, "default": 17}


@pytest.mark.parametrize(("missed", "dropped"), [("all", 0), ("latest", 2), ("skip", 3)])
def test_missed_firings_are_counted(db, missed, dropped):
    miss_three(db, missed=missed, overlap="allow")
    assert len(claim(db)) == 3 - dropped
    assert db.call("schedule_list")[0].schedule["missed_firings"] == dropped


@pytest.mark.parametrize("cron", ["30 * * * *", "*/20 0,30 1-3 * * *", "15 2 * * *", "0 */5 1,25 * sun"])
@pytest.mark.parametrize(
    ("zone", "day"),
    [("Europe/Berlin", "2026-03-28"), ("Europe/Berlin", "2026-10-24"), ("Australia/Lord_Howe", "2026-10-02")],
)
def test_counting_firings_agrees_with_listing_them(db, cron, zone, day):
    first = at = db.one("SELECT @schema@.cron_next(%s, %s, %s)", cron, zone, day + " 03:10Z")
    for n in range(60):
        if n % 7 == 0:
            assert db.one("SELECT @schema@.cron_count(%s, %s, %s, %s)", cron, zone, first, at) == n
        at = db.one("SELECT @schema@.cron_next(%s, %s, %s)", cron, zone, at)
