"""on_failure, rollback_on and max_attempts while two builds declare different values."""

import itertools

import pytest
from database import item
from psycopg.types.json import Jsonb
from workflow_calls import declare

OPTIONS = {"on_failure": "alert", "rollback_on": "cancel_or_failure", "max_attempts": 1}
ORDERS = list(itertools.permutations(["old", "new"]))


def roll_out(db, order):
    for pod in order:
        declare(db, pod=pod, **(OPTIONS if pod == "new" else {}))


def started(db, run):
    """Whether the run has a hook, and whether it has a rollback."""
    query = "SELECT ARRAY[has_hook IS TRUE, run_id IN (SELECT run_id FROM @schema@.rollbacks)] FROM @schema@.agent_runs"
    return db.one(query + " WHERE run_id = %s", run.run_id)


def fail_on(db, *pods):
    runs = [db.acquire(f"{pod}/token", db.submit(task=pod)[0].run_id)[0] for pod in pods]
    items = [item(run, f"{run.task_id}/token", finish="failed", output={}) for run in runs]
    assert {row.outcome for row in db.commit(*items)} == {"ok"}
    return [started(db, run) for run in runs]


def expire(db):
    [run] = db.submit(task="late", max_attempts=None, deadline=db.one("SELECT clock_timestamp()"))
    db.sweep()
    return [*started(db, run), db.one("SELECT max_attempts FROM @schema@.agent_runs WHERE task_id = 'late'")]


@pytest.mark.parametrize("order", ORDERS)
def test_a_failure_follows_the_pod_that_reports_it(db, order):
    roll_out(db, order)
    assert fail_on(db, "old", "new") == [[False, False], [True, True]]


@pytest.mark.parametrize("order", ORDERS)
def test_other_endings_follow_any_live_pod(db, order):
    roll_out(db, order)
    assert expire(db) == [True, True, 1]
    [run] = db.submit(task="cancelled")
    db.cancel(task="cancelled")
    assert started(db, run) == [False, True]


def test_different_values_add_up(db):
    declare(db, pod="old", on_failure="page", rollback_on="failure", max_attempts=2)
    declare(db, pod="new", on_failure="alert", rollback_on="cancel", max_attempts=9)
    assert expire(db) == [True, True, 2]
    assert db.one("SELECT count(*) FROM @schema@.followups WHERE kind = 'failure_hook'") == 1


@pytest.mark.parametrize("how", ["stopped", "silent", "restarted"])
def test_an_option_ends_with_its_last_pod(db, how):
    roll_out(db, ["new", "old"])
    if how == "stopped":
        db.sql(
            "SELECT @iface@.pod_report(%s)",
            Jsonb({"pod": "new", "version": "1", "slots": {}, "uptime_ms": 1, "ttl_ms": 0}),
        )
    elif how == "silent":
        db.sql("UPDATE @schema@.pod_handlers SET seen_at = seen_at - interval '91 s' WHERE pod = 'new'")
    else:
        declare(db, pod="new")
    assert expire(db) == [False, False, 3]


def test_a_build_that_is_not_served_yet_does_not_speak_for_its_pod(db):
    declare(db, pod="old")
    declare(db, pod="old", served=False, **OPTIONS)
    assert fail_on(db, "old") == [[False, False]]


def test_a_pod_that_has_not_registered_since_the_upgrade_follows_the_registry(db):
    declare(db, pod="new", **OPTIONS)
    db.sql("DELETE FROM @schema@.pod_handlers")
    assert fail_on(db, "new") == [[True, True]]


def test_former_pods_are_forgotten(db):
    declare(db, pod="old")
    db.sql("UPDATE @schema@.pod_handlers SET seen_at = seen_at - interval '2 hours'")
    declare(db, pod="new")
    assert db.one("SELECT array_agg(pod) FROM @schema@.pod_handlers") == ["new"]
