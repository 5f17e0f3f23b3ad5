"""examples/orders on real Kafka: Avro events out of order and twice, with pods killed throughout."""

import contextlib
import json
import random
import runpy
import signal
import threading
from decimal import Decimal
from http.server import HTTPServer, ThreadingHTTPServer
from pathlib import Path

import pytest
from confluent_kafka import TopicPartition
from confluent_kafka.admin import OffsetSpec

from tests.lib.installation import Installation
from tests.lib.stack import scratch_kafka, wait_until
from tests.lib.topics import read_all
from tests.sdk import languages
from tests.sdk.cluster import PATIENCE, ROOT, python_worker, run, with_worker

pytestmark = pytest.mark.timeout(1200)
EXAMPLE = ROOT / "examples/orders"
# Each pod dies where it has done something that it has not yet recorded or acknowledged.
POINTS = (
    "submit.durable",
    "dispatch.after_response_before_record",
    "commit.after_write",
    "commit.before_write",
    "dispatch.after_claim",
    "relay.after_kafka_commit",
    "relay.before_kafka_commit",
)
SETTINGS = {
    "topics.replication_factor": 1,
    "topics.partitions": 2,
    "lease.ttl_ms": 10000,
    "lease.heartbeat_timeout_ms": 4000,
    "dispatch.claim_ttl_ms": 4000,
    "tool.ship.kind": "worker",
    "tool.ship.timeout_ms": 3000,
    "kafka.consumer.session.timeout.ms": 3000,
    "kafka.consumer.heartbeat.interval.ms": 500,
}


@pytest.fixture
def kafka(_servers):
    """The example's topics have fixed names, so each language needs its own broker."""
    with scratch_kafka() as server:
        yield server


@contextlib.contextmanager
def serving(server_class, handler):
    with server_class(("127.0.0.1", 0), handler) as server:
        server.handle_error = lambda *_: None  # killed pods drop their connections
        threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True).start()
        yield f"http://127.0.0.1:{server.server_port}"
        server.shutdown()


def is_stopped(pod):
    assert pod.alive(), pod.tail()
    return "T (stopped)" in Path(f"/proc/{pod.process.pid}/status").read_text()


class Orders:
    def __init__(self, cluster, registry):
        self.cluster, self.registry = cluster, registry
        self.sender = runpy.run_path(EXAMPLE / "send.py")
        self.flags = ["--config", EXAMPLE / "holdfast.conf"]
        self.totals, self.unsent, self.sent = {}, [], []

    def send(self, events):
        self.sent += events
        self.sender["send"](self.cluster.kafka.bootstrap, self.registry, events)

    def send_more(self):
        """Adds orders, and leaves a quarter of the events for a later pod."""
        totals = {f"order-{len(self.totals) + n}": Decimal("9007199254740993.10") + n for n in range(8)}
        self.totals |= totals
        events = self.sender["events_of"](totals)
        self.send(self.unsent + events[:24])
        self.unsent = events[24:]

    def kill_at(self, point):
        """A relay is killed only once it has written to order.shipped, and not while it has only results."""
        before = self.written()
        pod = self.cluster.start(flags=self.flags, stop_at=point)
        self.send_more()
        wait_until(lambda: is_stopped(pod), 2 * PATIENCE, point)
        while point.startswith("relay.") and self.written() == before:
            Path(pod.stops, f"{point}.stop").touch()
            pod.signal(signal.SIGCONT)
            wait_until(lambda: is_stopped(pod), 2 * PATIENCE, point)
        pod.kill()

    def written(self):
        """Offsets of order.shipped, including those of open transactions."""
        ends = {TopicPartition("order.shipped", partition): OffsetSpec.latest() for partition in range(3)}
        return sum(end.result(PATIENCE).offset for end in self.cluster.admin.list_offsets(ends).values())

    def done(self):
        db = self.cluster.db
        ended = db.one("SELECT count(*) FROM @schema@.agent_runs WHERE status NOT IN ('pending', 'running')")
        return ended >= len(self.totals) and not db.one("SELECT count(*) FROM @schema@.outbox_events")


@pytest.mark.full
@pytest.mark.parametrize(
    "language", ["python", pytest.param("go", marks=pytest.mark.go), pytest.param("java", marks=pytest.mark.java)]
)
def test_one_shipped_event_for_each_order(build, postgres, kafka, request, language, tmp_path):
    random.seed(27)
    shop = runpy.run_path(EXAMPLE / "shop.py")["Handler"]
    registry = runpy.run_path(EXAMPLE / "registry.py")["Handler"]
    with serving(HTTPServer, shop) as shop_url, serving(ThreadingHTTPServer, registry) as registry_url:
        if language == "python":
            worker = python_worker(request.getfixturevalue("python_site"), EXAMPLE / "app.py")
        else:
            worker = languages.worker(request, language, "orders")
        with Installation(build, postgres, kafka, tmp_path, with_worker, f"SHOP_URL={shop_url} {worker}") as cluster:
            cluster.settings |= SETTINGS | {"schema_registry.url": registry_url}
            orders = Orders(cluster, registry_url)
            orders.sender["create_topics"](kafka.bootstrap)
            run(*cluster.command("topics", "apply", *orders.flags))
            for point in POINTS:
                orders.kill_at(point)
            cluster.start(flags=orders.flags)
            orders.send(orders.unsent)
            wait_until(orders.done, 4 * PATIENCE, "the end of every run")
            statuses = [row.status for row in cluster.db.sql("SELECT status FROM @schema@.agent_runs")]
            topics = read_all(kafka.bootstrap, ["order.shipped", cluster.topic("dead-letters")])

    assert statuses == ["succeeded"] * len(orders.totals)
    assert topics[cluster.topic("dead-letters")] == []
    shipped = [(key, json.loads(value)) for key, value, _ in topics["order.shipped"]]
    assert sorted(key for key, _ in shipped) == sorted(orders.totals)
    assert {event["order_id"]: event["paid"] for _, event in shipped} == {k: str(v) for k, v in orders.totals.items()}
    assert len({event["shipment"] for _, event in shipped}) == len(shop.shop.effects) == len(orders.totals)
    keys = [key for _, key, _ in orders.sent]
    assert {keys.index(f"pay-{order}") < keys.index(order) for order in orders.totals} == {True, False}
