"""A shard of the relay: who holds it, and the identity by which its next holder knows what was published."""
import pytest
from confluent_kafka import Producer

from tests.lib.installation import SHARDS
from tests.integration.relay.relay_events import ONLY_RELAY, QUICK, SHORT, drained, outbox, published, relays_all_shards, runs
from tests.lib.stack import wait_until


def refused(house):  # noqa: F811
    """Of a record that is too large, without a value: a start takes no notice of it."""
    told = []
    producer = Producer({"bootstrap.servers": house.kafka.bootstrap})
    producer.produce(house.topic("relay"), key="k" * 200, on_delivery=lambda error, _: told.append(error))
    producer.flush(60)
    return told and told[0] is not None


@pytest.mark.full
def test_no_event_is_published_without_the_identity_of_its_batch(house):  # noqa: F811
    pod = house.pod(ONLY_RELAY, SHORT)
    wait_until(lambda: relays_all_shards(pod), 60, "both have started")
    house.set_topic("relay", "max.message.bytes", "100")  # less than any identity needs
    wait_until(lambda: refused(house), 60, "Kafka has the setting")
    runs(house, 2)
    expected = outbox(house)
    wait_until(lambda: len(pod.events("relay.batch_aborted")) > 2, 60, "it tries")
    assert house.read("results", 0, settle=True) == []
    house.set_topic("relay", "max.message.bytes", "1000000")
    drained(house)
    published(house, expected)
    pod.stop()


@pytest.mark.full
def test_a_shard_lost_while_the_gate_is_closed_is_known_to_be_lost(house):  # noqa: F811
    """A pod that went on counting it to its share would not take those that the gate waits for."""
    pod = house.pod(ONLY_RELAY, QUICK)
    wait_until(lambda: pod.health()["shards_held"] == SHARDS, 60, "it has all")
    house.db.sql("SELECT FROM @iface@.gate_close('test', 'test')")

    def taken():  # by somebody who renews it
        house.db.sql("UPDATE @schema@.service_leases SET owner = 'other', expires_at = clock_timestamp() + interval '400 ms', "
                     "epoch = epoch + (owner IS DISTINCT FROM 'other')::integer WHERE name = 'shard:0'")
        return pod.health()["shards_held"] == SHARDS - 1
    wait_until(taken, 60, "it knows that another one has it")
    wait_until(lambda: pod.health()["shards_held"] == SHARDS, 60, "it takes it again")
    pod.stop()
