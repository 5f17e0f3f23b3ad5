"""What plain runs cost: in counts, under a backlog and at ordinary load beside the latest release, and in a fleet of pods.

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

import counts
import effects
import harness
import peers
import report
import systems

ROOT = Path(__file__).resolve().parents[1]
sys.path.append(str(ROOT))
release = importlib.import_module("tests.upgrade.release")  # mypy would see tests/lib under two names

RELEASE = release.LATEST
PODS = 12
RATES = {"noop", "checkpoints", "calls_per_s"}
COSTS = {"idle", "step_cpu_ms", "step_p50_ms", "empty_p50_ms"}
SLACK = 0.05  # of the release's figure
Figures = dict[str, float]
COUNTED = ("counts", "instructions")
TIMED = ("backlog", "calls", "once", "load", "fleet")
WARMED = ("backlog", "load")
ROWS = {
    "noop": "No-op runs per second",
    "checkpoints": "Runs of three checkpoints per second",
    "calls_per_s": "Runs of three calls per second",
    "idle": "Idle pod and PostgreSQL, % of a core",
    "once_ms": "PostgreSQL CPU for a no-op run with `max_attempts = 1`, ms",
    "once_ratio": "The same, relative to the default",
    "step_cpu_ms": "CPU for a one-step Python run at 100 runs/s, ms",
    "step_p50_ms": "Its result p50, ms",
    "empty_cpu_ms": "CPU for an empty run at 20 runs/s, ms",
    "empty_p50_ms": "Its result p50, ms",
    "idle_redis": f"Transactions/s of {PODS} idle pods with Redis",
    "idle_alone": "The same without Redis",
    "limited_redis": f"Transactions/s of {PODS} pods on a rate-limited backlog with Redis",
    "limited_alone": "The same without Redis",
}


class Holdfast:
    """The measurements on one version: its program, and the source tree that has its SDK."""

    def __init__(self, stack: Any, options: argparse.Namespace, binary: str, tree: Path) -> None:
        self.stack, self.options, self.binary = stack, options, binary
        self.worker = effects.python_worker(tree=tree)

    def scaled(self, count: int) -> int:
        return max(1, round(count * float(self.options.size)))

    @contextlib.contextmanager
    def started(self, settings: dict[str, str], pods: int = 1) -> Iterator[systems.System]:
        harness.HOLDFAST = self.binary
        with systems.holdfast(self.stack, settings | dict(self.options.set), pods) as system:
            yield system

    def compared(self) -> dict[str, Callable[[], Figures]]:
        return {name: getattr(self, name) for name in TIMED if name != "fleet"}

    def backlog(self) -> Figures:
        """One round of the workloads of `peers`."""
        harness.HOLDFAST = self.binary
        once = argparse.Namespace(**vars(self.options) | {"repetitions": 1})
        return peers.run_workloads(self.stack, "holdfast", ["noop", "checkpoints", "idle"], once)

    def calls(self) -> Figures:
        with self.started({"worker.app.command": self.worker}) as system:
            system.run("calls3", self.scaled(500))  # the warm-up of `effects`
            used = system.run("calls3", self.scaled(2500))
        return {"calls_per_s": used.rate} | {f"calls_{part}_ms": 1000 * s / used.count for part, s in used.cpu.items()}

    def once(self) -> Figures:
        with self.started(systems.exec_handler("noop", 0) | systems.exec_handler("once", 0)) as system:
            system.run("noop", 200)  # warm-up
            usual, once = (database_ms(system.run(kind, self.scaled(2000))) for kind in ("noop", "once"))
        return {"once_ms": once, "once_ratio": once / usual}

    def load(self) -> Figures:
        figures: Figures = {}
        with self.started({"worker.app.command": self.worker}) as system:
            system.run("steps1", 200, 200)  # warm-up
            for name, kind, count, rate in (("step", "steps1", 600, 100), ("empty", "plan", 100, 20)):
                figures |= per_run(name, system.run(kind, self.scaled(count), rate))
        return figures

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


def per_run(name: str, used: systems.Round) -> Figures:
    parts = {f"{name}_{part}_ms": 1000 * used.cpu[part] / used.count for part in ("worker", "PostgreSQL", "Kafka")}
    return parts | {f"{name}_cpu_ms": sum(parts.values()), f"{name}_p50_ms": statistics.median(used.result_ms)}


def database_ms(used: systems.Round) -> float:
    return 1000 * used.cpu["PostgreSQL"] / used.count


def transactions_per_s(system: systems.System, seconds: float = 8) -> float:
    query = "SELECT xact_commit FROM pg_stat_database WHERE datname = current_database()"
    before = system.number(query)
    time.sleep(seconds)
    return (system.number(query) - before) / seconds


def sides(stack: Any, options: argparse.Namespace) -> dict[str, dict[str, Callable[[], Figures]]]:
    """The workloads of each selected system."""
    found: dict[str, dict[str, Callable[[], Figures]]] = {}
    for name in report.selected(options.systems or f"holdfast,{RELEASE}", ("holdfast", *reversed(release.COMMITS))):
        if name == "holdfast":
            ours = Holdfast(stack, options, str(Path(harness.HOLDFAST).resolve()), ROOT)
            found[name] = ours.compared() | {"fleet": ours.fleet}
        else:
            old = Holdfast(stack, options, release.released_binary(name, "release"), release.released_clients(name))
            found[name] = old.compared()
    return found


def targets(medians: dict[str, Figures]) -> dict[str, tuple[str, float]]:
    """The requirement and its margin, for each figure that can be judged."""
    ours, old = (medians.get(name, {}) for name in ("holdfast", RELEASE))
    found = {}
    both = ours.keys() & old.keys()
    for key in both & RATES:
        found[key] = f"≥ {1 - SLACK} × {RELEASE}", ours[key] / old[key] / (1 - SLACK)
    for key in both & COSTS:
        found[key] = f"≤ {1 + SLACK} × {RELEASE}", (1 + SLACK) * old[key] / ours[key]
    if "once_ratio" in ours:
        found["once_ratio"] = "≤ 3", 3 / ours["once_ratio"]
    for state in ("idle", "limited") if "idle_redis" in ours else ():
        found[f"{state}_redis"] = "≤ 0.5 × without", 0.5 * ours[f"{state}_alone"] / ours[f"{state}_redis"]
    return found


def measure(options: argparse.Namespace) -> int:
    workloads = report.selected(options.workloads, COUNTED + TIMED)
    if counted := [name for name in workloads if name in COUNTED]:
        print(counts.table(counted), end="\n\n")
    if counted == workloads:
        return report.finish("cost", [], {})
    with systems.start_servers() as stack:
        measured = sides(stack, options)
        warming = [run for load, run in next(iter(measured.values())).items() if load in workloads and load in WARMED]
        if warming:
            systems.warm_up_kafka(lambda: [run() for run in warming], options.size)
        rounds: dict[str, list[Figures]] = {name: [] for name in measured}
        for repetition in range(options.repetitions):
            for name in list(measured)[:: -1 if repetition % 2 else 1]:
                figures = {k: v for load, run in measured[name].items() if load in workloads for k, v in run().items()}
                rounds[name].append(figures)
                shown = ", ".join(f"{key} {report.number(value)}" for key, value in figures.items())
                print(f"cost {repetition + 1}/{options.repetitions} {name}: {shown}", file=sys.stderr, flush=True)
    medians = {name: {key: statistics.median(r[key] for r in got) for key in got[0]} for name, got in rounds.items()}
    judged = targets(medians)
    rows = [
        [
            title,
            *(report.spread(got, key) for got in rounds.values()),
            report.verdict(*judged[key]) if key in judged else "",
        ]
        for key, title in ROWS.items()
        if any(key in side for side in medians.values())
    ]
    print(report.table(["Measurement", *rounds, "Target"], rows))
    return report.finish("cost", [margin for _, margin in judged.values()], medians)
