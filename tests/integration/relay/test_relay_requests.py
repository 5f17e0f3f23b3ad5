"""Faults of single Produce requests: refused, damaged or late. No event is lost, repeated or reordered."""

import asyncio
import json
import re
import socket
from concurrent.futures import ThreadPoolExecutor

import pytest

import holdfast
from tests.integration.relay.relay_events import (
    ONLY_RELAY,
    QUICK,
    create,
    drained,
    only_routes,
    outbox,
    publish,
    published,
    runs,
    values,
)
from tests.lib.installation import item
from tests.lib.proxy import HOST, Wire
from tests.lib.stack import wait_until

MODES = ["exactly_once", "at_least_once"]
SINGLY = "[kafka]\nproducer.batch.num.messages = 1"


def relay_behind(house, wire, *settings):
    return house.pod(ONLY_RELAY, *settings, HOLDFAST_KAFKA_BOOTSTRAP_SERVERS=f"{HOST}:{wire.port}")


class RefuseFirst:
    """Delays the first write to a topic, and renames its topic, so that the broker refuses it with a retriable error."""

    def __init__(self, topic):
        self.topic, self.held, self.seen = topic.encode(), [], False

    def watch(self, message):
        if not message.kind.startswith("Produce") or self.topic not in message.tail or (self.seen and not self.held):
            return
        if not self.seen:
            message.tail = message.tail.replace(self.topic, self.topic[:-1] + b"_", 1)
            asyncio.get_running_loop().call_later(0.3, self.release, message.link)
        self.seen = True
        self.held.append(message.tail)
        message.tail = b""

    def release(self, link):
        link.server.write(b"".join(self.held))
        self.held.clear()


@pytest.mark.parametrize("mode", ["exactly_once", pytest.param("at_least_once", marks=pytest.mark.full)])
def test_a_refused_first_request_is_not_overtaken(house, mode):
    runs(house, 1)
    expected = outbox(house)
    fault = RefuseFirst(house.topic("results"))
    with Wire(house.kafka.port, "kafka", fault.watch) as wire:
        pod = relay_behind(house, wire, f"[relay]\nmode = {mode}", SINGLY)
        drained(house)
        pod.stop()
    assert fault.seen and not pod.events("relay.batch_aborted") and not pod.events("relay.not_delivered")
    published(house, expected)


@pytest.mark.full
def test_the_python_client_stores_a_task_whose_first_request_was_refused(house):
    house.create_topics("tasks")
    fault = RefuseFirst(house.topic("tasks"))
    with (
        Wire(house.kafka.port, "kafka", fault.watch) as wire,
        holdfast.Client(f"{HOST}:{wire.port}", topic_prefix=house.topic("")) as client,
        ThreadPoolExecutor() as pool,
    ):
        first = pool.submit(client.submit, "job", {}, task_id="first", concurrency_key="k")
        wait_until(lambda: fault.seen or first.done(), 60, "the first request is under way", every=0.01)
        assert fault.seen, first.exception()
        client.submit("job", {}, task_id="second", concurrency_key="k")
        first.result()
    assert [json.loads(value)["task_id"] for value in values(house, "tasks", 1)] == ["first", "second"]


@pytest.mark.full
def test_an_event_that_is_too_large_is_not_overtaken(house):
    house.set_topic("results", "max.message.bytes", "3000")
    events = [(f"step.{n}", {"text": "x" * (20000 if n % 4 == 0 else 1)}) for n in range(10)]
    house.db.commit(item(house.run_of("big"), "test/1", events=events))
    house.db.sql(
        "DELETE FROM @schema@.outbox_events WHERE type = 'run.started'"
    )  # the producer's first request is refused
    pod = house.pod(ONLY_RELAY, "[relay]\nmode = at_least_once\n[kafka]\nproducer.batch.size = 10000")
    drained(house)
    types = [json.loads(value)["type"] for value in values(house, "results", len(events))]
    assert types == [name for name, _ in events]
    pod.stop()


