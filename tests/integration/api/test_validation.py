"""Kafka records, HTTP, SQL, schedules and child tasks accept and refuse the same generated fields."""

import json
import random

import psycopg
import pytest
from confluent_kafka import Producer
from psycopg.types.json import Jsonb

from tests.lib.stack import wait_until

pytestmark = pytest.mark.full
CASES = 240
ODD = ' \t\n\x1f\x7f\x85\x9f\xa0é\u2028\u202e\u202f\u2066\u2069\ufeff😀/"\\:$'
OF_SCHEDULE = {"handler", "tenant_id", "input", "priority", "max_attempts"}
OF_CHILD = {"handler", "input", "priority", "max_attempts", "concurrency_key", "concurrency_limit"}


def text(rng, limit):
    length = rng.choice([0, 1, 5, 5, limit - 1, limit, limit + 1])
    letters = rng.choices(rng.choice(["ab", "ab_.:-", "aé", "😀"]), k=length)
    if letters and rng.random() < 0.5:
        letters[rng.choice([0, -1, length // 2])] = rng.choice(ODD)
    return "".join(letters)


def near(rng, *limits):
    return rng.choice(limits) + rng.choice([-1, 0, 1])


def moment(rng):
    day = rng.choice(["0001-01-01T00:00:00", "1969-12-31T23:59:59", "2300-01-01T00:00:00", "9999-12-31T23:59:59"])
    return day + rng.choice(["Z", "-05:00", "+14:00"])


def labels(rng):
    many = {f"l{n}": "v" for n in range(near(rng, 32))}
    return rng.choice([many, {text(rng, 320): "v"}, {"l": text(rng, 256)}, {"l": 1}, ["l"]])


FIELDS = {
    "handler": lambda rng: rng.choice(["job", "typo", "", "job "]),
    "tenant_id": lambda rng: text(rng, 64),
    "task_id": lambda rng: text(rng, 200),
    "input": lambda rng: rng.choice([{}, {text(rng, 9): text(rng, 9)}, [], "text", 1]),
    "priority": lambda rng: near(rng, -1000, 0, 1000),
    "max_attempts": lambda rng: near(rng, 1, 1000),
    "concurrency_key": lambda rng: text(rng, 200),
    "concurrency_limit": lambda rng: near(rng, 1, 1000000),
    "not_before": moment,
    "deadline": moment,
    "labels": labels,
}


def generate(rng):
    names = rng.choice(
        [[name] for name in FIELDS] + [["not_before", "deadline"], ["concurrency_key", "concurrency_limit"]]
    )
    return {name: FIELDS[name](rng) for name in names}


def spelled_out(fields):
    """Applies the conveniences that only records have: zero values mean "absent", and a label may be a number."""
    unset = {"input": [[]], "priority": [], "handler": [], "task_id": [], "labels": []}
    kept = {k: v for k, v in fields.items() if v not in unset.get(k, ["", 0, "0001-01-01T00:00:00Z"])}
    return kept | ({"labels": {"l": "1"}} if kept.get("labels") == {"l": 1} else {})


def by_sql(db, fields):
    fields = {"handler": "job"} | spelled_out(fields)
    arguments = ", ".join(f"{name} => %s" for name in fields)
    values = [Jsonb(value) if name in ("input", "labels") else value for name, value in fields.items()]
    try:
        with db.transaction(force_rollback=True):
            db.execute(f"SELECT holdfast_v1.enqueue({arguments})", values)
    except psycopg.errors.InvalidParameterValue:
        return False
    return True


def by_schedule(db, fields):
    given = {"tenant_id": "default", "handler": "job", "input": {}} | spelled_out(fields)
    with db.transaction(force_rollback=True):
        [(outcome,)] = db.execute(
            "SELECT outcome FROM holdfast_v1.schedule_set(%s, 's', '@yearly', %s, %s, p_priority => %s, p_max_attempts => %s)",
            [
                given["tenant_id"],
                given["handler"],
                Jsonb(given["input"]),
                given.get("priority"),
                given.get("max_attempts"),
            ],
        )
    return outcome == "created"


def by_http(stack, n, fields):
    record = {"task_id": f"http-{n}", "handler": "job", "reason": "testing"} | fields
    if fields.keys() & {"tenant_id", "input"}:  # the API's schema has no zero values for these
        record = {name: value for name, value in record.items() if name not in fields} | spelled_out(fields)
    status = stack.send("POST", "/api/v1/tasks", json.dumps(record)).status
    assert status in (200, 201, 202, 400, 409), (status, fields)
    return status != 400


def by_kafka(stack, kafka, db, cases):
    """Returns the request IDs that were accepted, and the parents whose child was."""
    producer = Producer({"bootstrap.servers": kafka.bootstrap})
    records = []
    for n, fields in enumerate(cases):
        records.append({"task_id": f"kafka-{n}", "request_id": f"kafka-{n}"} | fields)
        if set(fields) <= OF_CHILD:
            decide = {"decision": "plan", "intents": [{"id": "c", "handler": "job"} | spelled_out(fields)]}
            records.append({"task_id": f"parent-{n}", "max_attempts": 1, "input": {"decide": decide}})
    for record in [*records, {"task_id": "last"}]:
        producer.produce(stack.facts["topic_prefix"] + "tasks", json.dumps({"handler": "job"} | record), partition=0)
    assert producer.flush(60) == 0
    stack.await_run("last", "succeeded")
    ended = "SELECT count(*) FROM holdfast.agent_runs WHERE task_id ^@ 'parent-' AND status IN ('succeeded', 'failed')"
    wait_until(lambda: db.execute(ended).fetchone()[0] == len(records) - len(cases), 120, "the parents have ended")
    wait_until(lambda: stack.call("getStatus")["lag"] == 0, 60, "every record is answered")
    rows = db.execute(
        "SELECT substr(request_key, 3) FROM holdfast.requests WHERE outcome <> 'invalid' UNION ALL "
        "SELECT r.task_id FROM holdfast.child_runs c JOIN holdfast.agent_runs r ON r.run_id = c.parent_run_id"
    )
    return {name for (name,) in rows}


def test_every_way_to_submit_has_the_same_rules(stack, kafka):
    rng = random.Random(25)
    cases = [generate(rng) for _ in range(CASES)]
    differing, valid = [], 0
    with psycopg.connect(stack.dsn, autocommit=True) as db:
        accepted = by_kafka(stack, kafka, db, cases)
        for n, fields in enumerate(cases):
            answers = {"kafka": f"kafka-{n}" in accepted, "sql": by_sql(db, fields), "http": by_http(stack, n, fields)}
            if set(fields) <= OF_SCHEDULE:
                answers["schedule"] = by_schedule(db, fields)
            if set(fields) <= OF_CHILD:
                answers["child"] = f"parent-{n}" in accepted
            valid += answers["kafka"]
            if len(set(answers.values())) > 1:
                differing.append(f"{answers} for {fields!a:.200}")
    assert not differing, "\n".join(differing)
    assert CASES / 4 < valid < CASES * 3 / 4
