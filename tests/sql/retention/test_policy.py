"""Retention by handler and outcome, and the queue from which pods purge."""

import failing_calls
import flow_calls
import psycopg
import pytest
from retention_calls import buffers, call, claim, declare, finish, plan, purge, spawn, start, sweep, transaction


def rule(db, keep, **which):
    return call(db, "retention_set", keep=keep, **which)


def pass_time(db, interval):
    for table, *columns in (
        ("agent_runs", "created_at", "updated_at"),
        ("tool_operations", "updated_at"),
        ("operation_evidence", "at"),
        ("purge_queue", "due_at"),
        ("purge_scans", "at"),
    ):
        db.sql(f"UPDATE @schema@.{table} SET " + ", ".join(f"{c} = {c} - interval '{interval}'" for c in columns))


def left_after(db, interval="0 s"):
    pass_time(db, interval)
    while sweep(db).more:
        pass
    return {row.task_id for row in db.sql("SELECT task_id FROM @schema@.agent_runs")}


def cancelled(db, count, handler="plan"):
    tasks = [{"task": f"{handler}{n}", "handler": handler} for n in range(count)]
    db.submit(*tasks)
    db.cancel(*({"task": task["task"]} for task in tasks))


def settle(db):
    for _ in range(3):
        db.sql("SELECT @schema@.advance_history_marks()")


def test_the_most_specific_rule_applies(db):
    declare(db)
    for status in "succeeded", "failed":
        for handler in "plan", "other":
            run = finish(db, start(db, f"{handler} {status}"), status)
            db.sql("UPDATE @schema@.agent_runs SET handler = %s WHERE run_id = %s", handler, run.run_id)
    rule(db, "90d", status="failed")
    rule(db, "365d", handler="plan")
    policy = rule(db, "1h", handler="plan", status="succeeded")
    assert [policy["keep"], *(each["keep"] for each in policy["rules"])] == ["30d", "1h", "365d", "90d"]
    assert len(left_after(db, "59 min")) == 4
    assert left_after(db, "2 min") == {"plan failed", "other failed", "other succeeded"}
    assert db.submit(task="plan succeeded", dedup=True)[0].outcome == "duplicate"
    assert left_after(db, "30 days") == {"plan failed", "other failed"}
    assert left_after(db, "60 days") == {"plan failed"}
    assert plan(db)["kept"] == {"rule": 1} and purge(db) == 0
    rule(db, "default", handler="plan")
    assert not left_after(db)


def test_a_chain_has_the_outcome_of_its_last_run(db):
    rule(db, "off", status="failed")
    run = start(db)
    assert left_after(db, "31 days")
    finish(db, run, "failed")
    assert left_after(db, "9000 days")
    db.retry(task="t")
    finish(db, claim(db)[0])
    assert left_after(db, "29 days")
    assert not left_after(db, "2 days")


def test_a_longer_age_saves_a_queued_run(db):
    run = start(db)
    assert left_after(db, "31 days") and db.sql("SELECT * FROM @schema@.purge_queue")
    finish(db, run)
    rule(db, "off")
    assert left_after(db, "31 days")


def test_a_child_stays_with_its_parent_and_causes_no_lag(db):
    parent = start(db)
    finish(db, spawn(db, parent))
    finish(db, parent, "failed")
    rule(db, "1h", status="succeeded")
    pass_time(db, "3 hours")
    assert call(db, "retention_policy")["lag_seconds"] >= 7200
    assert len(left_after(db)) == 2
    assert db.one("SELECT due_at > now() + interval '6 days' FROM @schema@.purge_queue")
    assert not left_after(db, "30 days")
    assert call(db, "admin_health")["purge_lag_seconds"] == 0


def test_an_input_stays_while_a_batch_has_its_copy(db):
    failing_calls.declare(db, {"batch_size": 1, "key_by": None})
    flow_calls.submit(db, "a")
    failing_calls.err(db, failing_calls.claim(db)[0])
    call(db, "admin_split", task="a")
    finish(db, failing_calls.claim(db)[0])
    failing_calls.claim(db)
    rule(db, "1h", status="succeeded")
    assert "a" in left_after(db, "1 day")
    assert not left_after(db, "30 days")


def test_a_failure_hook_stays_with_the_run_that_failed(db):
    failed = finish(db, start(db), "failed")
    db.sql("UPDATE @schema@.agent_runs SET has_hook = true")
    finish(db, start(db, f"failure:{failed.run_id}"))
    rule(db, "1h", status="succeeded")
    assert len(left_after(db, "1 day")) == 2
    assert not left_after(db, "30 days")


@pytest.mark.parametrize(
    ("query", "message"),
    [
        ({"keep": "1d", "handler": "paymnet"}, "no pod has declared"),
        ({"keep": "1d", "handler": ""}, "no pod has declared"),
        ({"keep": "1d", "status": "running"}, "the status must be"),
        ({"keep": "0s", "status": "failed"}, "must be positive"),
        ({"keep": "default"}, "invalid age"),
    ],
)
def test_a_bad_rule_is_refused(db, query, message):
    with pytest.raises(psycopg.errors.InvalidParameterValue, match=message):
        rule(db, **query)


