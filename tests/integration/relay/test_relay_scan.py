"""A shard's start finds out what is published by reading the topic, from its bookmark."""

import signal
import socket

import pytest
from confluent_kafka import Consumer, TopicPartition
from confluent_kafka.admin import NewTopic

from tests.integration.relay.relay_events import (
    ONLY_RELAY,
    QUICK,
    create,
    drained,
    identity,
    only_routes,
    outbox,
    publish,
    published,
    runs,
    task_of,
    values,
)
from tests.lib.installation import Installation, item
from tests.lib.proxy import HOST, Wire
from tests.lib.raw_kafka import HangingTransaction
from tests.lib.stack import Kafka, free_port, wait_until

ROUTE = 1000  # the first route's shard


def finish(house, partition=0):
    """A run of shard 0, with two events."""
    house.db.commit(item(house.run_of(task_of(house, 0, partition)), "test/1", finish="succeeded", output={}))


def await_bookmark(house, shard=0, topic="results"):
    query = "SELECT bookmark -> 'offsets' AS offsets FROM @schema@.relay_positions WHERE shard = %s"
    wait_until(
        lambda: [house.written(topic)] == [row.offsets for row in house.db.sql(query, shard)],
        60,
        "the bookmark is at the end",
    )


def settle(house, shard=0, topic="results"):
    """Publishes what waits, and leaves a bookmark behind it. Returns the event IDs."""
    expected = outbox(house)
    pod = house.pod(ONLY_RELAY, QUICK)
    drained(house)
    await_bookmark(house, shard, topic)
    pod.stop()
    return expected


def die_after_commit(house):
    house.arm("relay.after_kafka_commit", "die")
    assert house.pod(ONLY_RELAY, QUICK).wait() == -signal.SIGKILL


def take_over(house, shard=0):
    """Returns the log line of the scan."""
    pod = house.pod(ONLY_RELAY, QUICK)
    drained(house)
    pod.stop()
    [scan] = [line for line in pod.events("relay.scanned") if line["shard"] == shard]
    return scan


def forge_identity(house, shard=0, **members):
    """As if a late marker had committed the identity of all waiting rows, and none of their events."""
    rows = house.db.sql("SELECT seq, event_id FROM @schema@.outbox_events WHERE shard = %s ORDER BY seq", shard)
    batch = house.db.one("SELECT last_batch + 1 FROM @schema@.relay_positions WHERE shard = %s", shard)
    identity(house, shard, batch=batch, events=[[row.seq, str(row.event_id)] for row in rows], **members)


def test_a_takeover_reads_only_what_follows_the_bookmark(house):
    runs(house, 4)
    expected = settle(house)
    finish(house)
    expected |= outbox(house)
    die_after_commit(house)
    scan = take_over(house)
    assert (scan["from_bookmark"], scan["records"], scan["found_in_kafka"]) == (True, 2, 2)
    published(house, expected)


@pytest.mark.full
def test_a_shard_starts_without_a_bookmark_that_it_cannot_read(house):
    runs(house, 4)
    expected = settle(house)
    finish(house)
    expected |= outbox(house)
    die_after_commit(house)
    house.db.sql("ALTER TABLE @schema@.relay_positions RENAME bookmark_cluster TO damaged")
    scan = take_over(house)
    assert (scan["from_bookmark"], scan["found_in_kafka"]) == (False, 2)
    published(house, expected)


@pytest.mark.full
def test_an_idle_shard_moves_its_bookmark_past_the_records_of_others(house):
    finish(house)
    pod = house.pod(ONLY_RELAY, QUICK)
    await_bookmark(house)
    house.produce("results", "other", "{}", partition=1)
    await_bookmark(house)
    pod.stop()


@pytest.mark.full
def test_the_bookmark_waits_for_the_delete(house):
    finish(house)
    expected = settle(house)
    finish(house)
    expected |= outbox(house)
    with house.db.another().connection as locker, locker.transaction():
        locker.execute("SELECT FROM holdfast.outbox_events FOR UPDATE")
        pod = house.pod(ONLY_RELAY, QUICK)
        house.read("results", len(expected))
        await_bookmark(house, shard=1)  # the idle shard's has passed the batch
        pod.kill()
    assert take_over(house)["found_in_kafka"] == 2
    published(house, expected)


@pytest.mark.full
def test_an_identity_without_its_events_deletes_nothing(house):
    finish(house)
    expected = settle(house)
    finish(house)
    expected |= outbox(house)
    forge_identity(house)
    assert take_over(house)["found_in_kafka"] == 0
    published(house, expected)


@pytest.mark.full
def test_events_without_their_identity_are_not_repeated(house):
    finish(house)
    expected = settle(house)
    finish(house)
    expected |= outbox(house)
    die_after_commit(house)
    identity(house, 0)  # that of the last deleted batch
    assert take_over(house)["found_in_kafka"] == 2
    published(house, expected)


