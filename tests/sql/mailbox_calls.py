"""Calls that fill a task's mailbox, run it and look at it."""

import uuid

from database import arrays, item
from workflow_calls import call

START = {
    name: ("p_" + name, kind)
    for kind, names in {
        "text": "tenant task key digest source by signal_id name handler traceparent tracestate concurrency_key",
        "boolean": "own_key is_input",
        "uuid": "run_id",
        "jsonb": "payload input labels",
        "integer": "priority max_attempts concurrency_limit",
        "timestamptz": "not_before deadline",
    }.items()
    for name in names.split()
}


def start_record(id, **fields):
    """As from a source: the payload is also the input."""
    record = {"tenant": "default", "key": id, "own_key": True, "digest": "d", "source": "t/0/1/x", "signal_id": id}
    record |= {"task": "t", "name": "item", "handler": "plan", "run_id": uuid.uuid4()}
    return record | {"payload": {"id": id}, "input": {"id": id}} | fields


def send(db, *ids, **fields):
    return db.call("signal_or_start", **arrays(START, [start_record(id, **fields) for id in ids]))


def take(db):
    [run] = db.claim("pod")
    return run


def shown(run):
    return [signal["signal_id"] for signal in run.signals or ()]


def step(db, run, **fields):
    [done] = db.commit(item(run, "pod", **fields), dispatcher="d")
    assert done.outcome == "ok", done
    run.revision = done.revision
    return done


def end(db, run, *consumed, status="succeeded", **fields):
    return step(db, run, finish=status, output={}, signals=list(consumed), **fields)


def listed(db, **query):
    return call(db, "admin_signals", limit=1000, **query)["items"]


def states(db, task="t"):
    """By signal ID: waiting, consumed, or the reason for which it was set aside."""
    return {signal["signal_id"]: signal["reason"] or signal["state"] for signal in listed(db, task=task)}


def move(db, to, *ids, **query):
    return call(db, "admin_move_signals", task="t", to=to, signal_ids=list(ids), **query)


def stalled(db):
    return db.one("SELECT count FROM @iface@.mailbox_stats() WHERE reason IS NULL")
