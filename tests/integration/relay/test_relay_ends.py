"""Kafka forgets to end a transaction where a partition has no leader at that instant. Here that is one partition of the
result topic, whose only replica is on a second broker; all the rest is on the first."""
import pytest
from confluent_kafka.admin import NewTopic

from tests.lib.installation import SHARDS
from tests.integration.relay.relay_events import ONLY_RELAY, drained, outbox, published, runs
from tests.lib import stack
from tests.lib.raw_kafka import identity_of
from tests.lib.stack import wait_until

ONE_LANE = "[relay]\nlanes = 1\nshard_ttl_ms = 500\ntransaction_timeout_ms = 60000"
FIRST_BATCH = 16  # FIRST_LIMIT in relay.c


@pytest.fixture(scope="module")
def kafka():
    with stack.Kafka() as first:
        identity_of(first.bootstrap, "first")  # the coordinators' own topic is made, and lives here
        yield first


@pytest.fixture(scope="module")
def second(kafka):
    settings = {"process.roles": "broker", "node.id": 2, "controller.quorum.voters": kafka.settings["controller.quorum.voters"]}
    server = stack.Kafka(settings=settings)
    server.settings["listeners"] = server.settings["advertised.listeners"]
    with server:
        yield server


@pytest.fixture
def split(house, second):  # noqa: F811
    """Everything is on the first broker but partition 1 of the results."""
    def there():
        return len(house.admin.list_topics(timeout=10).brokers) == 2
    wait_until(there, 60, "both brokers are there")
    for name, places in (("results", [[1], [2]]), ("relay", [[1]] * SHARDS)):
        topic = house.topic(name)
        house.admin.delete_topics([topic])[topic].result(30)
        wait_until(lambda topic=topic: topic not in house.admin.list_topics(timeout=10).topics, 30, "the topic is gone")
        config = {"message.timestamp.type": "LogAppendTime"} if name == "results" else {"cleanup.policy": "compact"}
        house.admin.create_topics([NewTopic(topic, len(places), replica_assignment=places, config=config)])[topic].result(30)
    yield house
    if not second.alive():
        second.start()


def in_flight(house):  # noqa: F811
    """A pod with a transaction whose events are in both partitions, and whose end has not been asked for."""
    first = house.pod(ONLY_RELAY, ONE_LANE)
    runs(house, SHARDS)
    drained(house)
    first.stop()  # its batches are known to be deleted: what comes now is an ordinary start
    before = {name: house.written(name) for name in ("results", "relay")}

    def added(name):
        return [now - then for now, then in zip(house.written(name), before[name])]
    runs(house, 16, steps=1)
    house.arm("relay.before_kafka_commit", "hold")
    pod = house.pod(ONLY_RELAY, ONE_LANE)
    house.await_reached("relay.before_kafka_commit", 60)
    # Each batch has one identity. An event that is still unsent when its broker stops would abort the batch.
    wait_until(lambda: 0 < sum(added("results")) == FIRST_BATCH * sum(added("relay")), 60, "all events are written")
    assert all(added("results")), "both have some of it"
    return pod, outbox(house)


@pytest.mark.full
def test_events_that_are_committed_and_not_ended_are_not_lost(split, second):
    house = split
    pod, expected = in_flight(house)
    second.stop(patience=60)  # killed, it would leave its partition a leader
    house.disarm("relay.before_kafka_commit", "hold")
    wait_until(lambda: pod.events("relay.delete_waits"), 60, "it asks")
    assert outbox(house), "the rows wait"
    second.start()
    wait_until(lambda: [e for e in pod.events("relay.restarts_shard") if e["step"] == "readable"], 60, "it has not ended")
    drained(house)
    published(house, expected, more=True)
    assert sum(e["found_in_kafka"] for e in pod.await_events("relay.recovered")) > 0, "some of the batch had ended"
    pod.stop()
    # The identity of that batch says no longer that all of it was published.
    other = house.pod(ONLY_RELAY, ONE_LANE)
    expected |= outbox(house)
    runs(house, 2)
    drained(house)
    published(house, expected, more=True)
    other.stop()


@pytest.mark.full
def test_events_that_are_aborted_and_not_ended_are_not_published_twice(split, second):
    house = split
    pod, expected = in_flight(house)
    pod.kill()
    second.stop(patience=60)  # killed, it would leave its partition a leader
    for shard in range(SHARDS):
        identity_of(house.kafka.bootstrap, f"{house.topic('relay')}-{shard}")  # aborts, as the next start does
    house.disarm("relay.before_kafka_commit", "hold")
    second.start()
    other = house.pod(ONLY_RELAY, ONE_LANE)
    drained(house)
    published(house, expected, more=True)
    other.stop()