class LateMarker:
    """Withholds a commit marker, which the coordinator repeats. It arrives in the next transaction, which is then aborted."""

    def __init__(self, port):
        self.port, self.phase, self.marker = port, "start", None

    def between_brokers(self, message):
        if self.phase == "delay" and self.marker is None and message.kind == "api27":  # WriteTxnMarkers
            self.marker = message.tail
            return "before"
        return None

    def from_pod(self, message):
        if self.phase == "next" and message.kind == "EndTxn":
            self.phase = "silent"
            with socket.create_connection((HOST, self.port), timeout=30) as connection:
                connection.sendall(self.marker)
                assert connection.recv(4)
        if self.phase == "silent" and message.kind == "InitProducerId":
            self.phase = "over"
        return "blackhole" if self.phase == "silent" and message.kind == "EndTxn" else None


@pytest.mark.full
@pytest.mark.parametrize("policy", ["delete", "compact"])  # only for a compacted topic are the markers counted
def test_a_late_commit_marker_loses_and_repeats_nothing(build, postgres, tmp_path, policy):
    kafka, fault = Kafka(heap="300m"), LateMarker(free_port())
    with Wire(fault.port, "kafka", fault.between_brokers) as back, Wire(kafka.port, "kafka", fault.from_pod) as front:
        kafka.settings["listeners"] += f",INNER://{HOST}:{fault.port}"
        kafka.settings["advertised.listeners"] += f",INNER://{HOST}:{back.port}"
        kafka.settings["listener.security.protocol.map"] += ",INNER:PLAINTEXT"
        kafka.settings["inter.broker.listener.name"] = "INNER"
        with kafka, Installation(build, postgres, kafka, tmp_path) as house:
            house.set_topic("results", "cleanup.policy", policy)
            settings = "[relay]\ntransaction_timeout_ms = 3000"
            house.pod(ONLY_RELAY, settings, HOLDFAST_KAFKA_BOOTSTRAP_SERVERS=f"{HOST}:{front.port}")
            expected = set()
            # The marker covers the identity and partition 0, so it commits only a part of the last batch.
            for phase, partitions in ("start", [0]), ("delay", [0]), ("next", [0, 1]):
                house.db.begin()
                for partition in partitions:
                    finish(house, partition)
                expected |= outbox(house)
                fault.phase = phase
                house.db.end()
                drained(house)
            assert fault.phase == "over"
            published(house, expected)


def recreate_results(house):
    topic = house.topic("results")
    house.admin.delete_topics([topic])[topic].result(60)
    wait_until(lambda: topic not in house.admin.list_topics(timeout=10).topics, 60, "the topic is gone")
    house.admin.create_topics([NewTopic(topic, 2, 1)])[topic].result(60)


@pytest.mark.full
def test_a_last_batch_is_not_repeated_in_a_recreated_topic(house):
    finish(house)
    settle(house)
    finish(house)
    die_after_commit(house)
    recreate_results(house)
    take_over(house)
    assert house.written("results") == [0, 0]


@pytest.mark.full
def test_the_bookmark_is_void_for_a_recreated_topic(house):
    finish(house)
    settle(house)
    recreate_results(house)
    stored = house.db.one("SELECT bookmark::text FROM @schema@.relay_positions WHERE shard = 0")
    for _ in range(3):  # on both sides of the old offset
        finish(house)
    expected = outbox(house)
    die_after_commit(house)
    assert stored == house.db.one("SELECT bookmark::text FROM @schema@.relay_positions WHERE shard = 0")
    scan = take_over(house)
    assert (scan["from_bookmark"], scan["found_in_kafka"]) == (False, 6)
    published(house, expected)


@pytest.mark.full
def test_a_last_batch_that_retention_has_removed_is_not_repeated(house):
    finish(house)
    settle(house)
    finish(house)
    die_after_commit(house)
    ends = house.written("results")
    for removed in house.admin.delete_records([TopicPartition(house.topic("results"), 0, ends[0])]).values():
        removed.result(60)
    take_over(house)
    assert house.written("results") == ends


@pytest.mark.full
def test_another_producers_hanging_transaction_does_not_stop_a_start(careless):
    house, lose_response = careless, []

    def watch(message):
        return lose_response.pop() if message.kind == "EndTxn" and lose_response else None

    finish(house)
    expected = settle(house)
    hanging = HangingTransaction(house.kafka.bootstrap, house.topic("results"), 0, "somebody")
    finish(house)
    expected |= outbox(house)
    with Wire(house.kafka.port, "kafka", watch) as wire:
        settings = "[relay]\nlanes = 1\nshard_ttl_ms = 500\ntransaction_timeout_ms = 3000"
        pod = house.pod(ONLY_RELAY, settings, HOLDFAST_KAFKA_BOOTSTRAP_SERVERS=f"{HOST}:{wire.port}")
        drained(house)
        lose_response.append("after")  # the shard restarts, with its last batch behind that transaction
        house.db.begin()
        finish(house)
        expected |= outbox(house)
        house.db.end()
        drained(house)
        pod.stop()
    assert [line["found_in_kafka"] for line in pod.events("relay.scanned")] == [0, 2]
    hanging.abort()
    published(house, expected)


