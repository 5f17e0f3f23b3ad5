"""Time and CPU from a task's record to its result event at ordinary load, beside the latest release.

Both versions run throughout, and take turns with each workload. A figure is the median of the rounds, and a ratio the
median of the rounds' ratios.
"""

import argparse
import contextlib
import statistics
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import effects
import harness
import report
import systems
from cost import RELEASE, ROOT, release

ROUND_S = 6
Figures = dict[str, float]
# Name: the task, runs per second, and the targets for the ratios of the median and of the CPU time.
LOADS = {
    "noop20": ("noop", 20, 0.7, 0.75),
    "call20": ("calls1", 20, 0.7, 0.75),
    "noop100": ("noop", 100, 0.5, 0.95),
    "call100": ("calls1", 100, 0.5, 0.95),
}
WORKLOADS = (*LOADS, "sequence", "backlog")
# Name: the number of pods, and whether arrivals are a Poisson process.
LAYOUTS = {"even": (1, False), "random": (1, True), "fleet": (3, True)}
COLUMNS = {"p50": "Median, ms", "p99": "99th percentile, ms", "cpu": "CPU, ms", "start": "Start, ms", "rate": "Runs/s"}


@contextlib.contextmanager
def versions(stack: Any, options: argparse.Namespace, pods: int) -> Iterator[dict[str, systems.System]]:
    ours = str(Path(harness.HOLDFAST).resolve())
    programs = {
        "holdfast": (ours, ROOT, dict(options.set)),
        RELEASE: (release.released_binary(RELEASE, "release"), release.released_clients(RELEASE), {}),
    }
    with contextlib.ExitStack() as running:
        started = {}
        for name, (harness.HOLDFAST, tree, settings) in programs.items():
            handlers = systems.exec_handler("noop", 0) | {"worker.app.command": effects.python_worker(tree=tree)}
            started[name] = running.enter_context(systems.holdfast(stack, handlers | settings, pods))
            for kind in ("noop", "calls1"):  # warm-up
                started[name].run(kind, 100 * pods, 100)
        harness.HOLDFAST = ours
        yield started


def one_round(system: systems.System, workload: str, random: bool, size: float) -> Figures:
    if workload == "sequence":
        return {"p50": effects.Side(system.run, size, ledger=True).further_ms("calls")}
    if workload == "backlog":
        return {"rate": system.run("calls3", max(1, round(1500 * size))).rate}
    kind, rate, *_ = LOADS[workload]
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


def margins(workload: str, ratios: Figures) -> list[float]:
    if workload in LOADS:
        *_, median, cpu = LOADS[workload]
        return [median / ratios["p50"], cpu / ratios["cpu"], 1 / ratios["p99"]]
    return [ratios["rate"] if workload == "backlog" else 0.7 / ratios["p50"]]


def measure_on(stack: Any, options: argparse.Namespace) -> int:
    rows, judged, figures = [], [], {}
    for layout in report.selected(options.systems, LAYOUTS):
        pods, random = LAYOUTS[layout]
        with versions(stack, options, pods) as started:
            for workload in report.selected(options.workloads, WORKLOADS):
                if layout != "even" and workload not in LOADS:
                    continue
                ours, old = alternate(started, workload, random, options).values()
                pairs = list(zip(ours, old, strict=True))
                ratios = {key: statistics.median(a[key] / b[key] for a, b in pairs) for key in ours[0]}
                cells = [
                    f"{report.number(statistics.median(r[key] for r in ours))} ({ratios[key]:.2f})"
                    if key in ratios
                    else ""
                    for key in COLUMNS
                ]
                rows.append([layout, workload, *cells])
                judged += margins(workload, ratios)
                figures[f"{layout} {workload}"] = ratios
    print(report.table(["Layout", "Workload", *COLUMNS.values()], rows))
    print(f"\nIn parentheses: relative to {RELEASE}. The figure of `sequence` is for each further call.")
    return report.finish("latency", judged, figures)


def warm_up(stack: Any, options: argparse.Namespace) -> None:
    with versions(stack, options, 1) as started:
        systems.warm_up_kafka(lambda: [system.run("calls1", 200, 50) for system in started.values()], options.size)


def measure(options: argparse.Namespace) -> int:
    with systems.start_servers() as stack:
        warm_up(stack, options)
        return measure_on(stack, options)
