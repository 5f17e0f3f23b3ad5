"""The cost of a step does not grow with the signals that its run has consumed."""

from database import Database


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
