"""Each feature at a usual size and at ten times that, ranked by its growth and by its cost beside a comparable path.

The workloads of one language share an installation, and run in the order of their table. Each is warmed up once. Idle
work is included, so a short workload looks dearer than it is, and its growth smaller.
"""

import argparse
import statistics
import sys
from collections.abc import Iterator

import report
import systems
from breadth_site import Figures, Site, installation
from breadth_workloads import WORKLOADS, Workload

FACTOR = 10
MAX_GROWTH, MAX_COST = 2.0, 3.0
COLUMNS = {"cpu_ms": "CPU, ms", "buffers": "Buffers", "wal_kb": "WAL, kB", "peak_mb": "Pod's peak, MB"}


def trial(site: Site, workload: Workload, size: int) -> Figures:
    work = site.trial(size)
    if workload.prepare:
        workload.prepare(work)
    return site.measure(lambda: workload.run(work), size)


def medians(site: Site, workload: Workload, size: int, repetitions: int) -> Figures:
    rounds = [trial(site, workload, size) for _ in range(repetitions)]
    return {key: statistics.median(figures[key] for figures in rounds) for key in COLUMNS}


def both_sizes(site: Site, workload: Workload, options: argparse.Namespace) -> Figures:
    """The figures of the larger size, with its growth for each unit."""
    size = max(1, round(workload.size * options.size)) if workload.scales else workload.size
    trial(site, workload, size)
    usual, large = (medians(site, workload, count, options.repetitions) for count in (size, FACTOR * size))
    growth = max(large[key] / usual[key] for key in ("cpu_ms", "buffers") if usual[key] > 0)
    return large | {"size": FACTOR * size, "growth": growth}


def measured(names: list[str], options: argparse.Namespace) -> Iterator[tuple[str, Figures]]:
    statements = {"shared_preload_libraries": "pg_stat_statements"}
    with systems.start_servers(statements) as stack:
        for language in dict.fromkeys(WORKLOADS[name].language for name in names):
            with installation(stack, language, dict(options.set)) as site:
                for name in (name for name in names if WORKLOADS[name].language == language):
                    figures = both_sizes(site, WORKLOADS[name], options)
                    shown = ", ".join(f"{key} {report.number(value)}" for key, value in figures.items())
                    print(f"breadth {name}: {shown}", file=sys.stderr, flush=True)
                    yield name, figures


def margin(workload: Workload, figures: Figures) -> float:
    cost = 0 if workload.reason else figures.get("cost", 0)
    return 1 / max(figures["growth"] / MAX_GROWTH, cost / MAX_COST)


def row(name: str, figures: Figures) -> list[str]:
    workload = WORKLOADS[name]
    cost = f"{figures['cost']:.1f} × {workload.like}" if "cost" in figures else ""
    return [
        name,
        f"{figures['size']:,.0f} {workload.unit}",
        *(report.number(figures[key]) for key in COLUMNS),
        f"{figures['growth']:.1f}",
        f"{cost}; {workload.reason}" if cost and workload.reason else cost,
    ]


def measure(options: argparse.Namespace) -> int:
    chosen = report.selected(options.workloads, WORKLOADS)
    needed = {*chosen, *(WORKLOADS[name].like for name in chosen)}
    results = dict(measured([name for name in WORKLOADS if name in needed], options))
    for name, figures in results.items():
        if like := results.get(WORKLOADS[name].like):
            figures["cost"] = figures["cpu_ms"] / like["cpu_ms"]
    margins = {name: margin(WORKLOADS[name], figures) for name, figures in results.items()}
    rows = [row(name, results[name]) for name in sorted(margins, key=margins.__getitem__)]
    print(report.table(["Workload", "Larger size", *COLUMNS.values(), "Growth", "CPU beside"], rows), end="\n\n")
    return report.finish("breadth", list(margins.values()), results)
