"""Time of a chat's answer after a restart, with 100 earlier turns relative to one.

The chats are those of tests/agents/apps/conversation.*, with 500-byte answers. A third chat warms up each new process, so that neither of the
compared turns pays for imports.
"""

# mypy: allow-untyped-calls

import json
import statistics
import sys
import tempfile
import time
import uuid
from pathlib import Path

import conversation
import psycopg
import stack as servers
from confluent_kafka import Producer
from deployment import Deployment

TURNS = 100
MAX_GROWTH = 1.5


def trial(site: Deployment, folder: Path, repetitions: int) -> list[tuple[float, float]]:
    """Returns the milliseconds of the short and the long chat's turn after each restart."""
    producer = Producer({"bootstrap.servers": site.bootstrap, "linger.ms": 0})
    links = "SELECT count(*) FROM holdfast.agent_runs WHERE status = 'succeeded'"

    def ask(chat: str, turns: int = 1) -> float:
        [(before,)] = db.execute(links)
        started = time.monotonic()
        for _ in range(turns):
            record = {"type": "signal_or_start", "task_id": chat, "handler": "chat", "name": "message", "input": {}}
            record |= {"payload": "hello", "signal_id": str(uuid.uuid4())}
            producer.produce(site.topic("tasks"), json.dumps(record), chat)
        done = (before + turns,)
        servers.wait_until(lambda: db.execute(links).fetchone() == done, conversation.LIMIT_S, "the turn", every=0.01)
        return 1000 * (time.monotonic() - started)

    times = []
    with psycopg.connect(site.pod_dsn, autocommit=True) as db:
        for restart in range(repetitions + 1):
            with site.running(folder / "pod.log") as pod:
                ask(f"warm-{restart}", 3)
                if restart:
                    times.append((ask("short"), ask("long")))
                else:
                    ask("short")
                    ask("long", TURNS)
                pod.terminate()
                pod.wait()
    producer.flush()
    return times


def measure(holdfast: str, repetitions: int) -> int:
    """Prints the worse language's result as JSON. Returns 0 if it meets the target, otherwise 1."""
    ratios = []
    with (
        servers.Stack("pg", "kafka", pg={"durable": True}) as stack,
        tempfile.TemporaryDirectory(prefix="holdfast-bench-") as folder,
    ):
        for language, worker in conversation.workers(Path(folder)).items():
            dsn = stack.pg.create_database(f"chat{uuid.uuid4().hex[:8]}")
            site = Deployment(holdfast, dsn, stack.kafka.bootstrap, {"worker.app.command": worker})
            site.install()
            times = trial(site, Path(folder), repetitions)
            for short, long in times:
                print(f"{language}: {short:.0f} ms in the short chat, {long:.0f} ms in the long one", file=sys.stderr)
            ratios.append([short / long for short, long in times])
    worst = min(ratios, key=statistics.median)
    figures = {"ratio": statistics.median(worst), "min": min(worst), "max": max(worst), "bar": 1 / MAX_GROWTH}
    print(json.dumps({"name": "chat", "unit": "short/long"} | {k: round(v, 2) for k, v in figures.items()}))
    return 0 if figures["ratio"] >= figures["bar"] else 1
