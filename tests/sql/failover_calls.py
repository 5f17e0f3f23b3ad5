"""The calls of a recovery from Kafka."""

import time
import uuid

from psycopg.types.json import Jsonb


def ask(db, function, **query):
    return db.one(f"SELECT document FROM @iface@.{function}(%s)", Jsonb(query))


def ago(seconds):
    return int((time.time() - seconds) * 1000)


def run_id(db, seconds=10):
    return db.one("SELECT @schema@.hashed_run_id(%s, %s)", ago(seconds), str(uuid.uuid4()))


def ended(run, ending="succeeded", task="t"):
    facts = {"tenant_id": "default", "task_id": task, "epoch": 3, "revision": 7, "at_ms": ago(5), "result": {"n": 1}}
    return {"run_id": str(run), "ending": ending} | facts


def recover(db, runs=(), calls=(), all_claims=True):
    db.sql("SELECT @iface@.gate_close('test', 'restored', true)")
    for _ in range(2):  # as after an interruption
        ask(db, "failover_record", runs=list(runs), calls=list(calls))
        step = {}
        while step := ask(db, "failover_apply", all_claims=all_claims, **step):
            pass
    assert db.one("SELECT outcome FROM @iface@.gate_open('test', 'recovered', p_pods_ended => true)") == "ok"
