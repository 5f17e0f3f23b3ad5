"""The facts behind the findings about queues, schedules and slowdowns."""

import pytest
from database import item
from verbs import planned, register
from workflow_calls import apply, call, claim, commit, declare, define, due, spawn


def facts(db):
    return call(db, "admin_status", findings=True)["facts"]


def backdate(db, table, column, by="2 min"):
    db.sql(f"UPDATE @schema@.{table} SET {column} = {column} - %s::interval", by)


def sample(db, ago):
    db.sql(
        """INSERT INTO @schema@.activity (at, submitted, succeeded, failed, cancelled, ready, running, queues)
           VALUES (now() - %s::interval, 0, 0, 0, 0, 0, 0, @schema@.queue_lengths())""",
        ago,
    )


def queues(db, *fields):
    return [tuple(queue.get(field) for field in fields) for queue in facts(db)["queues"]]


def test_a_queue_is_judged_by_its_age_and_compared_with_half_that_time_ago(db):
    declare(db, max_concurrency=1)
    sample(db, "5 min")  # before the burst
    db.submit(*({"task": task} for task in "abc"))
    assert queues(db) == []
    backdate(db, "ready", "since")
    assert queues(db, "queued", "limit", "trend") == [(3, "max_concurrency", None)]
    sample(db, "50 s")
    assert queues(db, "trend") == [("steady",)]
    claim(db)
    assert queues(db, "queued", "before", "trend") == [(2, 3, "shrinking")]
    db.submit(*({"task": task} for task in "de"))
    assert queues(db, "queued", "trend") == [(4, "growing")]


def test_a_paused_tenant_is_no_backlog(db):
    db.submit({"task": "a", "tenant": "paused"})
    backdate(db, "ready", "since")
    db.submit(task="b")
    db.sql("INSERT INTO @schema@.tenant_pauses (tenant_id, paused) VALUES ('paused', true)")
    assert queues(db) == []
    backdate(db, "ready", "since")
    assert queues(db, "queued") == [(1,)]


@pytest.mark.parametrize(
    ("declared", "per_pod", "limit"),
    [({}, 100, None), ({}, 2, "max_in_flight"), ({"rate_per_s": 1}, 100, "rate_limit")],
)
def test_queued_calls_name_their_limit(db, declared, per_pod, limit):
    register(db, "pay", **declared)
    call(db, "pod_report", pod="p", version="1", slots={}, uptime_ms=0, ttl_ms=600000, tool_slots={"pay": per_pod})
    planned(db, "a", "b")
    backdate(db, "tool_operations", "created_at")
    assert queues(db, "kind", "queued", "limit") == [("tool", 2, limit)]
    db.sql("UPDATE @schema@.tool_operations SET approved_at = now()")
    assert queues(db) == []


def overdue(db):
    return [one.get("why", one["state"]) for one in call(db, "admin_health")["overdue_schedules"]]


def fire(db, year):
    db.sql("UPDATE @schema@.schedules SET next_at = make_timestamptz(%s, 1, 1, 0, 0, 0, 'UTC')", year)
    db.sql("UPDATE @schema@.schedules SET missed = 'all'")
    apply(db, due(db))
    db.sql("UPDATE @schema@.schedules SET next_at = now() + interval '1 day'")


def test_a_schedule_is_overdue_until_it_fires_or_is_paused(db):
    declare(db)
    define(db)
    assert overdue(db) == []
    db.sql("UPDATE @schema@.schedules SET next_at = now() - interval '1 min'")
    assert overdue(db) == ["late"]
    db.sql("UPDATE @schema@.schedules SET declared_until = now() - interval '2 min'")
    assert overdue(db) == ["suspended"]
    db.sql("SELECT @iface@.schedule_control('default', 's', 'pause')")
    assert overdue(db) == []


