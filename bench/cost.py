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

RELEASE = "0.3.0"
PODS = 12
Figures = dict[str, float]
SEQUENCE = 51  # effects_app.py has tasks of this length
COUNTING = {"shared_preload_libraries": "pg_stat_statements", "pg_stat_statements.track": "none"}
ROWS = {
    "call_statements": "SQL statements for one more call",
    "call_ms": "PostgreSQL CPU for one more call, ms",
    "call_run_ms": "PostgreSQL CPU for a one-call run at 100 runs/s, ms",
    "calls_per_s": "Runs of three calls per second",
    "once_ms": "PostgreSQL CPU for a no-op run with `max_attempts = 1`, ms",
    "once_ratio": "The same, relative to the default",
    "step_cpu_ms": "CPU for a one-step Python run at 100 runs/s, ms",
    "step_p50_ms": "Its result p50, ms",
    "empty_cpu_ms": "CPU for an empty run at 20 runs/s, ms",
    "empty_p50_ms": "Its result p50, ms",
    "noop_per_s": "No-op runs per second",
    "noop_ratio": "The same, relative to graphile-worker",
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

    def compared(self) -> dict[str, Callable[[], Figures]]:
        return {"calls": self.calls, "once": self.once, "load": self.load, "noop": self.noop}

    def calls(self) -> Figures:
        with self.started({"worker.app.command": self.worker}) as system:
            system.run("calls3", 200, 200)  # warm-up
            figures = {"call_ms": per_further_call(lambda kind: database_ms(system.run(kind, 1)), self.scaled(5))}
            with counting(system):
                figures["call_statements"] = per_further_call(lambda kind: statements(system, kind), self.scaled(3))
            figures["call_run_ms"] = database_ms(system.run("calls1", self.scaled(400), 100))
            return figures | {"calls_per_s": system.run("calls3", self.scaled(2500)).rate}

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


def database_ms(used: systems.Round) -> float:
    return 1000 * used.cpu["PostgreSQL"] / used.count


def per_further_call(cost_of: Callable[[str], float], times: int) -> float:
    short, long = (statistics.median(cost_of(f"calls{n}") for _ in range(times)) for n in (1, SEQUENCE))
    return (long - short) / (SEQUENCE - 1)


@contextlib.contextmanager
def counting(system: systems.System) -> Iterator[None]:
    """Counting costs CPU time, so it is off for the other figures."""
    system.db.execute("CREATE EXTENSION pg_stat_statements")
    system.db.execute("ALTER SYSTEM SET pg_stat_statements.track = 'all'")
    system.db.execute("SELECT pg_reload_conf()")
    yield
    system.db.execute("ALTER SYSTEM SET pg_stat_statements.track = 'none'")
    system.db.execute("SELECT pg_reload_conf()")


def statements(system: systems.System, kind: str) -> int:
    """All statements that start during one run, including nested ones and the pod's background work."""
    system.db.execute("SELECT pg_stat_statements_reset()")
    system.run(kind, 1)
    return system.number("SELECT sum(calls) FROM pg_stat_statements")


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
            found[name] = ours.compared() | {"fleet": ours.fleet}
        elif name == RELEASE:
            old = Holdfast(stack, options, release.released_binary(name, "release"), release.released_clients(name))
            found[name] = old.compared()
        else:
            found[name] = {"noop": graphile}
    return found


def targets(medians: dict[str, Figures]) -> dict[str, tuple[str, float]]:
    """The requirement and its margin, for each figure that can be judged."""
    ours, old = (medians.get(name, {}) for name in ("holdfast", RELEASE))
    found = {}
    both = ours.keys() & old.keys()
    for key, share in {"call_statements": 0.5, "call_ms": 0.55, "call_run_ms": 0.6, "step_cpu_ms": 0.6}.items():
        if key in both:
            found[key] = f"≤ {share} × {RELEASE}", share * old[key] / ours[key]
    found |= {key: (f"≤ {RELEASE}", old[key] / ours[key]) for key in both & {"step_p50_ms", "empty_p50_ms"}}
    found |= {key: (f"≥ {RELEASE}", ours[key] / old[key]) for key in both & {"calls_per_s", "noop_per_s"}}
    if "once_ratio" in ours:
        found["once_ratio"] = "≤ 3", 3 / ours["once_ratio"]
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
    workloads = report.selected(options.workloads, ("calls", "once", "load", "noop", "fleet"))
    with systems.start_servers(COUNTING) as stack:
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
    return report.finish("cost", [margin for _, margin in judged.values()], medians)
