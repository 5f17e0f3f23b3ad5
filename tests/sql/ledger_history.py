"""A long history of paid orders, for the cost of a search."""

import datetime

from neighbour_work import copy_rows
from retention_calls import start
from rollback_calls import effect, end
from workflow_calls import declare

NOW = datetime.datetime(2020, 1, 1, tzinfo=datetime.UTC)


def add_history(db, first, last, seconds=60):
    """Adds the tasks order-FIRST to order-LAST. Order N has one call, N times `seconds` before NOW.

    Each thousand orders share a hundred customers. Ten of the first thousand belong to the tenant small.
    """
    declare(db)
    model = start(db, f"model-{first}", labels={"customer": "model"})
    operation = effect(db, model, "charge")
    end(db, model, "succeeded")

    number = f"(n + {first - 1})"
    run = f"('00000000-0000-7000-8000-' || lpad(to_hex({number}), 12, '0'))"
    tenant = f"CASE WHEN {number} <= 1000 AND mod({number}, 100) = 0 THEN 'small' ELSE 'default' END"
    customer = f"'c-' || (({number} - 1) / 1000 * 100 + mod({number}, 100))"
    at = f"timestamptz '{NOW.isoformat()}' - {number} * interval '{seconds} s'"
    values = dict.fromkeys(("run_id", "first_run_id", "active_run_id"), f"{run}::uuid")
    values |= dict.fromkeys(("operation_id", "external_key"), f"{tenant} || '/' || {run} || '/charge/1'")
    values |= {"tenant_id": tenant, "task_id": f"'order-' || {number}", "created_at": at}
    values |= {
        "labels": f"jsonb_build_object('customer', {customer})",
        "label": f"replace(s.label, 'model', {customer})",
    }
    count = last - first + 1
    copy_rows(db, "agent_tasks", f"active_run_id = '{model.run_id}'", count, values)
    for table in ("agent_runs", "run_data", "run_labels", "tool_operations"):
        copy_rows(db, table, f"run_id = '{model.run_id}'", count, values)

    # Older evidence needs lower IDs.
    db.sql(f"""INSERT INTO @schema@.operation_evidence (evidence_id, at, operation_id, attempt, kind, detail)
               OVERRIDING SYSTEM VALUE
               SELECT 1000000000 - 2 * {number} + (s.kind = 'response')::integer, {at}, {values["operation_id"]},
                      s.attempt, s.kind, s.detail
               FROM generate_series({count}, 1, -1) n, @schema@.operation_evidence s
               WHERE s.operation_id = '{operation}' ORDER BY 1""")
    db.sql("DELETE FROM @schema@.operation_evidence WHERE operation_id = %s", operation)
