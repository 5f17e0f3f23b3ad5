"""Cron expressions and the firing of schedules."""

import random
from datetime import UTC, timedelta
from zoneinfo import ZoneInfo

import pytest
from workflow_calls import apply, claim, declare, define, drain, due, miss_three, utc


def following(db, cron, zone, after):
    return db.one("SELECT @schema@.cron_next(%s, %s, %s)", cron, zone, after).astimezone(UTC)


@pytest.mark.parametrize(
    ("cron", "zone", "times"),
    [
        ("30 2 * * *", "Europe/Berlin", "2027-03-27T01:30 2027-03-28T01:30 2027-03-29T00:30"),
        ("30 2 * * *", "Europe/Berlin", "2027-10-30T00:30 2027-10-31T00:30 2027-11-01T01:30"),
        ("30 * * * *", "Europe/Berlin", "2027-10-30T23:30 2027-10-31T00:30 2027-10-31T01:30 2027-10-31T02:30"),
        ("0 0 29 FEB *", "UTC", "2096-02-29 2104-02-29"),
        ("0 0 13 * fri", "UTC", "2027-01-01 2027-01-08 2027-01-13 2027-01-15"),
        ("0 0 */2 * fri", "UTC", "2027-01-01 2027-01-15"),
        ("0 0 * * sat-sun", "UTC", "2027-01-01 2027-01-02 2027-01-03 2027-01-09"),
        ("5/40 * * * * *", "UTC", "2027-01-01 2027-01-01T00:00:05 2027-01-01T00:00:45 2027-01-01T00:01:05"),
        ("@monthly", "Asia/Kathmandu", "2027-01-05 2027-01-31T18:15"),
    ],
)
def test_known_sequences(db, cron, zone, times):
    times = [utc(text) for text in times.split()]
    assert [following(db, cron, zone, at) for at in times[:-1]] == times[1:]


@pytest.mark.parametrize(
    ("name", "changes"),
    [
        ("America/New_York", ["2023-03-12T07:00", "2023-11-05T06:00"]),
        ("America/Santiago", ["2023-04-02T03:00", "2023-09-03T04:00"]),
        ("Australia/Lord_Howe", ["2023-04-01T15:00", "2023-09-30T15:30"]),
    ],
)
def test_clock_changes_agree_with_zoneinfo(db, name, changes):
    rng, zone = random.Random(name), ZoneInfo(name)
    for _ in range(60):
        after = utc(rng.choice(changes)) + timedelta(minutes=5 * rng.randint(-30, 20))
        minutes, hours = rng.sample(range(0, 60, 5), 2), rng.choice([range(24), rng.sample([23, 0, 1, 2, 3], 2)])
        start = after if len(hours) == 24 else after.astimezone(zone)  # elapsed time, or the wall clock
        ticks = [(start + timedelta(minutes=5 * n)).astimezone(zone) for n in range(-40, 400)]
        firings = [at.astimezone(UTC) for at in ticks if at.minute in minutes and at.hour in hours]
        cron = f"{','.join(map(str, minutes))} {','.join(map(str, hours))} * * *"
        assert following(db, cron, name, after) == min(at for at in firings if at > after), (cron, after)


def test_invalid_schedules_are_explained(db):
    declare(db)
    for field, value, expected in [
        ("cron", "* * * *", "five fields"),
        ("cron", "60 * * * *", "minute"),
        ("cron", "*/0 * * * *", "minute"),
        ("cron", "*/90 * * * *", "minute"),
        ("cron", "* 5-1 * * *", "hour"),
        ("cron", "* * * * *1", "weekday"),
        ("cron", "0 0 30 2 *", "no date"),
        ("time_zone", "CET", "time zone"),
        ("handler", "typo", "typo"),
        ("name", "a/b", "name"),
        ("missed", "x", "missed"),
        ("overlap", "x", "overlap"),
    ]:
        assert expected in define(db, **{field: value}).detail
    assert db.call("schedule_list") == []


def test_random_expressions_are_accepted_or_refused(db):
    declare(db)
    rng, outcomes = random.Random(14), set()
    for _ in range(300):
        fields = ["*"] * 5
        fields[rng.randrange(5)] = "".join(rng.choices([*"*,-/0179 é٣", "sun", "dec", "9" * 12], k=rng.randint(1, 4)))
        outcomes.add(define(db, cron=" ".join(fields)).outcome)
    assert outcomes == {"created", "replaced", "invalid"}


@pytest.mark.parametrize(
    ("options", "created", "started"),
    [
        ({}, 1, [2]),
        ({"missed": "all", "overlap": "allow"}, 3, [0, 1, 2]),
        ({"missed": "skip"}, 0, []),
        ({"missed": "all", "overlap": "skip"}, 1, [0]),
        ({"missed": "all", "overlap": "queue"}, 3, [0]),
    ],
)
def test_policies(db, options, created, started):
    years = miss_three(db, **options)
    assert [run.task_id for run in claim(db)] == [f"schedule:s:{years[n]}0101T000000Z" for n in started]
    assert db.one("SELECT count(*) FROM @schema@.agent_runs") == created
    assert db.one("SELECT next_at FROM @schema@.schedules") == utc(f"{years[-1] + 1}-01-01")


def test_a_time_fires_once(db):
    miss_three(db)
    assert define(db).outcome == "replaced"  # a deployment does not drop the firing
    first, second = due(db), due(db)
    assert [apply(db, first), apply(db, second)] == [1, 0]
    miss_three(db)  # as after the clock was set back
    assert len(claim(db)) == 1


def test_times_during_a_pause_never_fire(db):
    miss_three(db)
    stale = due(db)
    db.sql("SELECT @iface@.schedule_control('default', 's', 'pause')")
    assert define(db, cron="0 0 2 1 *").schedule["paused"]
    assert apply(db, stale) == 0
    drain(db)
    assert not db.one("SELECT schedule FROM @iface@.schedule_control('default', 's', 'resume')")["paused"]
    assert claim(db) == []


def test_a_time_zone_is_utc_or_the_exact_name_of_one(db):
    wrong = ["CET", "europe/berlin", "Europe/Berln", "Europe/Berlin+1", "Foo/Bar5", "Europe/", "../UTC", "", "a/" * 200]
    query = """SELECT ARRAY(SELECT name FROM (SELECT name FROM pg_timezone_names WHERE name ~ '^(Europe|America|Etc)/'
                                              UNION ALL SELECT unnest(%s::text[])) given
                            WHERE name !~ 'GMT[-+](0|[2-9]|1.)' AND NOT @schema@.is_time_zone(name))"""
    assert db.one(query, wrong) == wrong
