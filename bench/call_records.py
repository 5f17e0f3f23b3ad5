"""A part of end-to-end: a Kafka record asks for one HTTP call, and the result of 1 kB goes to Kafka.

holdfast needs no application for it. On Restate a TypeScript handler makes the call, and then publishes the result.
"""

import contextlib
import json
import statistics
from collections.abc import Iterator

import stack as servers
import systems
from comparison import Comparison, Figures

RESULT_BYTES, BACKLOG, PACED_S, PACED_RATE = 1000, 10_000, 8, 100
COMPARISON = Comparison(
    "Call records",
    columns={"rate": "Calls/s", "cpu": "CPU, ms", "wal_kb": "WAL, kB", "median": f"Median at {PACED_RATE}/s, ms"},
    at_least={"rate": 2.0},
    at_most={"median": 1.0},
)


@contextlib.contextmanager
def tool() -> Iterator[str]:
    with systems.process(systems.PROGRAMS / "tool_server", "0", str(RESULT_BYTES)) as server:
        assert server.stdout
        yield f"http://{servers.HOST}:{json.loads(server.stdout.readline())['port']}/send"


def tool_settings(url: str) -> dict[str, str]:
    options = {"url": url, "capability": "idempotency_key", "retention_ms": "24h", "allow_private": "true"}
    return {f"tool.send.{name}": value for name, value in options.items()}


def one_round(system: systems.System, size: float) -> Figures:
    def scaled(count: int) -> int:
        return max(1, round(count * size))

    system.run("call", scaled(BACKLOG // 2))  # warm-up, and then of the paced producer
    system.run("call", scaled(PACED_RATE), PACED_RATE)
    paced = system.run("call", scaled(PACED_RATE * PACED_S), PACED_RATE)
    used = system.run("call", scaled(BACKLOG))
    return system.backlog_figures(used) | {"median": statistics.median(paced.result_ms)}
