"""The cost of a ledger call to a function tool that does nothing, in each SDK and beside Restate and Temporal.

C has no function tools, so it is compared with the SDKs on calls of an HTTP tool that answers at once.
Each round starts one system afresh and stops it before the other starts. The order alternates, and medians are reported.
"""

import argparse
import contextlib
import json
import shlex
import shutil
import statistics
import string
import subprocess
import sys
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import report
import restate
import stack as servers
import systems
import temporal

ROOT = Path(__file__).resolve().parents[1]
SEQUENCE = 51  # effects_app.py has tasks of this length
ROWS = {
    "call_ms": "Each further call in a sequence, ms",
    "calls_per_s": "Runs of three calls per second",
    "call_p50_ms": "Result p50 of one-call runs at 100/s, ms",
    "step_p50_ms": "Result p50 of one-step runs at 100/s, ms",
    "wal_kb": "WAL per call, kB",
    "step_ms": "Each further step in a sequence, ms",
    "noop_per_s": "Runs of an empty function per second",
    "http_per_s": "Runs of three HTTP calls per second",
    "http_cpu_ms": "PostgreSQL's CPU time for each, ms",
}
NOTE = (
    "Restate records an effect only afterwards, so recording an intent first takes a second ctx.run. It has no Kafka on either "
    "side:\nits TypeScript service is invoked over HTTP, from 128 connections for the throughput figures."
)
TEMPORAL_NOTE = "Temporal is its development server on SQLite, so only the latency of an activity is measured."
Figures = dict[str, float]


def python_worker(wrapper: str = "", tree: Path = ROOT) -> str:
    """`tree` has the SDK."""
    app = ROOT / "bench/sdk/effects_app.py"
    return f"PYTHONPATH={tree}/sdk/python/src exec {wrapper} {sys.executable} -m holdfast {app}"


def build_typescript() -> None:
    subprocess.run(["npm", "run", "build"], cwd=ROOT / "sdk/typescript", check=True, stdout=sys.stderr)


def build_go(package: str, name: str) -> Path:
    binary = ROOT / "build" / name
    subprocess.run(
        ["go", "build", "-buildvcs=false", "-o", binary, package], cwd=ROOT / "bench/sdk/effects_go", check=True
    )
    return binary


def build_java(name: str) -> list[str | Path]:
    """Compiles a class of bench/sdk with the SDK, and returns its command."""
    classes, libraries = ROOT / "build/bench_java" / name, Path(servers.DEPS, "java/libs/*")
    sources = ["-sourcepath", f"{ROOT}/sdk/java/src/main/java", f"{ROOT}/bench/sdk/{name}.java"]
    shutil.rmtree(classes, ignore_errors=True)
    subprocess.run(["javac", "-d", classes, "-cp", libraries, *sources], check=True)
    # In a run this short, the optimizing compiler costs more CPU than it saves.
    return ["java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp", f"{classes}:{libraries}", name]


def go_worker() -> str:
    return f"exec {build_go('.', 'effects_go')}"


def java_worker() -> str:
    return f"exec {shlex.join(map(str, build_java('EffectsApp')))}"


# Each builds its application and returns the worker's command. The system "holdfast" is the Python SDK.
WORKERS: dict[str, Callable[[], str]] = {"holdfast": python_worker, "go": go_worker, "java": java_worker}
TITLES = {
    "holdfast": "holdfast, Python",
    "go": "holdfast, Go",
    "java": "holdfast, Java",
    "c": "holdfast, a C plugin",
    "restate": f"Restate {restate.VERSION}, one `ctx.run`",
    "restate-intent": f"Restate {restate.VERSION}, two `ctx.run`",
    "temporal": f"Temporal CLI {temporal.VERSION}",
}


class Side:
    """The measurements on one running system. `run` takes a task name, a count and a rate."""

    def __init__(
        self, run: Callable[[str, int, int], systems.Round], size: float, ledger: bool, functions: bool = True
    ) -> None:
        self.run, self.size, self.ledger, self.functions = run, size, ledger, functions
        self.kinds = ["call"] * functions + ["step"] * ledger

    def scaled(self, count: int) -> int:
        return max(1, round(count * self.size))

    def further_ms(self, kind: str) -> float:
        short, long = (
            statistics.median(self.run(f"{kind}{length}", 1, 1).result_ms[0] for _ in range(self.scaled(9)))
            for length in (1, SEQUENCE)
        )
        return (long - short) / (SEQUENCE - 1)

    def sequence(self) -> Figures:
        return {f"{kind}_ms": self.further_ms(f"{kind}s") for kind in self.kinds}

    def throughput(self) -> Figures:
        if not self.functions:
            return {"noop_per_s": self.run("steps0", self.scaled(5000), 0).rate}
        calls, noop = self.run("calls3", self.scaled(2500), 0), self.run("steps0", self.scaled(5000), 0)
        wal = (calls.wal_bytes / calls.count - noop.wal_bytes / noop.count) / 3
        return {"calls_per_s": calls.rate, "noop_per_s": noop.rate} | ({"wal_kb": wal / 1000} if self.ledger else {})

    def latency(self) -> Figures:
        return {
            f"{kind}_p50_ms": statistics.median(self.run(f"{kind}s1", self.scaled(400), 100).result_ms)
            for kind in self.kinds
        }

    def http(self) -> Figures:
        if not self.ledger:
            return {}
        self.run("posts3", self.scaled(500), 0)  # warm-up
        used = self.run("posts3", self.scaled(2500), 0)
        return {"http_per_s": used.rate, "http_cpu_ms": 1000 * used.cpu["PostgreSQL"] / used.count}


