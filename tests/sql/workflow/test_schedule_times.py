"""Intervals, expiry, jitter and backfills of schedules."""

import random
from datetime import UTC, datetime, timedelta

import pytest
from retention_calls import publish, purge
from workflow_calls import call, claim, commit, declare, define, drain, utc


def daily(db, overdue=0, **columns):
    declare(db)
    define(db, cron="@every 1d", missed="all")
    db.sql("UPDATE @schema@.schedules SET next_at = next_at - %s * interval '24 h'", overdue)
    for column, value in columns.items():
        db.sql(f"UPDATE @schema@.schedules SET {column} = %s", value)
    drain(db)


def backfill(db, days):
    query = {"tenant": "default", "name": "s", "since": (datetime.now(UTC) - timedelta(days)).isoformat()}
    plan = call(db, "admin_backfill_schedule", **query)
    fired = (call(db, "admin_backfill_schedule", **query, **one, input="{}") for one in plan.get("firings", ()))
    return plan.get("detail") or [one["created"] for one in fired]


def test_an_interval_fires_at_its_multiples(db):
    rng = random.Random(1)
    for _ in range(30):
        minutes, start = rng.randint(1, 200), utc("2027-03-28") + timedelta(minutes=rng.randint(0, 200))
        ticks = [start + timedelta(minutes=n) for n in range(500)]
        times = [at for at in ticks if at.timestamp() % (minutes * 60) == 0]
        arguments = f"@every {minutes}m", "Europe/Berlin", start
        assert db.one("SELECT @schema@.cron_next(%s, %s, %s)", *arguments) == min(at for at in times if at > start)
        assert db.one("SELECT @schema@.cron_count(%s, %s, %s, %s)", *arguments, times[-1]) == len(times) - 1
    declare(db)
    for bad in ("", "0s", "1h30m", "367d", "90", "9" * 30 + "s"):
        assert "@every needs" in define(db, cron=f"@every {bad}").detail


@pytest.mark.parametrize("first", ["sweep", "claim"])
def test_only_a_firing_that_has_not_started_expires(db, first):
    daily(db, overdue=5, expire_ms=2 * 86_400_000, overlap="queue")
    assert db.one("SELECT missed_firings FROM @schema@.schedules") == 3
    [started] = claim(db)
    commit(db, started, release=True)
    db.sql("UPDATE @schema@.agent_runs SET deadline = now() WHERE deadline IS NOT NULL")
    db.sql("UPDATE @schema@.deadlines SET at = now()")
    if first == "sweep":
        assert (db.sweep().deadlines, db.one("SELECT count(*) FROM @schema@.deadlines")) == (1, 0)
    commit(db, claim(db)[0], finish="succeeded")
    assert [run.outcome for run in claim(db)] == (["deadline_exceeded"] if first == "claim" else [])


def test_jitter_delays_a_firing_and_keeps_its_id(db):
    declare(db)
    define(db, cron="@every 1s", missed="all", overlap="allow")
    db.sql("UPDATE @schema@.schedules SET next_at = next_at - interval '9 s', jitter_ms = 86400000, expire_ms = 600000")
    drain(db)
    runs = db.sql("SELECT task_id, wait_until, deadline FROM @schema@.agent_runs WHERE wait_until IS NOT NULL")
    delays = {run.wait_until - datetime.fromisoformat(run.task_id[-16:]) for run in runs}
    assert len(delays) > 4
    assert timedelta(minutes=1) < max(delays) <= timedelta(days=1)
    assert {run.deadline - run.wait_until for run in runs} == {timedelta(minutes=10)}


@pytest.mark.parametrize("overlap", ["skip", "queue"])
def test_a_backfill_neither_overlaps_nor_drops_a_firing(db, overlap):
    daily(db, overdue=1, overlap=overlap, expire_ms=86_400_000)
    [run] = claim(db)
    assert backfill(db, 3) == [True, True, False]
    for _ in range(2):
        assert not claim(db)
        commit(db, run, finish="succeeded")
        [run] = claim(db)
        assert run.outcome == "acquired"
    assert backfill(db, 3) == [False] * 3


def test_a_backfill_skips_a_purged_firing(db):
    daily(db)
    assert backfill(db, 1) == [True]
    commit(db, claim(db)[0], finish="succeeded")
    drain(db)
    publish(db)
    assert (purge(db), backfill(db, 2)) == (1, [True, False])


def test_a_backfill_is_bounded(db):
    daily(db)
    assert "deduplication window" in backfill(db, 400)
    assert "past time" in backfill(db, -1)
    define(db, cron="* * * * * *")
    assert "more than 1000" in backfill(db, 1)
