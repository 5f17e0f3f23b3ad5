"""A recovery: what begins it, what one of many rows costs, and that it comes to its end."""
import pytest
from confluent_kafka import Producer

from tests.lib.installation import SHARDS
from tests.integration.relay.relay_events import ONLY_RELAY, QUICK, bring_back, drained, identity, outbox, publish_all, published
from tests.lib.stack import wait_until


def found_in_kafka(house, count, size):  # noqa: F811
    """Rows of shard 0 that were published, as only a recovery can find out."""
    house.db.sql("INSERT INTO @schema@.outbox_events (seq, event_id, shard, tenant_id, task_id, type, timeline, at, body) "
                 "SELECT nextval('@schema@.outbox_seq'), gen_random_uuid(), 0, 'default', 't', 'step.big', 1, clock_timestamp(), "
                 "jsonb_build_object('text', repeat('x', %s)) FROM generate_series(1, %s)", size, count)
    producer = Producer({"bootstrap.servers": house.kafka.bootstrap})
    for event_id in outbox(house):
        producer.produce(house.topic("results"), key="t", value="{}", headers={"ce_id": event_id})
    assert producer.flush(60) == 0
    house.db.sql("INSERT INTO @schema@.relay_positions (shard, doubted) VALUES (0, true) "
                 "ON CONFLICT (shard) DO UPDATE SET doubted = true")


@pytest.mark.full
@pytest.mark.parametrize("other", [{"system_identifier": "1"}, {"timeline": 0}], ids=["system", "earlier_timeline"])
def test_an_identity_of_another_history_is_no_memory(house, other):  # noqa: F811
    """Its batch number is the one that an ordinary start looks for; the rows are back, and Kafka has them."""
    expected = publish_all(house)
    bring_back(house)
    for shard in range(SHARDS):
        identity(house, shard, **other)
    pod = house.pod(ONLY_RELAY, QUICK)
    drained(house)
    published(house, expected)
    wait_until(lambda: sum(e["found_in_kafka"] for e in pod.events("relay.recovered")) == len(expected), 60, "all were found")
    pod.stop()


@pytest.mark.full
def test_a_recovery_goes_on_where_a_locked_row_stopped_it(house):  # noqa: F811
    found_in_kafka(house, 10100, 1)  # more than are deleted at a time
    somebody = house.db.another()
    somebody.begin()
    somebody.sql("SELECT FROM @schema@.outbox_events ORDER BY seq DESC LIMIT 1 FOR UPDATE")
    pod = house.pod(ONLY_RELAY, QUICK)
    wait_until(lambda: len(outbox(house)) == 100, 60, "the first ones are deleted")
    tries = len(pod.events("relay.recovery_start"))
    wait_until(lambda: len(pod.events("relay.recovery_start")) > tries + 2, 60, "it tries again")
    assert not [e for e in pod.events("relay.recovered") if e["shard"] == 0], "it is not done"
    somebody.end()
    somebody.close()
    drained(house)
    wait_until(lambda: [e["found_in_kafka"] for e in pod.events("relay.recovered") if e["shard"] == 0] == [10100], 60,
               "it has deleted each once")
    pod.stop()


@pytest.mark.full
def test_a_recovery_reads_no_bodies(house):  # noqa: F811
    """There may be gigabytes of them, and it only wants to know which events there are."""
    found_in_kafka(house, 400, 500000)
    pod = house.pod(ONLY_RELAY, QUICK)
    drained(house)
    wait_until(lambda: [e["found_in_kafka"] for e in pod.events("relay.recovered") if e["shard"] == 0] == [400], 60, "it says so")
    with open(f"/proc/{pod.process.pid}/status", encoding="ascii") as status:
        [peak] = [int(line.split()[1]) for line in status if line.startswith("VmHWM:")]
    assert peak < 120 * 1024, "the bodies alone are 200 MB"
    pod.stop()
