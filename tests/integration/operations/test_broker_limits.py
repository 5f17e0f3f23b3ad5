"""A broker that throttles a pod, or lacks its group protocol, is reported as such."""

import json
import os
import subprocess
from pathlib import Path

import confluent_kafka
import pytest

from tests.lib.installation import Installation
from tests.lib.stack import Kafka, wait_until

pytestmark = [pytest.mark.full, pytest.mark.timeout(600)]


@pytest.fixture(scope="module")
def kafka():
    with Kafka(settings={"group.coordinator.rebalance.protocols": "classic"}) as server:
        yield server


@pytest.fixture
def site(build, postgres, kafka, tmp_path):
    with Installation(build, postgres, kafka, tmp_path) as made:
        made.config = made.write_config(made.admin_section() + "[kafka]\nclient.id = limited\n")
        yield made


def findings(site, *options):
    return {check["check"]: check for check in site.doctor_checks(*options) if check["result"] != "ok"}


def test_doctor_tries_the_configured_group_protocol(site, tmp_path):
    bundled = Path(confluent_kafka.__file__).parents[1] / "confluent_kafka.libs"
    (tmp_path / "librdkafka.so.1").symlink_to(next(bundled.glob("librdkafka-*")))
    site.environment["LD_LIBRARY_PATH"] = f"{tmp_path}:{bundled}"
    assert "kafka.consumer" not in findings(site)
    assert "cannot join" in findings(site, "--set", "kafka.consumer.group.protocol=consumer")["kafka.consumer"]["says"]


def test_a_quota_is_throttling_and_no_outage(site, kafka):
    quota = "--alter", "--client", "limited", "--add-config", "consumer_byte_rate=100000,producer_byte_rate=2000"
    words = "org.apache.kafka.tools.ConfigCommand", "--bootstrap-server", kafka.bootstrap, *quota
    subprocess.run(kafka._java("128m", *words), check=True)
    for n in range(100):
        site.submit(f"t{n}", "plan", steps=[], padding=os.urandom(40_000).hex())
    site.full_pod(site.config)
    scrapes = []

    def throttled():
        scrapes.append(site.get("/metrics"))
        status = json.loads(site.cli("status", "--json", code=None).splitlines()[0])
        assert status["outages"] == [] and 'holdfast_outage{dependency="kafka"} 1' not in scrapes[-1]
        return len(scrapes) >= 8 and [quota["direction"] for quota in status["throttled"]] == ["fetch", "produce"]

    wait_until(throttled, 180, "both quotas", every=2)
    assert 'holdfast_kafka_throttled{direction="fetch"} 1' in scrapes[-1]
    assert "holdfast_kafka_consumer_lag{" in scrapes[-1]
    assert findings(site, "--set", "kafka.client.id=doctor")["kafka.quota fetch"]["result"] == "warn"
