"""A retried firing obeys its schedule's overlap."""

import uuid

import pytest
from workflow_calls import call, claim, commit, declare, define, drain


def start(db):
    started = call(db, "admin_run_schedule", tenant="default", name="s", input="{}", run=str(uuid.uuid4()))
    assert started["outcome"] == "created"
    [run] = ready(db)
    return run


def ready(db):
    drain(db)
    return claim(db)


def fail(db, count):
    """Returns the task IDs."""
    tasks = []
    for _ in range(count):
        run = start(db)
        commit(db, run, finish="failed")
        tasks.append(run.task_id)
    return tasks


def retry(db, tasks, **options):
    assert {row.outcome for row in db.retry(*({"task": task} | options for task in tasks))} == {"created"}


def run_in_turn(db):
    tasks = []
    while runs := ready(db):
        [run] = runs
        tasks.append(run.task_id)
        assert ready(db) == []
        commit(db, run, finish="succeeded")
    return sorted(tasks)


@pytest.mark.parametrize("options", [{}, {"fresh": True}])
@pytest.mark.parametrize("overlap", ["wait", "skip", "queue"])
def test_retries_wait_for_the_current_firing_and_each_other(db, overlap, options):
    declare(db)
    define(db, overlap=overlap)
    failed = fail(db, 3)
    current = start(db)
    retry(db, failed, **options)
    assert ready(db) == []
    commit(db, current, finish="succeeded")
    assert run_in_turn(db) == sorted(failed)


@pytest.mark.parametrize("batches", [[[0, 1, 2]], [[0], [1, 2]], [[2], [0], [1]], [[0], [2], [1]]], ids=str)
def test_the_last_firing_is_retried_in_any_order(db, batches):
    declare(db)
    define(db)
    failed = fail(db, 3)
    for batch in batches:
        retry(db, [failed[n] for n in batch])
        drain(db)
    assert run_in_turn(db) == sorted(failed)


def test_a_second_retry_and_a_regular_firing_wait_too(db):
    declare(db)
    define(db)
    [old, _] = fail(db, 2)
    retry(db, [old])
    [again] = ready(db)
    db.sql("UPDATE @schema@.schedules SET next_at = date_trunc('year', now(), 'UTC')")
    assert ready(db) == []
    commit(db, again, finish="failed")
    [regular] = ready(db)
    commit(db, regular, finish="succeeded")
    current = start(db)
    retry(db, [old])
    assert ready(db) == []
    commit(db, current, finish="succeeded")
    assert run_in_turn(db) == [old]


def test_retries_overlap_where_the_schedule_allows_it(db):
    declare(db)
    define(db, overlap="allow")
    retry(db, fail(db, 3))
    assert len(ready(db)) == 3
