"""The cost of one item: its statements are few, and its buffers do not grow with the items around it."""

import contextlib
import uuid

import pytest
from database import Database, intent, item
from workflow_calls import claim, declare, due, spawn


def buffers(db, query, *parameters):
    plan = db.one("EXPLAIN (ANALYZE, BUFFERS, FORMAT JSON) " + query, *parameters)[0]["Plan"]
    return plan["Shared Hit Blocks"] + plan["Shared Read Blocks"]


@pytest.mark.cost
def test_starting_children_in_a_database_without_statistics(db):
    costs = []
    declare(db, "child")
    for n in range(12):
        db.submit(task=f"parent{n}")
        spawn(db, claim(db, handlers=["plan"])[0], *map(str, range(200)), handler="child")
        cost = buffers(db, "SELECT * FROM @iface@.followups_due(256)")
        rows = due(db)
        cost += buffers(
            db,
            "SELECT * FROM @iface@.followups_apply(%s, %s, %s, array_fill('{}'::jsonb, '{200}'))",
            *([getattr(row, column) for row in rows] for column in ("id", "run_id", "to_place")),
        )
        costs.append(cost)
    assert db.one("SELECT count(*) FROM @schema@.child_runs") == 2400
    assert costs[-1] < 1.25 * costs[2], costs


@pytest.mark.cost
def test_a_claim_does_not_examine_runs_that_it_cannot_prefetch(db):
    db.submit(*[{"task": f"t{n}", "max_attempts": 1} for n in range(200)])
    query = (
        "SELECT * FROM @iface@.claim('a', gen_random_uuid(), 200, 60000, '{plan}', p_slots => '{2}', p_prefetch => %s)"
    )
    costs = []
    for prefetch in "{0}", "{0}", "{190}":  # the first call also reads the catalog
        with db.connection.transaction(force_rollback=True):
            costs.append(buffers(db, query, prefetch))
    assert costs[2] < 1.3 * costs[1], costs


def test_the_statements_of_one_call(dsn):
    token, plans = uuid.uuid4(), []
    with contextlib.closing(Database(dsn)) as db:
        db.sql("UPDATE @schema@.control SET shards = 1")
        [run] = db.acquire(f"pod/{token}", db.submit(task="t")[0].run_id)
        db.connection.add_notice_handler(lambda notice: plans.append(notice.message_primary))
        db.sql("LOAD 'auto_explain'")
        for setting in ("nested_statements = on", "level = notice", "min_duration = 0"):
            db.sql(f"SET auto_explain.log_{setting}")
        for step in ("first", "second"):  # the first also records the duration of its claim
            plans.clear()
            call, commit_id = intent(run, step, claim_ms=60000), uuid.uuid4()
            wait = {"stay": True, "wait_mode": "all", "waits": [call["operation_id"]]}
            write = item(run, f"pod/{token}", commit_id=commit_id, journal=[step], intents=[call], **wait)
            run.revision = db.commit(write, dispatcher="d")[0].revision
            result = {"operation_id": call["operation_id"], "owner": f"d/{commit_id}", "revision": 1, "attempt": 1}
            assert db.answer(result, token=token)[0].woke_reason == "operations"
    assert 10 < len(plans) <= 27, "\n".join(plans)
