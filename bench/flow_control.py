"""Keyed load on a Python worker, from Kafka to Kafka, for bench/run scale."""

import contextlib
import json
import shlex
import statistics
import sys
import time
import uuid
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import stack as servers
import systems
from confluent_kafka import Consumer, Producer, TopicPartition

HERE = Path(__file__).resolve().parent
WORKER = [
    "env",
    f"PYTHONPATH={HERE.parent}/sdk/python/src",
    sys.executable,
    "-m",
    "holdfast",
    f"{HERE}/sdk/flow_app.py",
]


@dataclass
class Load:
    system: systems.System
    producer: Any
    consumer: Any

    def send(self, handler: str, keys: Iterable[object]) -> set[str]:
        """Submits one task for each key, and returns their IDs."""
        prefix, tasks = uuid.uuid4().hex[:8], set()
        for n, key in enumerate(map(str, keys)):
            tasks.add(task := f"{prefix}-{n}")
            value = json.dumps({"task_id": task, "handler": handler, "input": {"key": key}})
            self.producer.produce(self.system.prefix + "tasks", key=key, value=value)
        self.producer.flush(systems.ROUND_TIMEOUT_S)
        return tasks

    def finish(self, tasks: set[str]) -> None:
        def done() -> bool:
            for record in self.consumer.consume(500, 0.002):
                event = json.loads(record.value())
                if event["type"] == "run.failed":
                    raise RuntimeError(f"a run failed: {event}")
                if event["type"] == "run.succeeded":
                    tasks.discard(event["task_id"])
            return not tasks

        servers.wait_until(done, systems.ROUND_TIMEOUT_S, "every task has a result", every=0)

    def burst(self, handler: str, count: int) -> systems.Round:
        with self.system.measured() as used:
            self.finish(self.send(handler, (n % 1000 for n in range(count))))
        used.count = count
        return used

    def queue(self, handler: str, keys: Iterable[object]) -> None:
        """Submits tasks, and waits until they have their keys."""
        keyed = "SELECT count(key) FROM holdfast.flow_runs"
        expected = self.system.number(keyed) + len(self.send(handler, keys))
        servers.wait_until(lambda: self.system.number(keyed) >= expected, 900, "the runs are queued", every=1)
        self.system.db.execute("VACUUM ANALYZE")

    def latency_ms(self, count: int) -> float:
        """The median time to the result of an ordered task whose key is idle."""
        times = []
        for n in range(count):
            begin = time.monotonic()
            self.finish(self.send("ordered", [n]))
            times.append(1000 * (time.monotonic() - begin))
        return statistics.median(times)


@contextlib.contextmanager
def start(stack: Any, settings: dict[str, str]) -> Iterator[Load]:
    kafka = {"bootstrap.servers": stack.kafka.bootstrap}
    with (
        systems.holdfast(stack, {"worker.app.command": "exec " + shlex.join(WORKER)} | settings) as system,
        contextlib.closing(Consumer(kafka | {"group.id": uuid.uuid4().hex, "fetch.wait.max.ms": 10})) as consumer,
    ):
        topic = system.prefix + "results"
        consumer.assign([TopicPartition(topic, n, 0) for n in consumer.list_topics(topic, 60).topics[topic].partitions])
        load = Load(system, Producer(kafka | {"queue.buffering.max.messages": 1_000_000}), consumer)
        load.burst("ordered", 500)  # waits for the failover gate, and warms up
        yield load
