"""Measures the unit costs in docs/operations/scaling.md, and computes that page's estimates from them."""

import argparse
import math
import re
import shlex
import sys
import time
from pathlib import Path

import report
import stack as servers
import systems

ROOT = Path(__file__).resolve().parents[1]
PAGE = ROOT / "docs/operations/scaling.md"
COLUMNS = ["PostgreSQL CPU (ms)", "Pod and SDK CPU (ms)", "WAL (kB)", "Disk (kB)"]
PER_RUN = 5  # steps or calls of a task in sdk/capacity_app.py
LEASES_PER_POD, HEARTBEAT_S, CONNECTIONS_PER_POD = 1000, 5, 15
# The example workload that the page describes.
ACTIVE = (30_000, 300_000, 3_000_000)
DURATION_S, STEPS, CALLS, EXECUTING = 600, 5, 2, 0.1
# CPU milliseconds that bench/run cost measured at ordinary load, where batches are small (docs/reference/benchmarks.md).
EMPTY_RUN_AT_20 = 23.5  # of PostgreSQL, the pod and Kafka together
ONE_STEP_RUN_AT_100 = (5.1, 4.6, 5.1)  # of each of them

Costs = dict[str, list[float]]


def totals(used: systems.Round, disk_bytes: int = 0) -> list[float]:
    return [1000 * used.cpu["PostgreSQL"], 1000 * used.cpu["worker"], used.wal_bytes / 1000, disk_bytes / 1000]


def run_cost(system: systems.System, task: str, count: int) -> list[float]:
    def size() -> int:
        system.db.execute("VACUUM")
        return system.number("SELECT pg_database_size(current_database())")

    system.run(task, count // 2)
    before = size()
    system.db.execute("CHECKPOINT")
    used = system.run(task, count)
    return [total / count for total in totals(used, size() - before)]


def renewal_cost(system: systems.System) -> list[float]:
    print("hold", LEASES_PER_POD, 0, file=system.driver.stdin, flush=True)  # these runs never end
    held = "SELECT count(*) FROM holdfast.leases_view"
    servers.wait_until(lambda: system.number(held) == LEASES_PER_POD, 120, "all runs are leased", every=0.5)
    time.sleep(HEARTBEAT_S)
    return [total / (2 * LEASES_PER_POD) for total in totals(system.observe(2 * HEARTBEAT_S))]


def unit_costs(options: argparse.Namespace) -> Costs:
    app = [f"PYTHONPATH={ROOT}/sdk/python/src", sys.executable, "-m", "holdfast", f"{ROOT}/bench/sdk/capacity_app.py"]
    settings = {"worker.app.command": "exec env " + shlex.join(app)} | dict(options.set)
    with systems.start_servers() as stack, systems.holdfast(stack, settings) as system:
        costs = {"Run": run_cost(system, "empty", max(10, round(5000 * options.size)))}
        for unit, task in (("Recorded step", "steps"), ("Tool call", "calls")):
            whole = run_cost(system, task, max(10, round(1000 * options.size)))
            costs[unit] = [(total - run) / PER_RUN for total, run in zip(whole, costs["Run"], strict=True)]
        return costs | {"Lease renewal": renewal_cost(system)}


def at_ordinary_load(batched: Costs) -> Costs:
    """Replaces the CPU costs for a pod that gets about 20 runs a second. Renewals are batched at any load."""
    costs = {unit: list(cost) for unit, cost in batched.items()}
    for column, measured in enumerate(ONE_STEP_RUN_AT_100[:2]):
        costs["Run"][column] = EMPTY_RUN_AT_20 * measured / sum(ONE_STEP_RUN_AT_100)
        for unit in ("Recorded step", "Tool call"):
            costs[unit][column] *= measured / (batched["Run"][column] + batched["Recorded step"][column])
    return costs


def two_digits(value: float) -> str:
    return f"{float(f'{value:.2g}'):,g}"


def estimate(costs: Costs, active: int) -> dict[str, str]:
    runs, leases = active / DURATION_S, active * EXECUTING
    rates = {
        "Run": runs,
        "Recorded step": runs * STEPS,
        "Tool call": runs * CALLS,
        "Lease renewal": leases / HEARTBEAT_S,
    }
    database, pod, wal, disk = (sum(rates[unit] * costs[unit][i] for unit in rates) / 1000 for i in range(len(COLUMNS)))
    pods = math.ceil(max(leases / LEASES_PER_POD, 2 * pod)) + 1
    return {
        "Runs per second": two_digits(runs),
        "Lease renewals per second": two_digits(rates["Lease renewal"]),
        "Pods": f"{pods:,}",
        "Database connections": f"{(pods + 1) * CONNECTIONS_PER_POD:,}",
        "Partitions": str(max(8, math.ceil(runs / 250))),
        "Busy PostgreSQL cores": two_digits(database),
        "Busy cores in all pods": two_digits(pod),
        "WAL (MB/s)": two_digits(wal),
        "Disk per day of retention (GB)": two_digits(disk * 86.4),
    }


def tables(costs: Costs) -> dict[str, str]:
    """The page's tables, by their first heading."""
    ordinary = at_ordinary_load(costs)
    estimates = [estimate(ordinary, active) for active in ACTIVE]
    rows = [[name, *(each[name] for each in estimates)] for name in estimates[0]]
    cpu = [[unit, *map(two_digits, cost[:2])] for unit, cost in ordinary.items()]
    return {
        "Unit": report.table(["Unit", *COLUMNS], [[unit, *map(two_digits, cost)] for unit, cost in costs.items()]),
        "At 20 runs/s per pod": report.table(["At 20 runs/s per pod", *COLUMNS[:2]], cpu),
        "Active runs": report.table(["Active runs", *(f"{active:,}" for active in ACTIVE)], rows),
    }


def measure(options: argparse.Namespace) -> int:
    costs = unit_costs(options)
    for heading, table in tables(costs).items():
        print(table, end="\n\n")
        if options.write:
            PAGE.write_text(re.sub(rf"^\| {heading} \|.*(\n\|.*)*", table, PAGE.read_text(), flags=re.M))
    return report.finish("capacity", [], {unit: dict(zip(COLUMNS, cost, strict=True)) for unit, cost in costs.items()})
