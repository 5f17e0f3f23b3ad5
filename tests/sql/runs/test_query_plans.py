"""The frequent statements find rows by key, also if they were planned while the statistics said that every table was empty."""

import contextlib
import json
import re

import flow_calls
import pytest
import rollback_calls
import verbs
import workflow_calls
from database import Database, intent, item, of_claim
from mailbox_calls import step
from plain_work import KINDS, PlainWork

GROWING = """agent_runs agent_tasks child_runs claims entities flow_runs followups operation_evidence outbox_events
             pending_approvals ready requests run_data run_events run_journal signals timers tool_operations worker_leases"""
# A partial index holds only work in progress, and may be read whole.
INDEXES = """SELECT indexrelid::regclass::text AS name, pg_get_indexdef(indexrelid, 1, true) AS first FROM pg_index
             WHERE indpred IS NULL AND indrelid::regclass::text = ANY (%s)"""


def whole_reads(node, first_columns, stops_early=False):
    """The tables and indexes that a plan reads to their end."""
    index, kind = node.get("Index Name"), node["Node Type"]
    if not (stops_early and "Filter" not in node and "Index Cond" not in node):
        if kind == "Seq Scan" and node["Relation Name"] in GROWING.split():
            yield node["Relation Name"]
        if index in first_columns and not re.search(rf"\({first_columns[index]}\b", node.get("Index Cond", "")):
            yield index
    for child in node.get("Plans", ()):
        exists = child["Parent Relationship"] == "InitPlan" and kind == "Result"
        yield from whole_reads(child, first_columns, kind == "Limit" or exists)


def plain_runs(db):
    work = PlainWork(db, history=0)
    for kind in KINDS:
        work.run(kind, 2)


def queued_calls(db):
    db.submit(task="t")
    [run] = db.claim("pod/1", handlers=["plan"])
    calls = [intent(run, name, capability="query") for name in ("chosen", "hinted")]
    wait = {"wait_mode": "all", "waits": [call["operation_id"] for call in calls]}
    db.commit(item(run, "pod/1", intents=calls, **wait))
    [hinted], [chosen] = db.dispatch("d", calls[1]["operation_id"]), db.dispatch("d")
    db.answer(of_claim(hinted, "d"))
    db.not_answered("record_unknown", of_claim(chosen, "d"))
    db.sql("UPDATE @schema@.tool_operations SET not_before = now() WHERE operation_id = %s", chosen.operation_id)
    assert len(verbs.claim_queries(db, "d")) == 1
    db.dispatch("d", verb="claim_unknown")


def waits(db):
    db.submit({"task": "a", "tenant": "one"}, {"task": "b", "tenant": "two"}, {"task": "c", "tenant": "two"})
    for run in db.claim("pod/1", 2, handlers=["plan"]):
        db.renew({"run_id": run.run_id, "owner": "pod/1", "epoch": run.epoch})
        db.commit(item(run, "pod/1", wait_signal="go", wait_ms=0))
    verbs.signal(db, {"task": "a", "tenant": "one", "name": "go"})
    db.sweep()
    db.cancel(task="b", tenant="two")


def children(db):
    workflow_calls.declare(db)
    db.submit(task="t")
    parent = workflow_calls.claim(db, handlers=["plan"])[0]
    rollback_calls.end(db, rollback_calls.child(db, parent), "succeeded")
    workflow_calls.drain(db)


def entities(db):
    flow_calls.declare(db, {"ordered": True, "stop_on_failure": True, "entity": True})
    flow_calls.submit(db, "a0", "a1")
    for _ in range(2):
        step(db, flow_calls.claim(db)[0], finish="succeeded", output={})


@pytest.mark.cost
@pytest.mark.parametrize("work", [plain_runs, queued_calls, waits, children, entities])
def test_no_plan_reads_a_growing_table_whole(dsn, work):
    plans = []
    with contextlib.closing(Database(dsn)) as db:
        tables = [f"{db.schema}.{name}" for name in GROWING.split()]
        first_columns = {index.name.partition(".")[2]: index.first for index in db.sql(INDEXES, tables)}
        db.sql("VACUUM ANALYZE")
        # With lookups this expensive, the planner reads a table whole wherever the statement allows it, on every version.
        db.sql("SET random_page_cost = 1000; SET effective_cache_size = 1")
        db.sql("LOAD 'auto_explain'")
        for setting in ("nested_statements = on", "format = json", "level = notice", "min_duration = 0"):
            db.sql(f"SET auto_explain.log_{setting}")
        db.connection.add_notice_handler(lambda notice: plans.append((notice.context, notice.message_primary)))
        work(db)
    nested = [json.loads(text.partition("plan:")[2]) for context, text in plans if context]
    found = {(name, plan["Query Text"]) for plan in nested for name in whole_reads(plan["Plan"], first_columns)}
    assert len(nested) > 50 and "agent_runs_pkey" in first_columns
    assert not found, "\n\n".join(f"{name}: {query}" for name, query in sorted(found))
