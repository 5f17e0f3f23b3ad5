"""Erasure of one task's payloads."""

from retention_calls import call, dispatch, dump, eventful_task, finish, publish, purge, race, spawn, start
from verbs import answered, compensate, converge


def erase(db, task="t", **fields):
    return call(db, "erase_task", task=task, **fields)["outcome"]


def secrets(db):
    return {(table, row) for table, rows in dump(db).items() for row in rows if "s-e-c-r-e-t" in row}


def test_only_the_payloads_of_the_task_and_its_children_are_erased(db):
    eventful_task(db, "other")
    others = secrets(db)
    eventful_task(db)
    runs = db.sql("SELECT * FROM @schema@.runs_view ORDER BY run_id")
    for _ in range(2):
        result = call(db, "erase_task", task="t")
        erased = db.one("SELECT array_agg(run_id::text) FROM @schema@.run_data WHERE erased_at IS NOT NULL")
        assert sorted(result.pop("run_ids")) == sorted(erased)
        assert result == {"outcome": "ok", "tasks": 2, "runs": 4, "detail": None}
    assert secrets(db) == others
    assert db.sql("SELECT * FROM @schema@.runs_view ORDER BY run_id") == runs
    assert db.submit(task="t", dedup=True)[0].outcome == "duplicate"
    assert not start(db).signals
    assert purge(db) == 8


def test_payloads_in_use_are_not_erased(db):
    run = start(db)
    child = finish(db, spawn(db, run))
    publish(db)
    assert (erase(db, tenant="acme"), erase(db, child.task_id), erase(db)) == ("missing", "not_allowed", "task_active")
    claimed = dispatch(db, run)
    finish(db, run, detached=[claimed.operation_id])
    assert erase(db) == "unsettled_operations"
    answered(db, claimed)
    db.sql("UPDATE @schema@.outbox_events SET at = at - interval '1 hour'")
    began = db.one("SELECT clock_timestamp()")
    assert erase(db) == "busy"
    waited = db.one("SELECT clock_timestamp()") - began
    assert waited.total_seconds() >= 1, "the relay gets time to delete a result that was just read, however old it is"
    assert "$erased" not in str(dump(db))
    publish(db)
    assert erase(db) == "ok"


def test_an_erased_run_is_not_retried_or_compensated(db):
    run = start(db)
    claimed = dispatch(db, run, declaration={"compensate_tool": "refund"})
    answered(db, claimed)
    finish(db, run, "failed")
    publish(db)
    erased, [retried] = race(db, erase, lambda db: db.retry(task="t"))
    assert (erased, retried.outcome) == ("ok", "not_allowed")
    assert compensate(db, {"operation_id": claimed.operation_id, "tool": "refund"})[0].outcome == "not_allowed"
    assert converge(db, {"operation_id": claimed.operation_id, "result": 1})[0].outcome == "evidence_only"


def test_an_erasure_waits_for_a_retry(db):
    finish(db, start(db), "failed")
    publish(db)
    assert race(db, lambda other: other.retry(task="t"), erase)[1] == "task_active"