WORKLOADS = {"sequence": Side.sequence, "latency": Side.latency, "throughput": Side.throughput, "http": Side.http}


def plugin_settings() -> dict[str, str]:
    options = {"kind": "plugin", "library": str(systems.PROGRAMS / "libeffects_plugin.so")}
    names = "posts3", "steps0", "steps1", f"steps{SEQUENCE}", f"steps{10 * SEQUENCE}"
    return {f"handler.{name}.{option}": value for name in names for option, value in options.items()}


@contextlib.contextmanager
def http_tool() -> Iterator[dict[str, str]]:
    """Yields the settings of the tool `post`."""
    with systems.process(systems.PROGRAMS / "tool_server", "0") as server:
        assert server.stdout
        port = json.loads(server.stdout.readline())["port"]
        yield {"tool.post.url": f"http://{servers.HOST}:{port}/", "tool.post.allow_private": "true"}


@contextlib.contextmanager
def started(name: str, stack: Any, options: argparse.Namespace) -> Iterator[Side]:
    if name in WORKERS or name == "c":
        handlers = plugin_settings() if name == "c" else {"worker.app.command": WORKERS[name]()}
        with http_tool() as tool, systems.holdfast(stack, handlers | tool | dict(options.set)) as system:
            yield Side(system.run, options.size, ledger=True, functions=name != "c")
        return
    with temporal.start() if name == "temporal" else restate.start() as driver:

        def run(kind: str, count: int, rate: int) -> systems.Round:
            if name == "restate-intent":  # one ctx.run records the intent, and a second the result
                kind = f"actions{2 * int(kind.lstrip(string.ascii_lowercase))}"
            return systems.Round(count, **systems.request(driver, kind, count, rate))

        yield Side(run, options.size, ledger=False)


def against_python(medians: dict[str, Figures]) -> dict[str, float]:
    """For each other SDK, its runs of three calls per second as a multiple of Python's."""
    python = medians.get("holdfast", {}).get("calls_per_s")
    others = [name for name in medians if name in WORKERS and name != "holdfast"]
    return {name: medians[name]["calls_per_s"] / python for name in others} if python else {}


def against_sdks(medians: dict[str, Figures]) -> float | None:
    """C's runs of three HTTP calls per second, as a multiple of the fastest SDK's."""
    rates = {name: figures["http_per_s"] for name, figures in medians.items() if "http_per_s" in figures}
    in_c = rates.pop("c", None)
    return in_c / max(rates.values()) if in_c and rates else None


def measure(options: argparse.Namespace) -> int:
    if options.write:
        raise ValueError("effects does not support --write")
    workloads = report.selected(options.workloads, WORKLOADS)
    names = report.selected(options.systems, TITLES)
    rounds: dict[str, list[Figures]] = {name: [] for name in names}
    with systems.start_servers() as stack:
        if WORKERS.keys() & names:
            with started("holdfast", stack, options) as side:
                systems.warm_up_kafka(side.latency, options.size)
        for repetition in range(options.repetitions):
            for name in names[:: -1 if repetition % 2 else 1]:
                loads = [load for load in workloads if name != "temporal" or load == "sequence"]
                with started(name, stack, options) as side:
                    warm_up = "calls3" if side.functions else "posts3"
                    side.run(warm_up, side.scaled(50 if name == "temporal" else 500), 0)
                    figures = {key: value for load in loads for key, value in WORKLOADS[load](side).items()}
                rounds[name].append(figures)
                shown = ", ".join(f"{key} {report.number(value)}" for key, value in figures.items())
                print(f"effects {repetition + 1}/{options.repetitions} {name}: {shown}", file=sys.stderr, flush=True)
    medians = {name: {key: statistics.median(r[key] for r in got) for key in got[0]} for name, got in rounds.items()}
    keys = [key for key in ROWS if any(key in side for side in medians.values())]
    rows = [[TITLES[name], *(report.spread(got, key) for key in keys)] for name, got in rounds.items()]
    print(report.table(["System", *(ROWS[key] for key in keys)], rows))
    ratios = against_python(medians)
    for name, ratio in ratios.items():
        print(f"\n{TITLES[name]}, runs of three calls: {report.verdict('at least as fast as Python', ratio)}")
    if margin := against_sdks(medians):
        ratios["c"] = margin
        print(f"\n{TITLES['c']}, runs of three HTTP calls: {report.verdict('faster than every SDK', margin)}")
    if "restate" in names:
        print(f"\n{NOTE}")
    if "temporal" in names:
        print(f"\n{TEMPORAL_NOTE}")
    return report.finish("effects", list(ratios.values()), medians)
