"""What Kafka had before a deadline wins the wait, through an outage of the pods and the Schema Registry."""

import contextlib
import json
import signal
import subprocess
import time

import pytest

import holdfast
from tests.lib.schema_registry import Registry
from tests.lib.stack import wait_until
from tests.sdk.cluster import APPS, PATIENCE, python_worker, run, with_worker

pytestmark = pytest.mark.timeout(600)
WAITS = ("keyed", "plain", "race", "busy")


@pytest.fixture(scope="module")
def registry():
    with contextlib.closing(Registry()) as registry:
        yield registry


@pytest.fixture(scope="module")
def cluster(new_site, tmp_path_factory, python_site, registry):
    worker = python_worker(python_site, APPS / "held_timeouts.py")
    with new_site(tmp_path_factory.mktemp("held"), with_worker, worker, shipped_settings=True) as made:
        made.create_topics("payments")
        source = {
            "topic": made.topic("payments"),
            "format": "avro",
            "action": "event",
            "event": "paid",
            "event_key": "key",
        }
        made.settings |= {f"source.payments.{name}": value for name, value in source.items()}
        made.settings |= {"schema_registry.url": registry.url}
        made.start().await_events("pod.running", PATIENCE)
        yield made


def test_a_duplicate_for_another_handler_is_refused(cluster):
    assert cluster.client.submit("nap", {"until": 1}, task_id="taken").result(PATIENCE) == "timeout"
    refusal = 'already exists with handler "nap", not "race"'
    with pytest.raises(holdfast.TaskFailed, match=f"rejected.*{refusal}"):
        cluster.client.submit("race", task_id="taken").result(PATIENCE)
    done = subprocess.run(
        cluster.command("submit", "--handler", "race", "--task", "taken", "--dedup", "task_id", "--wait"),
        capture_output=True,
        text=True,
    )
    assert (done.returncode, refusal in done.stderr) == (1, True), done
    wait_until(
        lambda: "already exists with handler" in run(*cluster.command("dlq", "list", "--json")),
        PATIENCE,
        "the dead letter",
    )
    assert cluster.client.task("taken").result(PATIENCE) == "timeout"


def test_only_what_kafka_had_in_time_wins(cluster, registry):
    def send(when):
        cluster.produce("payments", when, b"\0" + schema["id"].to_bytes(4, "big") + b"\0", 0)
        for kind in WAITS[1:]:
            cluster.client.signal(f"{kind}-{when}", "go")
        for _ in range(10):
            cluster.client.signal("window", "go")

    def waiting(task):
        shown = run(*cluster.command("show", task, "--json"))
        return json.loads(shown)["runs"][0]["waiting"] or {}

    schema = registry.add("payments", {"type": "record", "name": "Paid", "fields": [{"name": "n", "type": "int"}]})
    registry.fault = (503, {})
    until = time.time() + 20
    tasks = {
        (kind, when): cluster.client.submit(kind, {"key": when, "until": until}, task_id=f"{kind}-{when}")
        for kind in WAITS
        for when in ("early", "late")
    }
    nap = cluster.client.submit("nap", {"until": until})
    window = cluster.client.submit("window", {"until": until}, task_id="window")
    started = "SELECT count(*) = 10 FROM @schema@.agent_runs WHERE open_waits IS NOT NULL"
    wait_until(lambda: cluster.db.one(started), PATIENCE, "the waits")
    cluster.pods[-1].signal(signal.SIGKILL)
    cluster.pods[-1].wait(PATIENCE)
    send("early")
    assert time.time() < until - 5, "the machine was too slow to send the records in time"
    wait_until(lambda: time.time() > until + 2, PATIENCE, "the deadline")
    send("late")

    pod = cluster.start()
    assert nap.result(PATIENCE) == "timeout"
    for kind in WAITS[1:]:
        assert (kind, tasks[kind, "early"].result(PATIENCE), tasks[kind, "late"].result(PATIENCE)) == (
            kind,
            "signal",
            "timeout",
        )
    assert window.result(PATIENCE) == 10
    assert waiting("keyed-early")["topic"] == cluster.topic("payments")
    registry.fault = None
    assert [tasks["keyed", when].result(PATIENCE) for when in ("early", "late")] == ["signal", "timeout"]
    assert pod.events("timeout.forced") == []
