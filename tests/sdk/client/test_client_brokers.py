"""The Python client goes on after Kafka has listed no brokers, which makes librdkafka forget them all."""

import contextlib
import json
import threading
from concurrent.futures import Future

import pytest
from confluent_kafka import KafkaException

import holdfast
from holdfast._client import _connection, _consumer, _reader
from tests.lib.empty_metadata import EmptyMetadata
from tests.lib.stack import wait_until
from tests.sdk.cluster import PATIENCE

PROPERTIES = {
    "topic.metadata.refresh.interval.ms": 100,
    "metadata.max.age.ms": 60_000,
    "metadata.recovery.strategy": "none",  # librdkafka's own recovery succeeds only if it wins a race
    "session.timeout.ms": 3000,
    "heartbeat.interval.ms": 300,
    "auto.commit.interval.ms": 100,
}


@pytest.fixture
def site(new_site, tmp_path, monkeypatch):
    monkeypatch.setattr(_consumer, "_CHECK_MS", 200)
    monkeypatch.setattr(_reader, "REFRESH_SECONDS", 1)
    with new_site(tmp_path) as made:
        yield made


@pytest.fixture
def proxy(kafka):
    with EmptyMetadata(kafka) as made:
        yield made


@pytest.fixture
def client(site, proxy):
    with holdfast.Client(proxy.bootstrap, topic_prefix=site.prefix, kafka=PROPERTIES) as made:
        yield made


def publish(site, task):
    event = {"type": "run.succeeded", "tenant_id": "default", "task_id": task, "run_id": task, "output": task}
    site.produce("results", task, event | {"time": "2030-01-01T00:00:00Z"}, partition=0)


def in_background(function):
    """A daemon, so that a hanging client fails the test instead of blocking its end."""
    future = Future()
    threading.Thread(target=lambda: future.set_result(function()), daemon=True).start()
    return future


def test_a_wait_gets_its_result(site, proxy, client):
    result = in_background(lambda: client.task("t").result(PATIENCE))
    proxy.hide_brokers(clients=1)
    publish(site, "t")
    assert result.result(PATIENCE) == "t"


@pytest.mark.parametrize("grouped", [False, True])
def test_events_continue(site, proxy, client, grouped):
    seen = []

    def read():
        with contextlib.closing(client.events(group=site.prefix + "readers" if grouped else None)) as events:
            while "after" not in seen:
                seen.append(next(events).task_id)

    publish(site, "before")
    reader = in_background(read)
    wait_until(lambda: seen, PATIENCE, "the first event")
    proxy.hide_brokers(clients=2)
    publish(site, "after")
    reader.result(PATIENCE)
    # A group reads an event again if its offset was not yet committed.
    assert (list(dict.fromkeys(seen)) if grouped else seen) == ["before", "after"]


def test_submissions_succeed_again(site, proxy, client, monkeypatch):
    def submit():
        with contextlib.suppress(KafkaException):
            return client.submit("echo", task_id="t")

    client.submit("echo", task_id="t")
    proxy.hide_brokers(clients=1)
    monkeypatch.setattr(_connection, "_REQUEST_SECONDS", 2)
    wait_until(submit, PATIENCE, "a submission")
    assert {json.loads(record.value())["task_id"] for record in site.read("tasks", 2)} == {"t"}


def test_the_caller_still_gets_statistics():
    reports = []
    properties = {"group.id": "g", "statistics.interval.ms": 10, "stats_cb": reports.append, "log_level": 0}
    with contextlib.closing(_consumer.WatchedConsumer(properties)) as consumer:
        wait_until(lambda: consumer.poll(0.05) or reports, PATIENCE, "statistics")
    assert json.loads(reports[0])["type"] == "consumer"
