"""One failing or locked item delays no other, and is named."""

import contextlib

import psycopg
import pytest
from database import SUBMIT_ITEM, arrays
from psycopg.types.json import Jsonb
from retention_calls import start, transaction
from workflow_calls import claim, commit, declare, define, miss_three, spawn

SEALED = {"$sealed": "v1.k9.MARK.DATA", "place": "any"}


@contextlib.contextmanager
def rejecting(db, table, condition):
    db.sql(f"ALTER TABLE @schema@.{table} ADD CONSTRAINT injected CHECK (({condition}) IS NOT TRUE) NOT VALID")
    try:
        yield
    finally:
        db.sql(f"ALTER TABLE @schema@.{table} DROP CONSTRAINT injected")


def problems(db):
    return [(row.kind, row.name, row.count, row.error) for row in db.call("workflow_problems") if row.error]


def names(runs):
    return sorted(run.task_id.split(":")[-2] if ":" in run.task_id else run.task_id for run in runs)


def assert_named(db, kind, name):
    [(found, subject, count, error)] = problems(db)
    assert (found, count) == (kind, 1) and name in subject and "injected" in error


def test_a_child_that_cannot_start(db):
    declare(db)
    spawn(db, start(db), "a", "bad", "c", "d")
    db.submit(task="keyed", concurrency_key="k")
    with rejecting(db, "agent_runs", "task_id ~ ':bad:'"):
        assert names(claim(db)) == ["a", "c", "d", "keyed"]
        assert_named(db, "start_child", "/bad/")
        assert db.one("SELECT due_at > clock_timestamp() FROM @schema@.followups")
    assert (names(claim(db)), problems(db)) == (["bad"], [])


def test_a_child_that_cannot_be_settled(db):
    declare(db)
    for parent, step in (start(db, "stuck"), "bad"), (start(db, "free"), "a"):
        spawn(db, parent, step)
    for child in claim(db):
        commit(db, child, finish="succeeded")
    with rejecting(db, "tool_operations", "step_id = 'bad' AND status = 'succeeded'"):
        assert names(claim(db)) == ["free"]
        assert_named(db, "settle_child", "/bad/")
    assert names(claim(db)) == ["stuck"]


def test_a_child_that_cannot_be_cancelled(db):
    declare(db)
    spawn(db, start(db), "a", "bad")
    claim(db)
    db.cancel(task="t")
    running = "SELECT task_id FROM @schema@.agent_runs WHERE status = 'running'"
    with rejecting(db, "agent_runs", "task_id ~ ':bad:' AND status = 'cancelled'"):
        claim(db)
        assert names(db.sql(running)) == ["bad"]
        assert_named(db, "cancel_child", "/bad/")
    assert claim(db) == db.sql(running) == []


def test_a_key_that_cannot_admit(db):
    db.submit(*[{"task": key, "concurrency_key": key} for key in ("a", "bad", "c")])
    with rejecting(db, "keyed_runs", "key = 'bad' AND state = 'admitted'"):
        assert names(claim(db)) == ["a", "c"]
        assert_named(db, "admit_key", "bad")
    assert names(claim(db)) == ["bad"]


def test_a_schedule_that_cannot_fire(db):
    for name in "a", "bad", "c":
        miss_three(db, name=name)
    with rejecting(db, "agent_runs", "task_id ~ ':bad:'"):
        assert names(claim(db)) == ["a", "c"]
    [(kind, name, _, error)] = problems(db)
    assert (kind, name) == ("schedule", "bad") and "injected" in error
    define(db, name="bad")
    assert problems(db) == []


def apply_without_key(db, limit):
    rows = db.sql("SELECT * FROM @iface@.followups_due(%s)", limit)
    columns = [[getattr(row, column) for row in rows] for column in ("id", "run_id", "to_place")]
    values = [None if "$sealed" in (row.value or {}) else Jsonb(row.value) for row in rows]
    db.sql("SELECT @iface@.followups_apply(%s, %s, %s, %s::jsonb[])", *columns, values)


def test_schedules_whose_key_is_missing_wait_for_it(db):
    for name in "abcd":
        miss_three(db, name=name)
    db.sql("UPDATE @schema@.schedules SET input = %s, next_at = next_at - interval '1 year'", Jsonb(SEALED))
    miss_three(db, name="plain")
    for _ in range(5):
        apply_without_key(db, 4)  # takes one schedule at a time
    assert names(db.sql("SELECT task_id FROM @schema@.agent_runs")) == ["plain"]
    error = 'a pod cannot decrypt the input, which needs the key "k9"'
    assert sorted((name, text) for _, name, _, text in problems(db)) == [(name, error) for name in "abcd"]
    assert not any(row.schedule["paused"] for row in db.call("schedule_list"))
    define(db, name="a")
    assert (names(claim(db)), problems(db)) == (["a", "b", "c", "d", "plain"], [])


def test_a_child_whose_key_is_missing_waits_for_it(db):
    declare(db)
    spawn(db, start(db), "a", "bad")
    db.sql("UPDATE @schema@.tool_operations SET request_body = %s WHERE step_id = 'bad'", Jsonb(SEALED))
    apply_without_key(db, 256)
    [(kind, name, _, error)] = problems(db)
    assert kind == "start_child" and "/bad/" in name and "cannot decrypt" in error
    assert db.one("SELECT due_at < clock_timestamp() FROM @schema@.followups"), "another pod may have the key"
    assert (names(claim(db)), problems(db)) == (["a", "bad"], [])


def test_a_removed_time_zone_is_reported_before_the_next_firing(db):
    declare(db)
    define(db)
    db.sql("UPDATE @schema@.schedules SET time_zone = 'Gone/Zone'")
    assert problems(db) == [("schedule", "s", 0, 'time zone "Gone/Zone" not recognized')]
    db.sql("SELECT @iface@.schedule_control('default', 's', 'pause')")
    assert problems(db) == []


def test_a_caller_can_shorten_the_wait_for_an_open_enqueue(db):
    declare(db)
    record = arrays(SUBMIT_ITEM, [db.record(SUBMIT_ITEM, {"task": "held"})])
    with transaction(db) as application:
        application.sql("SELECT @iface@.enqueue('plan', task_id => 'held')")
        with db.connection.transaction(force_rollback=True), pytest.raises(psycopg.errors.LockNotAvailable):
            db.sql("SET LOCAL statement_timeout = 4000")  # the default wait would end in QueryCanceled
            db.call("submit", **record, p_task_wait_ms=(1, "bigint"))
    assert db.call("submit", **record, p_task_wait_ms=(1, "bigint"))[0].outcome == "task_active"
    assert db.one("SHOW lock_timeout") == "0"
