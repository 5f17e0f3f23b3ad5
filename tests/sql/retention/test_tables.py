"""Every table is either purged or bounded."""

import json

from retention_calls import call, dump, eventful_task, export, plan, purge, sweep

PURGED = {
    "agent_tasks", "agent_runs", "run_data", "worker_leases", "run_events", "run_epochs", "run_journal", "refusals",
    "tool_operations", "operation_evidence", "child_runs", "keyed_runs", "rollbacks", "run_links", "run_labels",
}  # fmt: skip
EXPIRED = {"requests", "claims", "signals", "purged_runs", "operator_actions"}
BOUNDED = {
    "until the event expires or the run ends": "keyed_events event_claims event_waits",
    "the deduplication window": "unclaimed_events uploads moved_records",
    "the deduplication window, or while the run needs them": "lost_runs lost_calls",
    "until the loss is dismissed, and the deduplication window": "loss_findings lost_holds",
    "the policy, and the runs that are about to be purged": "retention_rules purge_scans purge_queue history_marks",
    "always empty": "barrier_writes",
    "an index of tool_operations, purged with it": "remote_ids sibling_effects",
    "while a row of run_data or run_journal names it": "input_parts",
    "one row per set of tools that release 0.4.0 saw": "tool_sets",
    "one row per run under flow control, purged with it": "flow_runs",
    "one row per handler, key in use, or run that has just ended": "flow_policies flow_keys flow_endings",
    "one row": "control gauges wait_counts purge_horizon failover_watch recovery",
    "until the run is retried or skipped": "flow_stops",
    "until the entity is deleted": "entities",
    "one row per handler that continues as new": "stateful_handlers",
    "fixed by the release": "schema_version run_transition operation_transition",
    "pending work": "ready timers deadlines followups outbox_events run_notices build_waits pending_approvals",
    "until the sweep finds that the work has recovered": "failing_work",
    "until the handler is resumed": "paused_calls",
    "until the tenant is resumed": "tenant_pauses",
    "until the key is idle": "tool_keys throttled_calls",
    "one row per shard or service": "relay_positions relay_routes service_leases",
    "one row per topic or partition": "intake_topics intake_partitions intake_positions",
    "until the topic is read, or an hour": "held_timeouts forced_timeouts",
    "one row per handler and pod, for an hour before the handler's last registration": "pod_handlers",
    "one row per timed-out tool function; each report deletes the expired ones": "lingering_calls",
    "one row per recent pod": "relay_pods pod_presence pod_reports",
    "one row per handler, tool or schedule": "registry handler_limits tool_limits tool_pauses approval_rules schedules",
    "one row per handler that has declared a schedule": "declared_schedules",
    "one row per task, which retention keeps": "stalled_tasks",
    "one hour of samples": "claim_durations",
    "one day of samples": "activity",
    "one year, or the latest entries": "gate_log pod_builds",
}


def test_every_table_is_classified(db):
    """For a new table, extend delete_chains() and chain_archive(), or state here what bounds it."""
    assert set(dump(db)) == PURGED | EXPIRED | set(" ".join(BOUNDED.values()).split())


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
