"""Throughput and latency with a round trip of 2 ms to PostgreSQL and Kafka, as between zones, and tools that take 200 ms.

Both sides connect through the same proxy, so they differ only in its delay. The order alternates, and medians are reported.
"""

import argparse
import contextlib
import statistics
import subprocess
from collections.abc import Iterator
from typing import Any

import effects
import report
import stack as servers
import systems

SIDES = {"No delay": 0, "2 ms round trip": 1}  # milliseconds in each direction
ROWS = {
    "runs_per_s": "Runs of three calls of 200 ms per second",
    "busy": "The share of both cores that this used",
    "result_ms": "Result p50 of one such call at 20 runs/s, ms",
}
SETTINGS = {"worker.app.command": effects.python_worker().replace("effects_app", "zones_app")}


def one_round(stack: Any, dsn_port: int, options: argparse.Namespace) -> dict[str, float]:
    with systems.holdfast(stack, SETTINGS | dict(options.set), postgres_port=dsn_port) as system:
        system.run("slow3", 300)  # warm-up
        backlog = system.run("slow3", round(4000 * options.size))
        paced = system.run("slow1", round(100 * options.size), 20)
    busy = sum(backlog.cpu.values()) / backlog.seconds / 2
    return {"runs_per_s": backlog.rate, "busy": busy, "result_ms": statistics.median(paced.result_ms)}


@contextlib.contextmanager
def proxy(*routes: str) -> Iterator[subprocess.Popen[str]]:
    """A route is NAME=PORT:TARGET_PORT."""
    program = effects.ROOT / "build/front"
    subprocess.run(
        ["go", "build", "-mod=readonly", "-o", program, "./front"], cwd=effects.ROOT / "tests/chaos", check=True
    )
    with systems.process(program, *routes) as front:
        assert front.stdout and front.stdout.readline() == "ready\n"
        yield front


def delay(front: subprocess.Popen[str], route: str, ms: int) -> None:
    """Delays each direction of a route."""
    print(route, "slow", ms, file=front.stdin, flush=True)
    assert front.stdout and front.stdout.readline() == "ok\n"


def measure(options: argparse.Namespace) -> int:
    ports = {"pg": servers.free_port(), "kafka": servers.free_port()}
    stack = systems.start_servers(
        kafka_settings={"advertised.listeners": f"PLAINTEXT://{servers.HOST}:{ports['kafka']}"}
    )
    routes = [f"{name}={port}:{stack.servers[name].port}" for name, port in ports.items()]
    rounds: dict[str, list[dict[str, float]]] = {side: [] for side in SIDES}
    with proxy(*routes) as front, stack:
        for repetition in range(options.repetitions):
            for side in list(SIDES)[:: -1 if repetition % 2 else 1]:
                for name in ports:
                    delay(front, name, SIDES[side])
                rounds[side].append(one_round(stack, ports["pg"], options))
    rows = [[title, *(report.spread(got, key) for got in rounds.values())] for key, title in ROWS.items()]
    print(report.table(["Measurement", *rounds], rows))
    medians = {side: {key: statistics.median(r[key] for r in got) for key in ROWS} for side, got in rounds.items()}
    return report.finish("zones", [], medians)
