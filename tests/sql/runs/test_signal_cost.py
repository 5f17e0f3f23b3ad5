"""The cost of a step does not grow with the signals that its run has consumed, or with those that wait."""

import pytest
from database import Database
from mailbox_calls import end, send, shown, step, take
from workflow_calls import declare

pytestmark = pytest.mark.cost

READS = """SELECT sum(pg_stat_get_xact_blocks_fetched(c.oid))::bigint FROM pg_class c
           WHERE c.relnamespace = '@schema@'::regnamespace AND c.relname LIKE 'signals%%'"""


def test_consumed_signals_are_not_read(db):
    [run] = db.submit(task="t")
    session, buffers = Database(db.dsn), []
    claim = (
        "EXPLAIN (ANALYZE, BUFFERS, FORMAT JSON) SELECT * FROM @iface@.claim('a', gen_random_uuid(), 1, 60000, NULL)"
    )
    for count in (1, 200, 5000):
        db.sql(
            "INSERT INTO @schema@.signals (tenant_id, task_id, signal_id, name, consumed_by) "
            "SELECT 'default', 't', gen_random_uuid(), 'go', %s FROM generate_series(1, %s)",
            run.run_id,
            count,
        )
        with session.connection.transaction(force_rollback=True):
            plan = session.one(claim)[0]["Plan"]
        assert plan["Actual Rows"] == 1
        buffers.append(plan["Shared Hit Blocks"] + plan["Shared Read Blocks"])
    session.close()
    assert buffers[2] < 1.3 * buffers[1], buffers


def buffers_of_one_signal(db, n):
    """Stores a signal, claims its run, and consumes the oldest while waiting for a name that is absent."""
    before = db.one(READS)
    send(db, f"probe{n}")
    run = take(db)
    step(db, run, signals=shown(run)[:1], wait_signal="absent")
    send(db, f"wake{n}", name="absent")
    run = take(db)
    end(db, run, shown(run)[0], f"wake{n}")
    return db.one(READS) - before


def analyze_short_mailboxes(db):
    db.submit(*({"task": f"other{n}", "not_before": "2999-01-01Z"} for n in range(4)))
    db.sql(
        "INSERT INTO @schema@.signals (tenant_id, task_id, signal_id, name) "
        "SELECT 'default', 'other' || mod(n, 4), gen_random_uuid(), 'item' FROM generate_series(1, 300) n"
    )
    db.sql("VACUUM ANALYZE @schema@.signals")


@pytest.mark.parametrize("statistics", ["none", "stale", "current"])
def test_waiting_signals_are_not_read(db, statistics):
    declare(db, signal_window=100)
    if statistics == "stale":
        analyze_short_mailboxes(db)
    costs = []
    for n, count in enumerate((200, 200, 20_000)):
        send(db, f"first{n}")
        db.sql(
            "INSERT INTO @schema@.signals (tenant_id, task_id, signal_id, name, start, start_input) "
            "SELECT 'default', 't', gen_random_uuid(), 'item', '{\"handler\": \"plan\"}', '{}' FROM generate_series(1, %s)",
            count,
        )
        if statistics == "current":
            db.sql("ANALYZE @schema@.signals")
        with db.connection.transaction():
            costs.append(buffers_of_one_signal(db, n))
    assert costs[2] < 1.3 * costs[1], costs
