"""What a run costs at ordinary load, and how many transactions a fleet of pods makes with and without Redis.

Each round starts one system afresh and stops it before the next starts. The order alternates, and medians are reported.
"""

import argparse
import contextlib
import importlib
import statistics
import sys
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import harness
import report
import systems

ROOT = Path(__file__).resolve().parents[1]
sys.path.append(str(ROOT))
release = importlib.import_module("tests.upgrade.release")  # mypy would see tests/lib under two names

RELEASE = "0.2.0"
PODS = 12
Figures = dict[str, float]
ROWS = {
    "step_cpu_ms": "CPU for a one-step Python run at 100 runs/s, ms",
    "step_p50_ms": "Its result p50, ms",
    "empty_cpu_ms": "CPU for an empty run at 20 runs/s, ms",
    "empty_p50_ms": "Its result p50, ms",
    "noop_ratio": "No-op runs per second, relative to graphile-worker",
    "wal_kb": "WAL for a no-op run, kB",
    "idle_redis": f"Transactions/s of {PODS} idle pods with Redis",
    "idle_alone": "The same without Redis",
    "limited_redis": f"Transactions/s of {PODS} pods on a rate-limited backlog with Redis",
    "limited_alone": "The same without Redis",
}


class Holdfast:
    """The measurements on one version: its program, and the source tree that has its SDK."""

    def __init__(self, stack: Any, options: argparse.Namespace, binary: str, tree: Path) -> None:
        self.stack, self.options, self.binary = stack, options, binary
        app = ROOT / "bench/sdk/effects_app.py"
        self.worker = f"PYTHONPATH={tree}/sdk/python/src exec {sys.executable} -m holdfast {app}"

    def scaled(self, count: int) -> int:
        return max(1, round(count * float(self.options.size)))

    @contextlib.contextmanager
    def started(self, settings: dict[str, str], pods: int = 1) -> Iterator[systems.System]:
        harness.HOLDFAST = self.binary
        with systems.holdfast(self.stack, settings | dict(self.options.set), pods) as system:
            yield system

    def load(self) -> Figures:
        figures: Figures = {}
        with self.started({"worker.app.command": self.worker}) as system:
            system.run("steps1", 200, 200)  # warm-up
            for name, kind, count, rate in (("step", "steps1", 600, 100), ("empty", "plan", 100, 20)):
                used = system.run(kind, self.scaled(count), rate)
                parts = {part: 1000 * used.cpu[part] / used.count for part in ("worker", "PostgreSQL", "Kafka")}
                figures |= {f"{name}_{part}_ms": ms for part, ms in parts.items()}
                figures |= {f"{name}_cpu_ms": sum(parts.values()), f"{name}_p50_ms": statistics.median(used.result_ms)}
        return figures

    def noop(self) -> Figures:
        with self.started({}) as system:
            return noop(system, "plan", self.scaled(20_000))

    def fleet(self) -> Figures:
        settings = systems.exec_handler("limited", 0) | {"handler.limited.rate_limit": "5"}
        settings |= {"worker.app.command": self.worker, "handler.limited.processes": "1"}
        figures = {}
        for name, url in (("redis", self.stack.redis.url), ("alone", "")):
            with self.started(settings | {"redis.url": url}, PODS) as system:
                system.run("plan", 20)
                time.sleep(5)  # the pods divide the partitions
                figures[f"idle_{name}"] = transactions_per_s(system)
                print("limited", 1000, 0, file=system.driver.stdin, flush=True)  # outlasts the measurement
                time.sleep(2)
                figures[f"limited_{name}"] = transactions_per_s(system)
        return figures


