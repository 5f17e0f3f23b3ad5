"""A part of end-to-end: a Kafka record asks for one HTTP call, and the result of 1 kB goes to Kafka.

holdfast needs no application for it. On Restate a TypeScript handler makes the call, and then publishes the result.
"""

import argparse
import contextlib
import json
import statistics
import sys
from collections.abc import Callable, Iterator

import report
import stack as servers
import systems

RESULT_BYTES, BACKLOG, PACED_S, PACED_RATE = 1000, 10_000, 8, 100
TARGETS = {"rate": 2.0, "median": 1.0}  # relative to Restate
COLUMNS = {
    "rate": "Calls/s",
    "cpu": "CPU for each, ms",
    "wal_kb": "WAL, kB",
    "median": f"Median at {PACED_RATE}/s, ms",
}
Figures = dict[str, float]
Start = Callable[[str, str], contextlib.AbstractContextManager[systems.System]]  # takes a name and the tool's URL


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
    parts = {part: 1000 * seconds / used.count for part, seconds in used.cpu.items() if part != "client"}
    figures = {"rate": used.rate, "cpu": sum(parts.values()), "median": statistics.median(paced.result_ms)}
    figures |= {f"cpu_{part}": ms for part, ms in parts.items()}
    return figures | ({"wal_kb": used.wal_bytes / used.count / 1000} if system.prefix else {})


def measure(start: Start, titles: dict[str, str], options: argparse.Namespace) -> tuple[list[float], dict[str, Figures]]:
    """Prints the table for the systems in `titles`. Returns the margins and the medians."""
    rounds: dict[str, list[Figures]] = {name: [] for name in titles}
    for repetition in range(options.repetitions):
        for name in list(titles)[:: -1 if repetition % 2 else 1]:
            with tool() as url, start(name, url) as system:
                rounds[name].append(one_round(system, float(options.size)))
            shown = ", ".join(f"{key} {report.number(value)}" for key, value in rounds[name][-1].items())
            print(f"call records {repetition + 1}/{options.repetitions} {name}: {shown}", file=sys.stderr, flush=True)
    rows = [[titles[name], *(report.spread(got, key) for key in COLUMNS)] for name, got in rounds.items()]
    print(report.table(["Call records", *COLUMNS.values()], rows), end="\n\n")
    medians = {name: {key: statistics.median(r[key] for r in got) for key in got[0]} for name, got in rounds.items()}
    margins = []
    for key, target in TARGETS.items() if {"holdfast", "restate"} <= medians.keys() else ():
        ratio = medians["holdfast"][key] / medians["restate"][key]
        sign, margin = ("≥", ratio / target) if key == "rate" else ("≤", target / ratio)
        print(f"call records, {key}: {ratio:.2f} of Restate's; {report.verdict(f'{sign} {target}', margin)}")
        margins.append(margin)
    return margins, {f"{name}, call records": figures for name, figures in medians.items()}
