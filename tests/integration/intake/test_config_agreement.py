"""Pods whose sources and settings differ, as during a deploy."""

import json
import signal
import subprocess

import pytest
from confluent_kafka import Producer

from tests.lib.installation import STALL_TOLERANT
from tests.lib.pod import Pod
from tests.lib.stack import freeze, wait_until

SOURCE = """
[handler.{0}]
kind = command
command = echo 1
[source.{0}]
topic = {1}
handler = {0}
ordered = false
task_id = /id
task_id_prefix = {0}-
filter = /type
filter_value = {0}
"""


@pytest.fixture
def site(new_site, tmp_path):
    with new_site(tmp_path) as made:
        yield made


@pytest.mark.full
def test_a_source_that_only_one_pod_has_loses_no_event(site):
    topic = site.topic("orders")
    site.create_topics("orders", partitions=4)
    created, paid = (SOURCE.format(kind, topic) for kind in ("created", "paid"))
    old = site.full_pod(site.write_config(STALL_TOLERANT + created, "old"))
    producer = Producer({"bootstrap.servers": site.kafka.bootstrap})

    def send(kind, numbers):
        for n in numbers:
            producer.produce(topic, json.dumps({"type": kind, "id": n}), partition=n % 4)
        assert producer.flush(60) == 0

    def stored(kind):
        return site.db.one("SELECT count(*) FROM @schema@.agent_runs WHERE task_id ~ %s", f"^{kind}-")

    send("created", range(4))
    wait_until(lambda: stored("created") == 4, 60, "the old pod reads every partition")
    config = site.write_config(STALL_TOLERANT + created + paid + "[privacy]\nmask = /card\n", "new")
    freeze(old.pid)  # otherwise it can apply the new source before the new pod has to wait
    site.db.sql("UPDATE @schema@.pod_reports SET expires_at = now() + interval '1 hour' RETURNING pod")
    new = Pod("new", site.full_pod(config).log)
    new.await_events("ingest.waits_for_pods")
    assert not new.events("ingest.sources_agreed")
    old.send_signal(signal.SIGCONT)
    new.await_events("ingest.sources_agreed")
    send("paid", range(100))
    send("ignored", range(4))
    wait_until(lambda: stored("paid") == 100, 60, "every event of the new source is a task")
    assert stored("ignored") == 0

    def verdict():
        [check] = [c for c in site.doctor_checks(config=config) if c["check"] == "pods.config"]
        return check["result"], check["says"]

    assert verdict() == ("warn", "pods differ in privacy.mask: p1 against p2; sources: p1 against p2")
    assert "privacy.mask: p1 against p2; sources: p1 against p2" in site.cli("status", config=config, code=None)
    old.terminate()
    assert old.wait(60) == 0
    assert verdict() == ("ok", "the live pods agree")


@pytest.mark.parametrize(
    ("time", "code"),
    [
        ("2025-01-01 00:00:00Z", 0),
        ("2025-01-01T00:00:00.250+01:00", 0),
        ("2025-01-01 09:30 +0100", 0),
        ("2025-01-01 00:00:00", 2),
        ("2025-02-30 00:00:00Z", 2),
    ],
)
def test_start_time_accepts_common_forms(build, time, code):
    settings = [f"--set=source.s.{option}" for option in ("topic=t", "handler=plan", f"start_time={time}")]
    done = subprocess.run(
        [f"{build}/cli/holdfast", "config", "print", *settings], capture_output=True, text=True, check=False
    )
    assert done.returncode == code, done.stderr
