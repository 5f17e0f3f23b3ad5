"""Each feature at a usual size and at ten times that, ranked by its growth and by its cost beside a comparable path.

The workloads of one application share an installation, and run in the order of their table. Each is warmed up once. Idle
work is included, so a short workload looks dearer than it is, and its growth smaller. After a failure, the remaining
workloads get a new installation.
"""

import argparse
import statistics
import sys
from dataclasses import dataclass, field
from typing import Any

import report
import systems
from breadth_site import Figures, Site, installation
from breadth_workloads import WORKLOADS, Workload

FACTOR = 10
MAX_GROWTH, MAX_COST = 2.0, 3.0
COLUMNS = {
    "cpu_ms": "CPU, ms",
    "statements": "Statements",
    "buffers": "Buffers",
    "wal_kb": "WAL, kB",
    "peak_mb": "Pod's peak, MB",
}


def trial(site: Site, workload: Workload, size: int) -> Figures:
    work = site.trial(size)
    if workload.prepare:
        workload.prepare(work)
    return site.measure(lambda: workload.run(work), workload.reads or size)


def medians(site: Site, workload: Workload, size: int, repetitions: int) -> Figures:
    rounds = [trial(site, workload, size) for _ in range(repetitions)]
    return {key: statistics.median(figures[key] for figures in rounds) for key in rounds[0]}


@dataclass
class Results:
    """`sizes` has each workload's figures by factor, and `errors` the reason why a workload lacks some."""

    sizes: dict[str, dict[int, Figures]] = field(default_factory=dict)
    errors: dict[str, str] = field(default_factory=dict)

    def missing(self, names: list[str]) -> list[tuple[str, int]]:
        """In the order of measurement. A history cannot shrink, so its larger size comes after all usual ones."""
        wanted = [(name, factor) for name in names for factor in (1, FACTOR) if name not in self.errors]
        wanted.sort(key=lambda item: WORKLOADS[item[0]].app == "history" and item[1] == FACTOR)
        return [(name, factor) for name, factor in wanted if factor not in self.sizes.get(name, {})]

    def fail(self, name: str, error: Exception) -> None:
        self.errors[name] = " ".join(f"{type(error).__name__}: {error}".split())[:300]
        print(f"breadth {name}: {self.errors[name]}", file=sys.stderr, flush=True)

    def figures(self, name: str) -> Figures:
        """Those of the larger size, with the growth and the cost beside the comparable workload."""
        usual, large = self.sizes[name][1], self.sizes[name][FACTOR]
        growth = max(large[key] / usual[key] for key in ("cpu_ms", "buffers") if usual[key] > 0)
        like = self.sizes.get(WORKLOADS[name].like, {}).get(FACTOR)
        return large | {"growth": growth} | ({"cost": large["cpu_ms"] / like["cpu_ms"]} if like else {})


def measure_until_failure(site: Site, names: list[str], options: argparse.Namespace, results: Results) -> None:
    warm = set()
    for name, factor in results.missing(names):
        workload = WORKLOADS[name]
        size = max(1, round(workload.size * options.size)) if workload.scales else workload.size
        try:
            if name not in warm:
                trial(site, workload, factor * size if workload.app == "history" else size)
                warm.add(name)
            figures = medians(site, workload, factor * size, options.repetitions) | {"size": factor * size}
        except Exception as error:
            results.fail(name, error)
            return
        results.sizes.setdefault(name, {})[factor] = figures
        shown = ", ".join(f"{key} {report.number(value)}" for key, value in figures.items())
        print(f"breadth {name}: {shown}", file=sys.stderr, flush=True)


def measure_app(stack: Any, names: list[str], options: argparse.Namespace, results: Results) -> None:
    try:
        while results.missing(names):
            with installation(stack, WORKLOADS[names[0]].app, dict(options.set)) as site:
                measure_until_failure(site, names, options, results)
    except Exception as error:
        for name in dict(results.missing(names)):
            results.fail(name, error)


def margin(workload: Workload, figures: Figures) -> float:
    growth = 1 if workload.growth_reason else figures["growth"]
    cost = 0 if workload.reason else figures.get("cost", 0)
    return 1 / max(growth / MAX_GROWTH, cost / MAX_COST)


def row(name: str, figures: Figures) -> list[str]:
    workload = WORKLOADS[name]
    size = f"{figures['size']:,.0f} {workload.unit}"
    cost = f"{figures['cost']:.1f} × {workload.like}" if "cost" in figures else ""
    return [
        name,
        f"A read beside {size}" if workload.reads else size,
        *(report.number(figures[key]) for key in COLUMNS),
        "; ".join(filter(None, [f"{figures['growth']:.1f}", workload.growth_reason])),
        "; ".join(filter(None, [cost, cost and workload.reason])),
    ]


def measure(options: argparse.Namespace) -> int:
    """Returns 2 if a workload has failed, after printing the figures of the others."""
    chosen = report.selected(options.workloads, WORKLOADS)
    needed = {*chosen, *(WORKLOADS[name].like for name in chosen)}
    names = [name for name in WORKLOADS if name in needed]
    results = Results()
    with systems.start_servers({"shared_preload_libraries": "pg_stat_statements"}) as stack:
        for app in dict.fromkeys(WORKLOADS[name].app for name in names):
            measure_app(stack, [name for name in names if WORKLOADS[name].app == app], options, results)
    figures = {name: results.figures(name) for name in names if name not in results.errors}
    margins = {name: margin(WORKLOADS[name], figures[name]) for name in figures}
    rows = [row(name, figures[name]) for name in sorted(margins, key=margins.__getitem__)]
    print(report.table(["Workload", "Larger size", *COLUMNS.values(), "Growth", "CPU beside"], rows), end="\n\n")
    for name, error in results.errors.items():
        print(f"{name} failed: {error}")
    status = report.finish("breadth", [*margins.values(), *(0 for _ in results.errors)], figures)
    return 2 if results.errors else status
