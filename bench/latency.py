"""Time and CPU from a task's record to its result event at ordinary load, beside the latest release.

Both versions run throughout, and take turns with each workload. A figure is the median of the rounds, and a ratio the
median of the rounds' ratios. Two layouts have a slow database: its commits wait 3 ms, as for a synchronous standby, or it
is 2 ms away. There, the median at 100 runs a second is judged against that at 20.
"""

import argparse
import contextlib
import statistics
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any, NamedTuple

import effects
import harness
import report
import stack as servers
import systems
from cost import RELEASE, ROOT, release

ROUND_S = 6
Figures = dict[str, float]
# Name: the task, and runs per second.
LOADS = {
    "noop20": ("noop", 20),
    "call20": ("calls1", 20),
    "noop100": ("noop", 100),
    "call100": ("calls1", 100),
    "call300": ("calls1", 300),
}
WORKLOADS = (*LOADS, "sequence", "backlog")
SLOW_GROWTH = 1.3  # the target for the median at 100 runs a second, relative to that at 20


class Layout(NamedTuple):
    pods: int = 1
    random: bool = False  # arrivals are a Poisson process
    commit_delay_us: int = 0
    round_trip_ms: int = 0

    @property
    def is_slow(self) -> bool:
        return self.commit_delay_us + self.round_trip_ms > 0


LAYOUTS = {
    "even": Layout(),
    "random": Layout(random=True),
    "fleet": Layout(pods=3, random=True),
    "standby": Layout(commit_delay_us=3000),
    "distant": Layout(round_trip_ms=2),
}
COLUMNS = {"p50": "Median, ms", "p99": "99th percentile, ms", "cpu": "CPU, ms", "start": "Start, ms", "rate": "Runs/s"}


@contextlib.contextmanager
def slowed_database(stack: Any, layout: Layout) -> Iterator[int]:
    """Yields the port on which pods reach PostgreSQL."""
    for name, value in (("commit_delay", layout.commit_delay_us), ("commit_siblings", 0)):
        stack.pg.psql(f"ALTER SYSTEM SET {name} = {value}")
    stack.pg.psql("SELECT pg_reload_conf()")
    if not layout.round_trip_ms:
        yield stack.pg.port
        return
    port = servers.free_port()
    program = ROOT / "build/front"
    subprocess.run(["go", "build", "-mod=readonly", "-o", program, "./front"], cwd=ROOT / "tests/chaos", check=True)
    with systems.process(program, f"pg={port}:{stack.pg.port}") as proxy:
        assert proxy.stdout and proxy.stdout.readline() == "ready\n"
        print("pg slow", layout.round_trip_ms // 2, file=proxy.stdin, flush=True)  # in each direction
        assert proxy.stdout.readline() == "ok\n"
        yield port


@contextlib.contextmanager
def versions(stack: Any, options: argparse.Namespace, layout: Layout) -> Iterator[dict[str, systems.System]]:
    ours = str(Path(harness.HOLDFAST).resolve())
    programs = {
        "holdfast": (ours, ROOT, dict(options.set)),
        RELEASE: (release.released_binary(RELEASE, "release"), release.released_clients(RELEASE), {}),
    }
    with contextlib.ExitStack() as running:
        port, started = running.enter_context(slowed_database(stack, layout)), {}
        for name, (harness.HOLDFAST, tree, settings) in programs.items():
            handlers = systems.exec_handler("noop", 0) | {"worker.app.command": effects.python_worker(tree=tree)}
            started[name] = running.enter_context(
                systems.holdfast(stack, handlers | settings, layout.pods, postgres_port=port)
            )
            for kind in ("noop", "calls1"):  # warm-up
                started[name].run(kind, 100 * layout.pods, 100)
        harness.HOLDFAST = ours
        yield started


def one_round(system: systems.System, workload: str, random: bool, size: float) -> Figures:
    if workload == "sequence":
        return {"p50": effects.Side(system.run, size, ledger=True).further_ms("calls")}
    if workload == "backlog":
        return {"rate": system.run("calls3", max(1, round(1500 * size))).rate}
    kind, rate = LOADS[workload]
    used = system.run(kind, max(2, round(rate * ROUND_S * size)), rate, random)
    parts = {part: 1000 * used.cpu[part] / used.count for part in ("worker", "PostgreSQL", "Kafka")}
    p99 = statistics.quantiles(used.result_ms, n=100, method="inclusive")[98]
    start = {"start": statistics.median(used.start_ms)} if used.start_ms else {}
    return {"p50": statistics.median(used.result_ms), "p99": p99, "cpu": sum(parts.values())} | start | parts


def alternate(
    started: dict[str, systems.System], workload: str, random: bool, options: argparse.Namespace
) -> dict[str, list[Figures]]:
    rounds: dict[str, list[Figures]] = {name: [] for name in started}
    for repetition in range(options.repetitions):
        for name in list(started)[:: -1 if repetition % 2 else 1]:
            rounds[name].append(one_round(started[name], workload, random, options.size))
            shown = ", ".join(f"{key} {report.number(value)}" for key, value in rounds[name][-1].items())
            print(f"latency {workload} {name}: {shown}", file=sys.stderr, flush=True)
    return rounds


def margins(workload: str, ratios: Figures, layout: Layout) -> list[float]:
    """No figure may be worse than the release's. A slow database leaves CPU time to spare, so only time counts there."""
    keys = ("p50",) if layout.is_slow else ("p50", "cpu")
    return [ratios["rate"]] if workload == "backlog" else [1 / ratios[key] for key in keys if key in ratios]


def measure_on(stack: Any, options: argparse.Namespace) -> int:
    rows, judged, figures = [], [], {}
    for layout in report.selected(options.systems, LAYOUTS):
        medians = {}
        with versions(stack, options, LAYOUTS[layout]) as started:
            for workload in report.selected(options.workloads, WORKLOADS):
                if layout != "even" and workload not in LOADS:
                    continue
                ours, old = alternate(started, workload, LAYOUTS[layout].random, options).values()
                medians[workload] = statistics.median(r.get("p50", 0) for r in ours)
                pairs = list(zip(ours, old, strict=True))
                ratios = {key: statistics.median(a[key] / b[key] for a, b in pairs) for key in ours[0]}
                cells = [
                    f"{report.number(statistics.median(r[key] for r in ours))} ({ratios[key]:.2f})"
                    if key in ratios
                    else ""
                    for key in COLUMNS
                ]
                rows.append([layout, workload, *cells])
                judged += margins(workload, ratios, LAYOUTS[layout])
                figures[f"{layout} {workload}"] = ratios
        if LAYOUTS[layout].is_slow and {"call20", "call100"} <= medians.keys():
            growth = medians["call100"] / medians["call20"]
            figures[layout] = {"growth": growth}
            judged.append(SLOW_GROWTH / growth)
    print(report.table(["Layout", "Workload", *COLUMNS.values()], rows))
    print(f"\nIn parentheses: relative to {RELEASE}. The figure of `sequence` is for each further call.")
    return report.finish("latency", judged, figures)


def warm_up(stack: Any, options: argparse.Namespace) -> None:
    with versions(stack, options, Layout()) as started:
        systems.warm_up_kafka(lambda: [system.run("calls1", 200, 50) for system in started.values()], options.size)


def measure(options: argparse.Namespace) -> int:
    with systems.start_servers() as stack:
        warm_up(stack, options)
        return measure_on(stack, options)
