"""Which waits count as a backlog, and which runs the filter by key selects."""

from datetime import UTC, datetime, timedelta

import pytest
from flow_calls import HOUR, claim, declare, elapse, submit
from mailbox_calls import end, send, take
from workflow_calls import call, commit, drain


def backlog(db):
    """The count, and the longest wait in hours."""
    [handler] = call(db, "admin_status")["handlers"]
    return handler["key_backlog"], round(handler["oldest_seconds"] / 3600)


def listed(db, **query):
    return [run["task_id"] for run in call(db, "admin_runs", **query)["items"]]


@pytest.mark.parametrize(
    ("flow", "early", "late"),
    [
        ({"ordered": True}, (2, 1), (2, 5)),
        ({"debounce_ms": 2 * HOUR}, (0, 0), (2, 3)),
        ({"ordered": True, "batch_size": 3, "batch_wait_ms": 2 * HOUR}, (0, 0), (2, 3)),
        ({"ordered": True, "batch_size": 2, "batch_wait_ms": 2 * HOUR}, (2, 1), (2, 5)),
    ],
)
def test_a_run_counts_once_only_its_key_holds_it_back(db, flow, early, late):
    declare(db, flow)
    submit(db, "a0")
    claim(db, 0)
    elapse(db, 2)
    assert len(claim(db)) == 1
    submit(db, "a1", "a2")
    submit(db, "a3", not_before=datetime.now(UTC) + timedelta(days=1))
    claim(db)
    elapse(db, 1)
    assert backlog(db) == early
    elapse(db, 4)
    assert backlog(db) == late
    assert db.one("SELECT count(*) FROM @schema@.ready WHERE priority IS NOT NULL") == 0, "intake must go on"


def test_concurrency_keys_count_and_are_found(db):
    declare(db)
    submit(db, "first", "second", concurrency_key="c")
    submit(db, "later", concurrency_key="c", not_before=datetime.now(UTC) + timedelta(days=1))
    drain(db)
    assert backlog(db) == (1, 0)
    end(db, take(db))
    submit(db, "other", concurrency_key="d")
    assert sorted(listed(db, key="c")) == ["first", "later", "second"]
    assert listed(db, key="c", status="unfinished", bulk="cancel") == ["later", "second"]


def test_an_early_signal_counts_only_behind_a_failure(db):
    declare(db)
    send(db, "starter", "queued", "plain")
    db.sql("UPDATE @schema@.signals SET start = NULL WHERE signal_id = 'plain'")
    run = take(db)
    assert backlog(db) == (1, 0)
    assert db.one("SELECT oldest_seconds FROM @schema@.key_backlog()") > 0
    end(db, run, "starter", status="failed")
    assert db.one("SELECT oldest_seconds FROM @schema@.key_backlog()") == 0
    assert backlog(db) == (2, 0)
    [queue] = call(db, "admin_queues")["items"]
    assert (queue["waits_for"], queue["task_id"], queue["waiting"]) == ("mailbox", "t", 2)


def test_a_bulk_retry_leaves_a_batch_to_its_members(db):
    declare(db, {"ordered": True, "stop_on_failure": True, "batch_size": 2})
    submit(db, "a0", "a1")
    [batch] = claim(db)
    assert sorted(listed(db, key="a")) == ["a0", "a1", batch.task_id]
    commit(db, batch, finish="failed")
    claim(db)
    for query in {}, {"key": "a"}, {"stopped": True}:
        assert listed(db, bulk="retry", status="failed", **query) == ["a0", "a1"]
    assert listed(db, bulk="retry", status="failed", task=batch.task_id) == [batch.task_id]
    assert [(queue["stopped"], queue["waiting"]) for queue in call(db, "admin_queues")["items"]] == [(True, 0)]
    assert call(db, "admin_status")["stopped_keys"] == 1


@pytest.mark.cost
def test_a_large_backlog_is_not_read_by_each_scrape_or_for_another_key(db):
    def buffers(query):
        plan = [db.one(f"EXPLAIN (ANALYZE, BUFFERS, FORMAT JSON) SELECT {query}") for _ in range(2)][1][0]["Plan"]
        return plan["Shared Hit Blocks"] + plan["Shared Read Blocks"]

    declare(db, {"ordered": True})
    for part in range(2):
        submit(db, *(f"a{part}-{n}" for n in range(600)))
    claim(db)
    assert backlog(db) == (1199, 0)
    assert buffers("@schema@.key_backlog()") < 10
    assert buffers("""@schema@.runs_of_key('{"key": "b"}')""") < 25
