"""An installation for `bench/run breadth`: the interfaces that users call, and the cost of an action on them."""

# mypy: allow-untyped-calls

import contextlib
import itertools
import json
import resource
import sys
import time
import urllib.request
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import effects
import harness
import psycopg
import stack as servers
import systems
import usage
from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient
from confluent_kafka.cimpl import NewTopic
from deployment import Deployment, execute

sys.path.append(str(effects.ROOT / "sdk/python/src"))
import holdfast

TOKEN = "token-of-the-benchmark"
TIMEOUT_S = 60
Figures = dict[str, float]


@dataclass
class Site:
    """`db` is the benchmark's own connection, whose work is not counted."""

    deployment: Deployment
    db: psycopg.Connection[Any]
    groups: dict[str, list[int]]
    api: str
    producer: Producer
    numbers: Iterator[int]

    def trial(self, size: int) -> Trial:
        return Trial(self, f"t{next(self.numbers)}-", size)

    def number(self, query: str, *parameters: object) -> float:
        [(value,)] = self.db.execute(query.encode(), parameters or None)
        return float(value)

    def totals(self) -> Figures:
        cpu = usage.cpu_seconds(self.groups | {"own": [self.db.info.backend_pid]})
        clients = sum(sum(resource.getrusage(who)[:2]) for who in (resource.RUSAGE_SELF, resource.RUSAGE_CHILDREN))
        return {
            "cpu_ms": 1000 * (sum(cpu[name] for name in self.groups) - cpu["own"] + clients),
            "buffers": self.number(
                "SELECT coalesce(sum(shared_blks_hit + shared_blks_read), 0) FROM pg_stat_statements"
            ),
            "wal_kb": self.number("SELECT pg_current_wal_insert_lsn() - '0/0'") / 1000,
        }

    def measure(self, action: Callable[[], object], units: int) -> Figures:
        """The cost for each unit, and the pod's peak memory. CPU time counts everything but Kafka and Redis."""
        [pod] = self.groups["pod"]
        Path(f"/proc/{pod}/clear_refs").write_text("5")  # resets the peak
        before = self.totals()
        action()
        used = {key: (total - before[key]) / units for key, total in self.totals().items()}
        return used | {"peak_mb": usage.status(pod, "VmHWM") / 1000}


@dataclass
class Trial:
    """One execution of a workload. Its tasks' IDs begin with `name`, which is also their label `trial`."""

    site: Site
    name: str
    size: int

    @property
    def label(self) -> str:
        return f"trial={self.name}"

    def task_ids(self, count: int | None = None) -> list[str]:
        return [f"{self.name}{n}" for n in range(count or self.size)]

    def record(self, task_id: str, handler: str, **fields: object) -> dict[str, Any]:
        return {"task_id": task_id, "handler": handler, "labels": {"trial": self.name}} | fields

    def produce(self, records: Iterable[dict[str, Any]], topic: str = "tasks") -> None:
        """A record's Kafka key is the field `key` of its input, or else its task ID."""
        for record in records:
            key = record.get("input", {}).get("key") or record["task_id"]
            self.site.producer.produce(self.site.deployment.topic(topic), json.dumps(record), key)
        if self.site.producer.flush(TIMEOUT_S):
            raise RuntimeError("Kafka has not acknowledged the records")

    def await_runs(self, count: int, condition: str = "status = 'succeeded'") -> None:
        query = f"""SELECT count(*) FROM holdfast.agent_runs
                    WHERE tenant_id = 'default' AND task_id BETWEEN %s AND %s AND {condition}"""
        deadline = time.monotonic() + TIMEOUT_S
        while (found := self.site.number(query, self.name, self.name + "99999999")) < count:
            if time.monotonic() > deadline:
                raise RuntimeError(f"only {found:.0f} of {count} runs have {condition}")
            time.sleep(0.05)

    def command(self, *words: str, stdin: str = "") -> str:
        return execute(self.site.deployment.argv(*words), input=stdin).stdout

    def request(self, path: str, body: object = None) -> Any:
        data = None if body is None else json.dumps(body).encode()
        headers = {"Authorization": f"Bearer {TOKEN}", "Content-Type": "application/json"}
        request = urllib.request.Request(f"{self.site.api}/api/v1/{path}", data, headers)
        with urllib.request.urlopen(request, timeout=TIMEOUT_S) as response:
            return json.load(response)

    def client(self) -> holdfast.Client:
        site = self.site
        return holdfast.Client(
            site.deployment.bootstrap, topic_prefix=site.deployment.prefix, api=site.api, token=TOKEN
        )


def handlers(language: str, prefix: str) -> dict[str, str]:
    if language == "c":
        return effects.plugin_settings()
    if language == "typescript":
        effects.build_typescript()
        sdk = effects.ROOT / "sdk/typescript/dist/index.js"
        return {"worker.app.command": f"exec node {effects.ROOT}/bench/sdk/effects_app.mjs {sdk}"}
    if language == "features":
        source = {"topic": f"{prefix}orders", "handler": "empty", "task_id": "/task_id"}
        return {
            "worker.app.command": effects.python_worker().replace("effects_app", "breadth_app"),
            "source.orders.start_time": "1970-01-01T00:00:00Z",
        } | {f"source.orders.{option}": value for option, value in source.items()}
    return {"worker.app.command": effects.WORKERS["holdfast" if language == "python" else language]()}


@contextlib.contextmanager
def installation(stack: Any, language: str, options: dict[str, str]) -> Iterator[Site]:
    """One pod, and one `holdfast serve`. The language "features" is Python with the tasks of breadth_app.py."""
    with systems.database(stack) as db, effects.http_tool() as tool:
        db.execute("CREATE EXTENSION pg_stat_statements; SET pg_stat_statements.track = none")
        address = f"{servers.HOST}:{servers.free_port()}"
        settings = {"redis.url": stack.redis.url, "log.level": "error", "admin.listen": f"{servers.HOST}:0"}
        settings |= {"api.listen": address, "api.operator_tokens": f"bench:{TOKEN}"} | tool | options
        deployment = Deployment(harness.HOLDFAST, stack.pg.url(db.info.dbname), stack.kafka.bootstrap, settings)
        deployment.install()
        producer = Producer({"bootstrap.servers": stack.kafka.bootstrap, "partitioner": "murmur2_random"})
        admin = AdminClient({"bootstrap.servers": stack.kafka.bootstrap})
        [created] = admin.create_topics([NewTopic(deployment.topic("orders"), 4, 1)]).values()
        created.result(TIMEOUT_S)
        pod_command = deployment.argv("run", settings=handlers(language, deployment.prefix))
        with systems.process(*pod_command) as pod, systems.process(*deployment.argv("serve")) as api:
            groups = {"PostgreSQL": [stack.pg.process.pid], "pod": [pod.pid], "API": [api.pid]}
            site = Site(deployment, db, groups, f"http://{address}", producer, itertools.count())
            registered = "SELECT count(*) FROM holdfast.registry WHERE kind = 'handler' AND name <> 'plan'"
            servers.wait_until(lambda: site.number(registered), TIMEOUT_S, "the pod registers its handlers")
            with producer:
                yield site
