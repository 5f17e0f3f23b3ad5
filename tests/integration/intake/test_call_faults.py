"""Through kills, lost responses, a resend and cancellations, each call record's answer agrees with the service's record."""

import collections
import json
import random

import pytest
from confluent_kafka import Producer

from tests.lib.stack import wait_until

CALLS = 1000
CONFIG = """\
[tool.keyed]
url = {url}/idem/send?delay_ms=20
allow_private = true
capability = idempotency_key
retention_ms = 24h
timeout_ms = 5s
[tool.plain]
url = {url}/send?delay_ms=20
allow_private = true
capability = none
timeout_ms = 5s
"""
ENDS = ("run.succeeded", "run.failed", "run.cancelled")


def send(site, records):
    producer = Producer({"bootstrap.servers": site.bootstrap, "enable.idempotence": True})
    for record in records:
        producer.produce(site.topic("tasks"), json.dumps(record), record["task_id"])
    assert producer.flush(60) == 0


def answers(site):
    """The events that answer each task, in order."""
    found = collections.defaultdict(list)
    for record in site.read("results", 1, settle=True):
        event = json.loads(record.value())
        if event["type"] in (*ENDS, "operation.needs_decision"):
            found[event["task_id"]].append(event)
    return found


def possible_executions(event):
    if event["type"] in ("run.succeeded", "operation.needs_decision"):
        return {1} if event["type"] == "run.succeeded" else {0, 1}
    outcome = event["calls"][0]["outcome"] if event["calls"] else "not_sent"
    return {"succeeded": {1}, "in_doubt": {0, 1}, "refused": {0}, "not_sent": {0}}[outcome]


@pytest.mark.full
def test_each_call_gets_a_true_answer(new_site, tmp_path):
    chance = random.Random(7)
    with new_site(tmp_path, log_level="warn") as site:
        service = site.remote()
        for path in ("/idem/send", "/send"):
            service.script(path, *chance.choices(["ok", "close_after", "close_before"], [18, 1, 1], k=CALLS))
        config = CONFIG.format(url=service.url)
        pod = site.start_pod(config)
        calls = [
            {"type": "call", "task_id": f"c{n}", "tool": ("keyed", "plain")[n % 2], "request": {"n": n}}
            for n in range(CALLS)
        ]
        for part, first in enumerate(range(0, CALLS, 250)):
            records = calls[first : first + 250]
            for place in sorted(chance.sample(range(250), 25), reverse=True):
                records.insert(place + chance.choice([1, 40]), {"type": "cancel", "task_id": f"c{first + place}"})
            before = service.ledger()["requests"]
            send(site, records)
            wait_until(lambda before=before: service.ledger()["requests"] > before + 50, 120, "calls")
            if part % 2 == 0:
                pod.kill()
                pod = site.start_pod(config)
        send(site, calls)
        site.until(f"(SELECT count(*) >= {2 * CALLS} FROM @schema@.requests WHERE verb = 'submit')")
        wait_until(lambda: len(answers(site)) == CALLS, 180, "an answer for each call", every=3)

        executions = collections.Counter(json.loads(made["body"])["n"] for made in service.ledger()["executions"])
        found = answers(site)
        for n in range(CALLS):
            assert sum(event["type"] in ENDS for event in found[f"c{n}"]) <= 1
            assert all(executions[n] in possible_executions(event) for event in found[f"c{n}"]), found[f"c{n}"]
        assert not any(found[f"c{n}"][0]["type"] == "operation.needs_decision" for n in range(0, CALLS, 2))
        kinds = collections.Counter(events[0]["type"] for events in found.values())
        print(dict(kinds), executions.total())
        assert set(kinds) == {"run.succeeded", "run.cancelled", "operation.needs_decision"}