COMPACTED = {"cleanup.policy": "compact", "segment.ms": "100", "min.cleanable.dirty.ratio": "0.01"}


def keyed_values(house):
    consumer = Consumer({"bootstrap.servers": house.kafka.bootstrap, "group.id": "none", "enable.partition.eof": True})
    consumer.assign([TopicPartition(house.topic("orders"), partition, 0) for partition in range(2)])
    found, ends = [], 0
    while ends < 2:
        record = consumer.poll(60)
        ends += bool(record.error())
        found += [record.value()] if record.key() == b"k" else []
    consumer.close()
    return found


@pytest.mark.full
@pytest.mark.parametrize("successor", ["own", "foreign"])
def test_a_message_that_compaction_has_removed_is_not_repeated(house, successor):
    create(house, "orders", **COMPACTED)
    publish(house, "orders", [b"first"])
    only_routes(house)
    settle(house, ROUTE, "orders")
    publish(house, "orders", [b"old", b"new"] if successor == "own" else [b"old"])
    only_routes(house)
    die_after_commit(house)
    [partition] = [number for number, end in enumerate(house.written("orders")) if end]
    if successor == "foreign":
        house.produce("orders", "k", "new", partition)

    def compacted():
        house.produce("orders", "other", "rolls the segment", partition)
        return keyed_values(house) == [b"new"]

    wait_until(compacted, 90, "compaction has run", every=1)
    forge_identity(house, ROUTE, topic="relay." + house.topic("orders"))  # no marker vouches for it
    take_over(house, ROUTE)
    assert keyed_values(house) == [b"new"]


@pytest.mark.full
def test_a_message_whose_tombstone_has_expired_is_not_repeated(house):
    create(house, "orders", **COMPACTED, **{"delete.retention.ms": "100"})
    publish(house, "orders", [b"first"])
    only_routes(house)
    settle(house, ROUTE, "orders")
    publish(house, "orders", [b"old", None])
    only_routes(house)
    die_after_commit(house)
    [partition] = [number for number, end in enumerate(house.written("orders")) if end]

    def expired():
        house.produce("orders", "other", "rolls the segment", partition)
        return keyed_values(house) == []

    wait_until(expired, 120, "the tombstone is gone", every=1)
    ends = house.written("orders")
    take_over(house, ROUTE)
    assert house.written("orders") == ends


@pytest.mark.full
def test_a_dead_letter_is_not_repeated(house):
    create(house, "orders", **{"max.message.bytes": "2000"})
    publish(house, "orders", [b"first"])
    only_routes(house)
    settle(house, ROUTE, "orders")
    publish(house, "orders", [b"x" * 5000, b"last"])
    only_routes(house)
    die_after_commit(house)
    take_over(house, ROUTE)
    assert len(house.read("dead-letters", 1, settle=True)) == 1
    assert values(house, "orders", 2) == [b"first", b"last"]


@pytest.mark.full
def test_an_identity_without_its_messages_deletes_nothing_on_a_compacted_topic(house):
    create(house, "orders", **{"cleanup.policy": "compact"})
    publish(house, "orders", [b"first"])
    only_routes(house)
    settle(house, ROUTE, "orders")
    publish(house, "orders", [b"second"])
    only_routes(house)
    die_after_commit(house)
    publish(house, "orders", [b"third"])
    only_routes(house)
    forge_identity(house, ROUTE, topic="relay." + house.topic("orders"))
    assert take_over(house, ROUTE)["found_in_kafka"] == 1
    assert values(house, "orders", 3) == [b"first", b"second", b"third"]


@pytest.mark.full
def test_a_transaction_hangs_once_it_has_outlasted_the_brokers_longest(build, postgres, tmp_path):
    settings = {"transaction.max.timeout.ms": 12000, "transaction.partition.verification.enable": "false"}
    with Kafka(heap="300m", settings=settings) as kafka, Installation(build, postgres, kafka, tmp_path) as house:
        finish(house)
        settle(house)
        hanging = HangingTransaction(house.kafka.bootstrap, house.topic("results"), 0, "somebody")
        pod = house.pod(ONLY_RELAY, "[relay]\nlanes = 1\ntransaction_timeout_ms = 3000")

        def publish():
            finish(house)
            drained(house)
            return pod.events("relay.transaction_hangs")

        [told] = wait_until(publish, 120, "the transaction is reported as hanging")
        assert told["detail"].endswith(f"--partition 0 --start-offset {hanging.offset}")
        assert pod.events("relay.result_unreadable")[0]["at"] < told["at"]
        pod.stop()
