"""A sweep, a claim and a scrape read only open work, and miss none of it."""

import pytest
from neighbour_work import buffers, finished
from plain_work import PlainWork
from retention_calls import dispatch, start
from workflow_calls import declare

SCRAPE = ("stats()", "handler_backlog()", "workflow_problems()", "mailbox_stats()", "admin_health('{}')")


@pytest.mark.cost
@pytest.mark.parametrize("batches", [3, pytest.param(15, marks=pytest.mark.full)])
def test_ten_times_the_finished_runs_cost_no_more(db, batches):
    def scrape():
        db.sql("UPDATE @schema@.gauges SET took = '1 hour'")  # the search for stranded runs has a fixed size
        for function in SCRAPE:
            db.sql(f"SELECT @iface@.{function}")

    def claim():
        assert not db.claim("pod") and not db.dispatch("pod", tools=["pay"])

    def costs_after(count):
        for _ in range(count):
            work.run("call", 100)
            for poll in polls:
                poll()
        db.sql("VACUUM (INDEX_CLEANUP ON) @schema@.outbox_events, @schema@.claims")  # small, so autovacuum keeps up
        return [min(buffers(db, poll) for _ in range(3)) for poll in polls]

    declare(db, "limited", max_concurrency=5)
    work, polls = PlainWork(db), (db.sweep, claim, scrape)
    few, many = costs_after(batches), costs_after(9 * batches)
    assert all(b <= 1.2 * a for a, b in zip(few, many, strict=True)), (few, many)


@pytest.mark.cost
def test_waits_that_have_ended_are_not_counted_again(db):
    finished(db, 12000)
    runs = db.one("SELECT array_agg(run_id ORDER BY run_id) FROM @schema@.agent_runs")
    db.sql("SET session_replication_role = replica")
    costs = []
    for first in range(0, 12000, 600):
        for change in "'running', wait_mode = 'none', created_at = clock_timestamp()", "'succeeded', wait_mode = NULL":
            db.sql(f"UPDATE @schema@.agent_runs SET status = {change} WHERE run_id = ANY (%s)", runs[first:][:600])
        costs.append(min(buffers(db, lambda: db.sql("SELECT @schema@.parked_runs()")) for _ in range(2)))
    assert costs[-1] <= 2 * costs[1], costs  # a page may split by chance; in order of time it is 7 times


def test_work_that_expired_an_hour_before_the_last_sweep_is_found(db):
    """As after an hour's outage, or if it was claimed after the clock had been set back."""
    dispatch(db, start(db))
    for _ in range(3):
        db.sweep()
    db.sql("UPDATE @schema@.tool_operations SET dispatch_until = now() - interval '1 hour'")
    db.sql("UPDATE @schema@.worker_leases SET expires_at = now() - interval '1 hour'")
    swept = db.sweep()
    assert (swept.leases_expired, swept.claims_expired) == (1, 1)