def noop(system: systems.System, kind: str, count: int) -> Figures:
    system.run(kind, count // 2)
    system.db.execute("CHECKPOINT")
    used = system.run(kind, count)
    return {"noop_per_s": used.rate, "wal_kb": used.wal_bytes / used.count / 1000}


def transactions_per_s(system: systems.System, seconds: float = 8) -> float:
    query = "SELECT xact_commit FROM pg_stat_database WHERE datname = current_database()"
    before = system.number(query)
    time.sleep(seconds)
    return (system.number(query) - before) / seconds


def sides(stack: Any, options: argparse.Namespace) -> dict[str, dict[str, Callable[[], Figures]]]:
    """The workloads of each selected system."""

    def graphile() -> Figures:
        with systems.peer(stack, "graphile") as system:
            return noop(system, "noop", round(20_000 * float(options.size)))

    found: dict[str, dict[str, Callable[[], Figures]]] = {}
    for name in report.selected(options.systems, ("holdfast", RELEASE, "graphile")):
        if name == "holdfast":
            ours = Holdfast(stack, options, str(Path(options.binary or harness.HOLDFAST).resolve()), ROOT)
            found[name] = {"load": ours.load, "noop": ours.noop, "fleet": ours.fleet}
        elif name == RELEASE:
            old = Holdfast(stack, options, release.released_binary(name, "release"), release.released_clients(name))
            found[name] = {"load": old.load, "noop": old.noop}
        else:
            found[name] = {"noop": graphile}
    return found


def targets(medians: dict[str, Figures]) -> dict[str, tuple[str, float]]:
    """The requirement and its margin, for each figure that can be judged."""
    ours, old = (medians.get(name, {}) for name in ("holdfast", RELEASE))
    found = {}
    if "step_cpu_ms" in ours and "step_cpu_ms" in old:
        found["step_cpu_ms"] = f"≤ 0.6 × {RELEASE}", 0.6 * old["step_cpu_ms"] / ours["step_cpu_ms"]
        found |= {key: (f"≤ {RELEASE}", old[key] / ours[key]) for key in ("step_p50_ms", "empty_p50_ms")}
    if "noop_ratio" in ours:
        found["noop_ratio"] = "≥ 0.45", ours["noop_ratio"] / 0.45
    if "wal_kb" in ours:
        found["wal_kb"] = "≤ 2.7", 2.7 / ours["wal_kb"]
    for state in ("idle", "limited") if "idle_redis" in ours else ():
        found[f"{state}_redis"] = "≤ 0.5 × without", 0.5 * ours[f"{state}_alone"] / ours[f"{state}_redis"]
    return found


def cell(rounds: list[Figures], key: str) -> str:
    values = [figures[key] for figures in rounds if key in figures]
    if not values:
        return ""
    middle, low, high = (report.number(pick(values)) for pick in (statistics.median, min, max))
    return f"{middle} ({low} to {high})"


def measure(options: argparse.Namespace) -> int:
    workloads = report.selected(options.workloads, ("load", "noop", "fleet"))
    with systems.start_servers() as stack:
        measured = sides(stack, options)
        if "load" in workloads and "holdfast" in measured:
            for _ in range(2):  # Kafka's compiler must have finished, or its CPU time would count
                measured["holdfast"]["load"]()
        rounds: dict[str, list[Figures]] = {name: [] for name in measured}
        for repetition in range(options.repetitions):
            for name in list(measured)[:: -1 if repetition % 2 else 1]:
                figures = {k: v for load, run in measured[name].items() if load in workloads for k, v in run().items()}
                rounds[name].append(figures)
                shown = ", ".join(f"{key} {report.number(value)}" for key, value in figures.items())
                print(f"cost {repetition + 1}/{options.repetitions} {name}: {shown}", file=sys.stderr, flush=True)
    for got in rounds.values() if "noop" in workloads else ():
        for figures, peer in zip(got, rounds.get("graphile", []), strict=False):
            figures["noop_ratio"] = figures["noop_per_s"] / peer["noop_per_s"]
    medians = {name: {key: statistics.median(r[key] for r in got) for key in got[0]} for name, got in rounds.items()}
    judged = targets(medians)
    rows = [
        [title, *(cell(got, key) for got in rounds.values()), report.verdict(*judged[key]) if key in judged else ""]
        for key, title in ROWS.items()
        if any(key in side for side in medians.values())
    ]
    table = report.table(
        ["Measurement", *(name.replace("graphile", "graphile-worker") for name in rounds), "Target"], rows
    )
    print(table)
    if options.write:
        report.write("cost", table)
    return report.finish("cost", [margin for _, margin in judged.values()], medians)
