"""By default, a schedule keeps each time that it has missed until an operator fires or dismisses it."""

import uuid

import pytest
from workflow_calls import apply, call, claim, commit, define, drain, due, miss_three, utc

SCHEDULE = {"tenant": "default", "name": "s"}


def listed(db):
    return call(db, "admin_missed_times", **SCHEDULE)["firings"]


def kept(db):
    """The years of the kept times. The summary and the finding must agree with them."""
    years = [int(firing["at"][:4]) for firing in listed(db)]
    found = db.one("SELECT @schema@.schedules_with_missed_times()")
    expected = [(len(years), years[0], years[-1])] if years else []
    assert [(one["count"], int(one["first_at"][:4]), int(one["last_at"][:4])) for one in found] == expected
    return years


def control(db, action):
    assert db.one("SELECT outcome FROM @iface@.schedule_control('default', 's', %s)", action) == "ok"


def fire_kept(db, firing):
    return call(db, "admin_missed_times", **SCHEDULE, **firing, input="{}")["created"]


def outage(db):
    drain(db)


def blocking_run(db):
    call(db, "admin_run_schedule", **SCHEDULE, input="{}", run=str(uuid.uuid4()))
    [run] = db.claim("pod")
    drain(db)
    commit(db, run, finish="succeeded")
    db.sql("UPDATE @schema@.schedules SET held_until = NULL")
    drain(db)


def pause(db):
    control(db, "pause")
    control(db, "resume")


def new_expression(db):
    define(db, cron="@monthly")


def stall(db):
    db.sql("UPDATE @schema@.schedules SET time_zone = 'Europe/Gone'")
    drain(db)
    assert db.one("SELECT next_at IS NULL AND error IS NOT NULL FROM @schema@.schedules")


def error_then_set(db):
    stall(db)
    define(db)


def error_then_resume(db):
    stall(db)
    db.sql("UPDATE @schema@.schedules SET time_zone = 'UTC'")
    control(db, "resume")


@pytest.mark.parametrize("cause", [outage, blocking_run, pause, new_expression, error_then_set, error_then_resume])
def test_each_time_fires_once_or_is_kept(db, cause):
    years = miss_three(db)
    cause(db)
    assert kept(db) == (years[:2] if cause in (outage, blocking_run) else years)
    firings = listed(db)
    assert all(fire_kept(db, firing) for firing in firings)
    assert not any(fire_kept(db, firing) for firing in firings)
    assert kept(db) == []
    ran = []
    drain(db)
    while runs := claim(db):
        [run] = runs
        ran.append(int(run.task_id.split(":")[2][:4]))
        commit(db, run, finish="succeeded")
        drain(db)
    assert sorted(ran) == years


@pytest.mark.parametrize(
    "change", ["missed = 'latest'", "missed = 'all'", "missed = 'skip'", "expire_ms = 1000", "restarted = true"]
)
def test_a_schedule_that_needs_no_past_times_keeps_none(db, change):
    miss_three(db, overlap="allow")
    db.sql(f"UPDATE @schema@.schedules SET {change}")
    drain(db)
    assert kept(db) == []
    assert not db.one("SELECT restarted FROM @schema@.schedules")


def test_dismissed_times_do_not_fire(db):
    miss_three(db)
    drain(db)
    firings = listed(db)
    assert call(db, "admin_missed_times", **SCHEDULE, dismiss=True) == {"dismissed": 2}
    assert not any(fire_kept(db, firing) for firing in firings)
    assert (kept(db), db.one("SELECT missed_firings FROM @schema@.schedules")) == ([], 2)


def test_a_time_is_taken_out_of_its_range(db):
    years = miss_three(db)
    pause(db)
    assert not fire_kept(db, {"at": utc(f"{years[0]}-07-01").isoformat(), "run": str(uuid.uuid4())})
    assert fire_kept(db, listed(db)[1])
    assert kept(db) == years[::2]
    control(db, "delete")
    assert db.one("SELECT count(*) FROM @schema@.missed_times") == 0


def test_a_long_outage_is_one_row_and_a_backfill_settles_its_times(db):
    miss_three(db, cron="@every 1d")
    drain(db)
    assert db.one("SELECT count(*) FROM @schema@.missed_times") == 1
    before = db.one("SELECT kept_count FROM @schema@.schedules")
    plan = call(db, "admin_missed_times", **SCHEDULE)
    assert (len(plan["firings"]), plan["remaining"]) == (1000, before - 1000)
    since = db.one("SELECT (now() - interval '3 days')::text")
    for firing in call(db, "admin_backfill_schedule", **SCHEDULE, since=since)["firings"]:
        call(db, "admin_backfill_schedule", **SCHEDULE, **firing, input="{}")
    assert db.one("SELECT kept_count FROM @schema@.schedules") == before - 2


def test_a_stored_schedule_keeps_its_policy(db):
    miss_three(db, missed="latest")
    assert define(db).schedule["missed"] == "latest"
    assert define(db, name="new").schedule["missed"] == "keep"


def test_a_time_that_comes_due_during_a_firing_does_not_take_its_run_id(db):
    miss_three(db, overlap="allow")
    year = "date_trunc('year', now(), 'UTC')"
    db.sql(f"UPDATE @schema@.schedules SET next_at = {year} - interval '1 year'")
    db.sql("UPDATE @schema@.schedules SET declared_until = next_at")
    rows = due(db)  # as if it were still last year
    db.sql("UPDATE @schema@.schedules SET declared_until = NULL")
    apply(db, rows)
    drain(db)
    times = "SELECT @schema@.firing_task_id('s', @schema@.time_of_firing(s, r.run_id)) = r.task_id AS own"
    assert [row.own for row in db.sql(times + " FROM @schema@.schedules s, @schema@.agent_runs r")] == [True, True]
