"""Every table is either purged or bounded."""

import json
import tomllib

import install
from retention_calls import call, dump, eventful_task, export, plan, purge, sweep

PURGED = {
    "agent_tasks", "agent_runs", "run_data", "worker_leases", "run_events", "run_epochs", "run_journal", "refusals",
    "tool_operations", "operation_evidence", "child_runs", "keyed_runs", "rollbacks", "run_links", "run_labels",
}  # fmt: skip
EXPIRED = {"requests", "claims", "signals", "purged_runs", "operator_actions"}


def test_every_table_is_classified(db):
    """For a new table, extend delete_chains() and chain_archive(), or state in tables.toml what bounds it."""
    subjects = tomllib.loads((install.SQL / "tables.toml").read_text()).values()
    retention = {table: about[1] for tables in subjects for table, about in tables.items()}
    assert set(dump(db)) == set(retention)
    purge_source = db.one("SELECT pg_get_functiondef('@schema@.delete_chains'::regproc)")
    for table in set(retention) - PURGED:
        assert retention[table] != "Deleted with its run." or f"DELETE FROM holdfast.{table} " in purge_source, table


def test_a_purge_removes_all_rows_of_a_task_and_no_others(db):
    eventful_task(db)
    planned, old = plan(db), dump(db)
    assert [table for table in PURGED if not old[table]] == []
    eventful_task(db, "other")
    both = dump(db)
    assert call(db, "purge_apply", **planned)["runs"] == planned["runs"] == 4
    left = dump(db)
    assert {t: left[t] for t in PURGED} == {t: both[t] - old[t] for t in PURGED}
    assert both["signals"] - old["signals"] < left["signals"]


def test_what_a_purge_leaves_has_no_payload_and_expires(db):
    eventful_task(db)
    db.sql("UPDATE @schema@.control SET request_keep_ms = 0, request_skew_ms = 0, token_keep_ms = 0")
    db.sql(
        "INSERT INTO @schema@.operator_actions (action_id, at, by_whom, action, target) "
        "SELECT gen_random_uuid(), now() - d * interval '1 day', 'ann', 'purge', '{}' FROM unnest('{300,400}'::int[]) d"
    )
    purge(db)
    assert "s-e-c-r-e-t" not in str(dump(db))
    sweep(db)
    db.sweep()
    assert {t: len(rows) for t, rows in dump(db).items() if rows and t in PURGED | EXPIRED} == {"operator_actions": 1}


def test_the_archive_has_every_deleted_row(db):
    eventful_task(db)
    db.sql("SET timezone = 'UTC'")
    objects = []
    for row in export(db, plan(db)["chains"]):
        for line in row.lines.splitlines():
            json.loads(line, object_hook=lambda value: objects.append(value) or value)
    tables = dump(db)
    for table in PURGED - {"agent_tasks", "run_labels"} | {"signals"}:  # those two only point to runs
        for row in tables[table]:
            assert any(json.loads(row).items() <= found.items() for found in objects), (table, row)
