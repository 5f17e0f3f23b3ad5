"""What is said later about an operation, over Kafka: it carries no authority, the ledger decides what it is worth."""
import json
import uuid

import pytest
from confluent_kafka.admin import NewTopic

from tests.lib.tool_config import http
from tests.lib.stack import wait_until

INBOUND = "[relay]\nenabled = false\n[dispatch]\ninterval_ms = 50\nretry_ms = 50\nretry_max_ms = 200\ncompletions = true"


@pytest.fixture
def house(house):
    house.create_topics("completions", partitions=1)
    return house


def test_a_completion_settles_and_forged_ones_are_dead_lettered(house):
    remote = house.remote()
    got = house.run_of("t1")
    [operation] = house.register(got, ["a"])
    pod = house.pod(INBOUND, http(remote, "/pay?fault=close_after"))
    row = house.await_status(operation, "unknown")
    run = str(got.run_id)
    good = {"operation_id": operation, "run_id": run, "request_digest": row.request_digest, "verdict": "succeeded",
            "remote_id": "c-1", "result": {"paid": 7}}
    stranger = f"default/{uuid.uuid4()}/a/1"
    bad = [
        dict(good, request_digest="sha256:" + "0" * 64),                              # another request
        dict(good, run_id=str(uuid.uuid4())),                                         # another run
        dict(good, operation_id=stranger, run_id=stranger.split("/")[1]),             # no such operation
        dict(good, verdict="maybe"),
        dict(good, surprise=1),
        dict(good, attempt=7),                                                        # no such attempt
    ]
    for one in bad:
        house.produce("completions", run, one)
    letters = house.read("dead-letters", len(bad), timeout=60)
    reasons = sorted(dict(letter.headers())["reason"].decode() for letter in letters)
    assert reasons == ["digest_mismatch", "invalid", "invalid", "invalid", "missing", "missing"]
    assert house.db.operation(operation).status == "unknown", "nothing forged moved it"

    house.produce("completions", run, good)
    house.produce("completions", run, good)
    row = house.await_status(operation, "succeeded")
    assert row.remote_id == "c-1" and row.result == {"paid": 7}
    assert house.db.run(got.run_id).woke_reason == "operations"

    house.produce("completions", run, dict(good, verdict="failed_final"))
    wait_until(lambda: "contradiction" in [e.kind for e in house.evidence(operation)], 60, "the contradiction is kept")
    assert house.db.operation(operation).status == "succeeded", "a settled operation is not overwritten"
    pod.stop()


@pytest.mark.full
def test_a_refused_completion_is_not_done_before_its_dead_letter_is_there(house):
    remote = house.remote()
    [operation] = house.register(house.run_of("t1"), ["a"])
    pod = house.pod(INBOUND, http(remote, "/pay?fault=close_after"))
    row = house.await_status(operation, "unknown")
    good = {"operation_id": operation, "run_id": str(row.run_id), "request_digest": row.request_digest, "verdict": "succeeded"}
    letters = house.topic("dead-letters")
    house.admin.delete_topics([letters])[letters].result(30)
    wait_until(lambda: letters not in house.admin.list_topics(timeout=10).topics, 60, "Kafka takes none")
    house.produce("completions", "one key", dict(good, surprise=1))
    house.produce("completions", "one key", good)
    house.await_status(operation, "succeeded")  # what is behind it does not wait
    pod.stop()                                  # commits what is done
    house.admin.create_topics([NewTopic(letters, 1, 1)])[letters].result(30)
    again = house.pod(INBOUND, http(remote, "/pay"))
    [letter] = house.read("dead-letters", 1, timeout=60)
    assert json.loads(letter.value())["surprise"] == 1
    again.stop()
