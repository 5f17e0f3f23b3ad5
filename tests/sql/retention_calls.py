"""The retention functions as Python calls, and finished tasks to use them on."""

import concurrent.futures
import contextlib

from database import intent, item
from psycopg.types.json import Jsonb
from stack import wait_until
from verbs import answered, converge, signal
from workflow_calls import call, claim, commit, declare, drain

SECRET = {"card": "s-e-c-r-e-t"}


def plan(db, older_than="0s"):
    return call(db, "purge_plan", older_than=older_than)


def purge(db, older_than="0s"):
    """Offers every chain, so that only the checks made under the locks protect a run."""
    chains = db.one("SELECT ARRAY(SELECT DISTINCT first_run_id::text FROM @schema@.agent_runs)")
    return call(db, "purge_apply", before=plan(db, older_than)["before"], chains=chains).get("runs")


def export(db, chains, skip=0):
    return db.sql("SELECT * FROM @iface@.purge_export(%s)", Jsonb({"chains": chains, "skip": skip}))


def sweep(db):
    return db.one("SELECT * FROM @iface@.retention_sweep()")


def publish(db):
    db.sql("DELETE FROM @schema@.outbox_events")


def start(db, task="t", **fields):
    db.submit(task=task, run_id=db.one("SELECT @schema@.new_run_id()"), **fields)
    [run] = claim(db)
    return run


def finish(db, run, status="succeeded", **fields):
    commit(db, run, finish=status, output=SECRET, **fields)
    drain(db)
    return run


def dispatch(db, run, **fields):
    commit(db, run, intents=[intent(run, "pay", body=SECRET, **fields)])
    [claimed] = db.dispatch("d1")
    return claimed


def spawn(db, parent, **options):
    declare(db)
    child = intent(parent, "child", tool="holdfast.task", body=SECRET, declaration={"handler": "plan"} | options)
    commit(db, parent, intents=[child])
    [run] = claim(db)
    return run


def eventful_task(db, task="t"):
    """Two runs and a child of two links, which leave rows in every run table and SECRET in every payload. Returns the last run."""
    stale = start(db, task, input=SECRET, labels=SECRET, concurrency_key="k")
    db.expire(stale.run_id)
    [run] = db.acquire("pod", stale.run_id)
    db.commit({"run_id": run.run_id, "owner": "pod", "epoch": stale.epoch, "revision": stale.revision})
    for signal_id in ("read", "unread"):
        signal(db, task=task, signal_id=task + signal_id, payload=SECRET)
    commit(db, run, checkpoint=SECRET, journal=[SECRET], signals=[task + "read"])
    claimed = dispatch(db, run)
    answered(db, claimed, result=SECRET, evidence={"body": SECRET})
    converge(db, {"operation_id": claimed.operation_id, "result": [SECRET]})
    successor = {"run_id": str(db.one("SELECT @schema@.new_run_id()")), "input": SECRET}
    db.commit(item(spawn(db, run), "pod", finish="succeeded", next=successor), dispatcher="d")
    finish(db, claim(db)[0])
    finish(db, run, "failed")
    call(db, "admin_rollback", task=task, by="ann")
    drain(db)
    db.retry(task=task, resume=True, new_run_id=db.one("SELECT @schema@.new_run_id()"))
    last = finish(db, claim(db)[0])
    publish(db)
    return last


def buffers(db, statement):
    for _ in range(3):  # plans it, and marks dead index entries
        [explained] = db.one(f"EXPLAIN (ANALYZE, BUFFERS, FORMAT JSON) {statement}")
    return explained["Plan"]["Shared Hit Blocks"] + explained["Plan"]["Shared Read Blocks"]


def dump(db):
    """Every table's rows, as text."""
    tables = db.one("SELECT array_agg(tablename::text) FROM pg_tables WHERE schemaname = '@schema@'")
    return {t: set(db.one(f"SELECT ARRAY(SELECT to_jsonb(x)::text FROM @schema@.{t} x)")) for t in tables}


@contextlib.contextmanager
def transaction(db):
    """Another session, whose locks are held until the block ends."""
    with contextlib.closing(db.another()) as other:
        other.begin()
        yield other
        other.end()


def race(db, first, second):
    """Calls second(db), which must block on first(another session). Returns both results."""
    with concurrent.futures.ThreadPoolExecutor(1) as threads, transaction(db) as other:
        pid, won = db.connection.info.backend_pid, first(other)
        waiting = threads.submit(second, db)
        wait_until(lambda: waiting.done() or other.one("SELECT pg_blocking_pids(%s)", pid), 60, "a lock wait")
        assert not waiting.done(), waiting.result()
    return won, waiting.result()
