"""A fixed load with retention on: do disk, memory and throughput stay flat? See docs/reference/benchmarks.md."""

import contextlib
import json
import pathlib
import statistics
import subprocess
import time
from typing import Any

import psycopg
import stack as servers
from confluent_kafka import Consumer, KafkaException, Producer
from deployment import Deployment, execute

RATE = 100  # runs per second
LOG = pathlib.Path(servers.ROOT, "build/logs/soak-pod.log")
INTERVALS = 20
MAX_GROWTH = 1.10
MIN_SHARE = 0.90  # of RATE
TABLES = """SELECT relname, pg_total_relation_size(relid) / 1048576.0::float8
              FROM pg_stat_user_tables WHERE schemaname = 'holdfast' ORDER BY 2 DESC"""
RUNS = "SELECT count(*), pg_stat_get_tuples_deleted('holdfast.agent_runs'::regclass) FROM holdfast.agent_runs"

Sample = dict[str, float]


class Load:
    """Submits at RATE and counts the runs that succeed."""

    def __init__(self, bootstrap: str) -> None:
        # Without batching, every record is a request of its own, which a slow broker cannot sustain.
        self.producer = Producer({"bootstrap.servers": bootstrap, "linger.ms": 250})
        self.consumer = Consumer(
            {
                "bootstrap.servers": bootstrap,
                "group.id": "soak",
                "auto.offset.reset": "earliest",
                "isolation.level": "read_committed",
            }
        )
        self.consumer.subscribe(["holdfast.results"])
        self.started, self.sent, self.finished = time.monotonic(), 0, 0

    def run_until(self, seconds: float) -> None:
        while (elapsed := time.monotonic() - self.started) < seconds:
            while self.sent < elapsed * RATE:
                task = f"soak-{self.sent:09}"
                record = {"task_id": task, "dedup": "task_id", "handler": "plan", "input": {"steps": []}}
                self.producer.produce("holdfast.tasks", key=task, value=json.dumps(record))
                self.sent += 1
            self.producer.poll(0)
            for message in self.consumer.consume(1000, 0.05):
                if message.error():
                    raise KafkaException(message.error())
                self.finished += json.loads(message.value() or "")["type"].endswith("run.succeeded")

    def close(self) -> None:
        self.producer.flush(10)
        self.consumer.close()


def resident_mib(pod: subprocess.Popen[bytes]) -> float:
    if pod.poll() is not None:
        raise RuntimeError(f"the pod exited with status {pod.returncode}; see {LOG}")
    return int(pathlib.Path(f"/proc/{pod.pid}/status").read_text().split("VmRSS:")[1].split()[0]) / 1024


def observe(db: psycopg.Connection[Any], pod: subprocess.Popen[bytes], load: Load, interval: int) -> list[Sample]:
    samples: list[Sample] = []
    finished = purged = 0
    for number in range(1, INTERVALS + 1):
        load.run_until(number * interval)
        [(stored, deleted)] = db.execute(RUNS)
        sample = {
            "seconds": number * interval,
            "finished_per_s": (load.finished - finished) / interval,
            "purged_per_s": (deleted - purged) / interval,
            "stored_runs": stored,
            "disk_mib": sum(size for _, size in db.execute(TABLES)),
            "memory_mib": resident_mib(pod),
        }
        finished, purged = load.finished, deleted
        if not samples:
            print("".join(f"{name:>16}" for name in sample))
        print("".join(f"{value:16.1f}" for value in sample.values()), flush=True)
        samples.append(sample)
    print("largest tables, MiB:", ", ".join(f"{name} {size:.1f}" for name, size in db.execute(TABLES + " LIMIT 8")))
    return samples


def judge(samples: list[Sample]) -> dict[str, Any]:
    """Compares the last two quarters. The first half is the warm-up."""
    quarter = len(samples) // 4
    third, last = (
        {name: statistics.mean(sample[name] for sample in part) for name in part[0]}
        for part in (samples[-2 * quarter : -quarter], samples[-quarter:])
    )
    disk, memory = (last[name] / third[name] for name in ("disk_mib", "memory_mib"))
    slowest = min(part[name] for part in (third, last) for name in ("finished_per_s", "purged_per_s"))
    ratio = min(MAX_GROWTH / disk, MAX_GROWTH / memory, slowest / (MIN_SHARE * RATE))
    figures = last | {"seconds": samples[-1]["seconds"], "disk_growth": disk, "memory_growth": memory, "ratio": ratio}
    return {"name": "soak", "flat": ratio >= 1, "bar": 1.0} | {name: round(value, 3) for name, value in figures.items()}


def measure(holdfast: str, seconds: int) -> int:
    interval = seconds // INTERVALS
    if interval < 5:
        raise ValueError(f"--seconds must be at least {5 * INTERVALS}")
    naptime = max(1, interval // 6)
    print(f"shortened to {interval} s: retention, request_keep_ms, request_skew_ms, token_keep_ms")
    print(f"shortened to {naptime} s: autovacuum_naptime", flush=True)
    postgres = {"durable": True, "settings": {"autovacuum": "on", "autovacuum_naptime": f"{naptime}s"}}
    with servers.Stack("pg", "kafka", pg=postgres) as stack:
        dsn = stack.pg.create_database("soak")
        site = Deployment(
            holdfast, dsn, stack.kafka.bootstrap, {"topics.partitions": 4, "log.level": "warn"}, "holdfast."
        )
        site.install()
        execute(site.argv("retention", "set", f"{interval}s"))
        with psycopg.connect(dsn, autocommit=True) as db:
            db.execute(
                "UPDATE holdfast.control SET request_keep_ms = %s, request_skew_ms = %s, token_keep_ms = %s",
                [interval * 1000] * 3,
            )
            with site.running(LOG) as pod, contextlib.closing(Load(stack.kafka.bootstrap)) as load:
                verdict = judge(observe(db, pod, load, interval))
    print(json.dumps(verdict))
    return 0 if verdict["flat"] else 1
