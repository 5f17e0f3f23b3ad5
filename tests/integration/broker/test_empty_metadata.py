"""A pod goes on after Kafka has listed no brokers, which makes librdkafka 2.10 and later forget them all."""

import pytest

from tests.integration.broker.kafka_pods import current_librdkafka, published, start
from tests.lib.empty_metadata import EmptyMetadata
from tests.lib.stack import HOST, wait_until

pytestmark = pytest.mark.full


def test_a_pod_finds_the_brokers_again(new_site, kafka, tmp_path):
    environment = current_librdkafka()
    with EmptyMetadata(kafka) as proxy, new_site(tmp_path) as site:
        site.overrides |= {
            "kafka.bootstrap.servers": proxy.bootstrap,
            "kafka.topic.metadata.refresh.interval.ms": 200,
            "kafka.metadata.max.age.ms": 60_000,
        }
        start(site, **environment, HOLDFAST_ADMIN_LISTEN=f"{HOST}:{site.port}")
        for count in (1, 2, 3):
            if count > 1:
                proxy.hide_brokers(clients=4)
            site.submit(f"t{count}", "noop")
            site.produce("tasks", "bad", "not a task")
            assert published(site, count) == [f"t{n + 1}" for n in range(count)]
            site.read("dead-letters", count)
        wait_until(lambda: 'holdfast_outage{dependency="kafka"} 0' in site.get("/metrics"), 60, "no outage", every=1)
        site.assert_clean_exit()