@pytest.mark.full
@pytest.mark.parametrize("times", [2, 99])
@pytest.mark.parametrize("mode", MODES)
def test_a_body_is_omitted_only_if_the_damage_lasts(house, mode, times):
    damaged = []

    def damage(message):
        if message.kind.startswith("Produce") and b"the output" in message.tail and len(damaged) < times:
            damaged.append(message)
            message.tail = message.tail.replace(b"the output", b"the outpuu")

    house.db.commit(item(house.run_of("order"), "test/1", finish="succeeded", output="the output"))
    house.db.sql("DELETE FROM @schema@.outbox_events WHERE type = 'run.started'")
    expected = outbox(house)
    with Wire(house.kafka.port, "kafka", damage) as wire:
        pod = relay_behind(house, wire, f"[relay]\nmode = {mode}")
        drained(house)
        pod.stop()
    [result] = published(house, expected)
    assert len(damaged) >= 2 and (b"the output" in result.value()) == (times == 2)


class LateProduce:
    """Withholds the first transaction's events until the shard has given up on it, and is about to send them again."""

    def __init__(self, house):
        self.port, self.topic = house.kafka.port, house.topic("results").encode()
        self.transactional_id = re.compile(re.escape(house.topic("relay").encode()) + rb"-\d")
        self.request, self.aborted, self.delivered = None, False, False

    def watch(self, message):
        if self.request is not None and message.kind == "InitProducerId":  # another shard may only be starting
            self.aborted |= self.transactional_id.search(self.request).group() in message.tail
        if self.delivered or not message.kind.startswith("Produce") or self.topic not in message.tail:
            return None
        if not self.aborted:
            self.request = self.request or message.tail
            return "blackhole"
        with socket.create_connection((HOST, self.port), timeout=30) as connection:
            connection.sendall(self.request)
            self.delivered = bool(connection.recv(4))
        return None


@pytest.mark.full
def test_a_late_request_of_an_aborted_transaction_is_refused(careless):
    house, fault = careless, LateProduce(careless)
    runs(house, 1)
    expected = outbox(house)
    with Wire(house.kafka.port, "kafka", fault.watch) as wire:
        pod = relay_behind(house, wire, "[relay]\ntransaction_timeout_ms = 2000")
        drained(house)
        pod.stop()
    assert fault.delivered
    published(house, expected)


@pytest.mark.full
@pytest.mark.parametrize("mode", MODES)
def test_messages_that_are_too_old_for_their_topic_get_the_current_time(house, mode):
    create(house, "orders", **{"message.timestamp.before.max.ms": "600000"})
    publish(house, "orders", [b"old", b"older"])
    house.db.sql("UPDATE @schema@.outbox_events SET at = at - interval '1 hour'")
    publish(house, "orders", [b"new"])
    only_routes(house)
    pod = house.pod(ONLY_RELAY, f"{QUICK}\nmode = {mode}", SINGLY)
    drained(house)
    assert values(house, "orders", 3) == [b"old", b"older", b"new"]
    pod.stop()


@pytest.mark.full
@pytest.mark.parametrize("mode", MODES)
def test_a_message_that_is_too_large_even_for_a_dead_letter_does_not_block_its_route(house, mode):
    create(house, "orders", **{"max.message.bytes": "2000"})
    house.set_topic("dead-letters", "max.message.bytes", "2000")
    publish(house, "orders", [b"first", b"x" * 5000, b"last"])
    only_routes(house)
    pod = house.pod(ONLY_RELAY, f"{QUICK}\nmode = {mode}")
    drained(house)
    assert values(house, "orders", 2) == [b"first", b"last"]
    [letter] = house.read("dead-letters", 1, settle=True)
    assert (letter.key(), letter.value(), dict(letter.headers())["omitted"][:5]) == (b"k", None, b"5000 ")
    pod.stop()