def test_sessions_purge_side_by_side(db):
    cancelled(db, 500)
    pass_time(db, "31 days")
    assert sweep(db).runs == 200
    with transaction(db) as other:
        assert (sweep(other).runs, sweep(db).runs) == (200, 100)
    assert not db.sql("SELECT run_id FROM @schema@.agent_runs UNION SELECT run_id FROM @schema@.purge_queue")


def test_a_locked_run_is_purged_later(db):
    finish(db, start(db))
    pass_time(db, "31 days")
    with transaction(db) as other:
        other.sql("SELECT FROM @schema@.agent_tasks FOR UPDATE")
        assert sweep(db).runs == 0
    assert not left_after(db, "5 s")


def test_the_purge_leaves_connections_for_two_pods(db):
    limit = f"ALTER DATABASE {db.connection.info.dbname} CONNECTION LIMIT "
    db.sql(limit + "32")
    spare = sweep(db).spare
    db.sql(limit + "-1")
    assert spare < 0


def prune_everything(db):
    db.sql("UPDATE @schema@.control SET request_keep_ms = 0, request_skew_ms = 0, run_keep_ms = 1")
    for _ in range(4):
        db.sql("SELECT pg_sleep(0.002), @schema@.prune_requests(clock_timestamp(), 1000)")
        sweep(db)
    return db.one("SELECT (SELECT count(*) FROM @schema@.requests) + (SELECT count(*) FROM @schema@.agent_runs)")


@pytest.mark.cost
def test_no_position_passes_an_uncommitted_row(db):
    with transaction(db) as other:
        cancelled(other, 1, "slow")
        cancelled(db, 1)
        assert prune_everything(db) == 0
    assert prune_everything(db) == 0


@pytest.mark.cost
def test_no_position_passes_a_skipped_request(db):
    cancelled(db, 3)
    db.sql("UPDATE @schema@.requests SET letter_due = now() WHERE task_id = 'plan0'")
    assert prune_everything(db) == 2
    db.sql("UPDATE @schema@.requests SET letter_due = NULL")
    assert prune_everything(db) == 0


@pytest.mark.cost
def test_positions_start_over_when_the_clock_is_set_back(db):
    assert prune_everything(db) == 0
    ahead = "now() + interval '1 hour'"
    db.sql(f"UPDATE @schema@.history_marks SET settled_at = {ahead}, next_at = {ahead}, requests_from = {ahead}")
    db.sql(f"UPDATE @schema@.purge_scans SET at = {ahead}")
    cancelled(db, 1)
    assert prune_everything(db) == 0


@pytest.mark.cost
def test_pruned_requests_are_not_read_again(db):
    costs = []
    for count in 2000, 20000:
        db.sql(
            "INSERT INTO @schema@.requests (tenant_id, request_key, verb, digest, task_id, outcome, created_at) "
            "SELECT 'default', n, 'submit', 'd', n, 'created', clock_timestamp() FROM generate_series(1, %s) n",
            count,
        )
        while prune_everything(db):
            pass
        costs.append(buffers(db, "SELECT @schema@.prune_requests(clock_timestamp(), 1000)"))
    assert costs[1] <= 1.2 * costs[0], costs


@pytest.mark.cost
def test_runs_with_a_longer_age_are_scanned_once(db):
    rule(db, "1h", status="succeeded")
    settle(db)
    costs = []
    for handler, count in ("few", 50), ("many", 1000):
        cancelled(db, count, handler)
        db.sql("UPDATE @schema@.agent_runs SET created_at = clock_timestamp() WHERE handler = %s", handler)
        assert len(left_after(db, "2 hours")) >= count
        db.sql("VACUUM @schema@.agent_runs")
        costs.append(buffers(db, "SELECT @iface@.retention_sweep()"))
    assert costs[1] <= 1.2 * costs[0], costs
    assert call(db, "retention_policy")["lag_seconds"] == 0


def test_a_pruned_request_is_no_evidence_of_a_loss(db):
    def evidence(at):
        return db.one(f"""SELECT @schema@.loss_evidence(NULL, jsonb_build_object('receipts', jsonb_build_array(
            jsonb_build_object('tenant', 'default', 'key', 'k', 'source', 's', 'at_ms', @schema@.unix_ms({at})))), 0)""")

    db.submit(task="t", key="k")
    db.sql("UPDATE @schema@.requests SET created_at = now() - interval '40 days'")
    assert db.one("SELECT @schema@.prune_requests(now(), 10)") == 1
    db.sql("UPDATE @schema@.control SET request_keep_ms = 2 * request_keep_ms")
    assert evidence("now() - interval '40 days'") is None
    assert evidence("now() - interval '38 days'") == "the consumed record s"