ERROR = {"notes": {"error": "attempt"}, "output": {"reason": "exception"}, "retry_ms": 3_600_000}
HOLDERS = {
    "executing": (lambda db, run: None, []),
    "its child is executing": (lambda db, run: (spawn(db, run, "child"), claim(db)), []),
    "signal": (lambda db, run: commit(db, run, wait_signal="go", release=True), ["waits for signal go"]),
    "error": (lambda db, run: db.commit(item(run, "pod", **ERROR), dispatcher="d"), ["keeps failing"]),
}


@pytest.mark.parametrize("overlap", ["skip", "queue"])
@pytest.mark.parametrize("holder", HOLDERS)
def test_only_a_run_that_is_not_executing_makes_its_schedule_overdue(db, overlap, holder):
    act, expected = HOLDERS[holder]
    declare(db)
    define(db, overlap=overlap)
    fire(db, 2001)
    [run] = claim(db)
    act(db, run)
    backdate(db, "agent_runs", "updated_at")
    backdate(db, "failing_work", "since")
    assert overdue(db) == [], "no firing was held yet"
    fire(db, 2002)
    assert overdue(db) == expected


def test_a_firing_that_waits_for_its_jitter_holds_nothing_up(db):
    declare(db)
    define(db, overlap="skip")
    fire(db, 2001)
    db.sql("UPDATE @schema@.agent_runs SET due_at = now() + interval '1 hour', updated_at = now() - interval '1 hour'")
    fire(db, 2002)
    assert overdue(db) == []
    backdate(db, "agent_runs", "due_at", "2 hours")
    assert overdue(db) == ["has not started"]


@pytest.mark.parametrize(
    ("medians", "each", "index", "factor"),
    [
        ([100, 90, 400, 2000, 2500], 3, 4, 20),
        ([100, 5000, 100, 100, 5000], 3, 5, 50),  # an earlier incident does not hide this one
        ([100, 100, 900, 100], 3, None, None),
        ([2, 40, 90], 3, None, None),
        ([100, 5000], 2, None, None),
        ([], 3, None, None),
    ],
)
def test_a_slowdown_lasts_and_rests_on_several_successes(db, medians, each, index, factor):
    [rise] = db.sql("SELECT * FROM @schema@.largest_rise(%s::numeric[], %s::numeric[])", medians, [each] * len(medians))
    assert (rise.o_index, rise.o_factor) == (index, factor)


@pytest.mark.parametrize(
    ("ended", "pile"),
    [([9, 11, 8, 2, 0, 1], (30, 3)), ([9, 11, 10, 0, 0], None), ([0, 0, 0, 30, 10], None)],
)
def test_the_pages_and_the_overview_find_the_same_pile_up(db, ended, pile):
    db.sql("SELECT @schema@.count_rollups(now() - interval '1 day', now() - interval '1 day')")
    with db.connection.transaction():  # keeps now() in one minute
        db.sql(
            """INSERT INTO @schema@.rollups
               SELECT 'handler', '', 'plan', 60, date_trunc('minute', now()) - (%s - n) * interval '1 min', 0,
                      'infinity', 10, e, 0, 0, 0, 0, 0
               FROM unnest(%s::int[]) WITH ORDINALITY u(e, n)""",
            len(ended),
            ended,
        )
        found = call(db, "admin_rollup", kind="handler", name="plan")["piled_up"]
        assert (found and (found["submitted"], found["ended"])) == pile
        assert call(db, "admin_rollups", kind="handler")["items"][0]["piled_up"] == found
        assert [trend["piled_up"] for trend in facts(db)["trends"]] == ([found] if found else [])


@pytest.mark.parametrize(("held", "is_pile"), [(1, False), (9, False), (10, True)])
def test_a_few_open_runs_are_no_pile(db, held, is_pile):
    db.sql("SELECT @schema@.count_rollups(now() - interval '1 day', now() - interval '1 day')")
    db.sql(
        """INSERT INTO @schema@.rollups
           SELECT 'handler', '', 'plan', 60, date_trunc('minute', now()) - interval '5 min', 0, 'infinity', %s,
                  0, 0, 0, 0, 0, 0""",
        held,
    )
    assert bool(facts(db)["trends"]) == is_pile
