"""holdfast with many ended runs, sleeping runs and leases.

Leased and sleeping runs have each recorded one step. Memory excludes the SDK process, and nothing scrapes /metrics. The ended runs
are copies of 10,000 real ones, and new task IDs share a prefix; random IDs would touch more index pages.
"""

import argparse
import shlex
import statistics
import sys
import time
from dataclasses import dataclass, field
from typing import Any

import flow_control
import mailbox_depth
import report
import seed
import stack as servers
import systems
import usage

WORKLOADS = ("leases", "sleeping", "once", "mailbox", "keys", "hot_key", "batches", "history")
WORKER = {"worker.app.command": "exec " + shlex.join([sys.executable, "-S", str(systems.DRIVERS / "lease_worker.py")])}
HEARTBEAT_S = 5
IDLE_S = 30
SETTLE_S = 10
SCRAPES = 5


def hold(system: systems.System, count: int, heartbeats: int) -> systems.Round:
    """Makes the pod hold `count` leases, and measures it while it renews them."""
    print("hold", count, 0, file=system.driver.stdin, flush=True)  # these runs never end, so there is no reply
    saved = "SELECT count(*) FROM holdfast.run_journal"
    servers.wait_until(lambda: system.number(saved) >= count, 120, f"{count} runs recorded a step", every=0.5)
    time.sleep(2)  # the relay publishes the last events
    used = system.observe(heartbeats * HEARTBEAT_S)
    renewed = system.number(  # lease.ttl_ms is 30 s
        "SELECT count(*) FROM holdfast.worker_leases WHERE epoch = 1 AND expires_at > now() + interval '22 s'"
    )
    if renewed != count:
        raise RuntimeError(f"only {renewed} of {count} leases were renewed on time")
    return used


def doze(system: systems.System, count: int) -> dict[str, float]:
    """Puts `count` runs to sleep. Returns the CPU milliseconds of an idle period, and of one scrape of /metrics."""
    print("doze", count, 0, file=system.driver.stdin, flush=True)
    asleep = "SELECT count(*) FROM holdfast.timers"
    servers.wait_until(lambda: system.number(asleep) >= count, 600, f"{count} runs sleep", every=1)
    servers.wait_until(lambda: not system.number("SELECT count(*) FROM holdfast.outbox_events"), 120, "all published")
    for statement in "VACUUM ANALYZE", "CHECKPOINT":  # otherwise the measurement includes the load's aftermath
        system.db.execute(statement)
    time.sleep(SETTLE_S)
    idle = system.observe(IDLE_S).cpu
    with system.measured() as scraped:
        for _ in range(SCRAPES):
            system.metric("holdfast_pod_ready")
            time.sleep(2)
    scrape = (scraped.cpu["PostgreSQL"] - idle["PostgreSQL"] * scraped.seconds / IDLE_S) / SCRAPES
    return {"pod_ms": 1000 * idle["worker"], "postgres_ms": 1000 * idle["PostgreSQL"], "scrape_ms": 1000 * scrape}


@dataclass
class Workloads:
    """Each workload adds table rows and returns named figures."""

    stack: Any
    options: argparse.Namespace
    rows: list[list[str]] = field(default_factory=list)
    margins: list[float] = field(default_factory=list)

    def scaled(self, count: int) -> int:
        return max(10, round(count * float(self.options.size)))

    def add(self, title: str, result: str, target: str, margin: float) -> None:
        self.margins.append(margin)
        self.rows.append([title, result, report.verdict(target, margin)])

    def leases(self) -> dict[str, float]:
        few, many = self.scaled(10_000), self.scaled(30_000)
        with systems.holdfast(self.stack, WORKER | {"pool.max_running": str(few)} | dict(self.options.set)) as system:
            hold(system, few, 1)
            peak = usage.status(system.groups["worker"][0], "VmHWM") / 1024
        self.add(f"Peak resident memory of a pod with {few:,} leases", f"{peak:.0f} MiB", "≤ 64 MiB", 64 / peak)
        with systems.holdfast(self.stack, WORKER | {"pool.max_running": str(many)} | dict(self.options.set)) as system:
            used = hold(system, many, 3)
        database, pod = (100 * used.cpu[group] / used.seconds for group in ("PostgreSQL", "worker"))
        result = f"{database + pod:.1f}% of a core (PostgreSQL {database:.1f}%, pod {pod:.1f}%)"
        self.add(f"Renewing {many:,} leases every {HEARTBEAT_S} s", result, "≤ 25%", 25 / (database + pod))
        return {"peak_mib": peak, "postgres_percent": database, "pod_percent": pod}

    def sleeping(self) -> dict[str, float]:
        used = {}
        for count in self.scaled(10_000), self.scaled(100_000):
            with systems.holdfast(self.stack, WORKER | dict(self.options.set)) as system:
                used[count] = doze(system, count)
        few, many = min(used), max(used)
        for name, key in ("the pod", "pod_ms"), ("PostgreSQL", "postgres_ms"):
            ratio = used[many][key] / used[few][key]
            result = f"{used[many][key]:.0f} ms, {ratio:.2f} of that with {few:,} ({used[few][key]:.0f} ms)"
            self.add(f"CPU time of {name} in {IDLE_S} s with {many:,} sleeping runs", result, "≤ 1.5", 1.5 / ratio)
        return {f"{count}_{key}": value for count, figures in used.items() for key, value in figures.items()}

    def once(self) -> dict[str, float]:
        settings = systems.exec_handler("noop", 0) | systems.exec_handler("once", 0) | dict(self.options.set)
        costs: dict[str, list[float]] = {"noop": [], "once": []}
        with systems.holdfast(self.stack, settings) as system:
            for _ in range(self.options.repetitions):
                for kind, values in costs.items():
                    used = system.run(kind, self.scaled(2000))
                    values.append(1000 * used.cpu["PostgreSQL"] / used.count)
        usual, once = (statistics.median(values) for values in costs.values())
        result = f"{once:.2f} ms, {once / usual:.1f} times the default ({usual:.2f} ms)"
        self.add("PostgreSQL CPU time of a no-op run with `max_attempts = 1`", result, "≤ 3", 3 * usual / once)
        return {"default_ms": usual, "once_ms": once}

    def mailbox(self) -> dict[str, float]:
        depths = 100, self.scaled(100_000)
        with systems.holdfast(self.stack, dict(self.options.set)) as system:
            few, many = (mailbox_depth.cpu_ms(system, depth, self.scaled(1000)) for depth in depths)
        result = f"{many:.1f} ms, {many / few:.2f} of that with 100 ({few:.1f} ms)"
        self.add(f"PostgreSQL CPU time of one signal with {depths[1]:,} waiting", result, "≤ 1.5", 1.5 * few / many)
        return {"few_ms": few, "many_ms": many}

    def keys(self) -> dict[str, float]:
        few, many, costs = self.scaled(1000), self.scaled(100_000), []
        with flow_control.start(self.stack, dict(self.options.set)) as load:
            for keys in range(few), range(few, many):
                load.queue("waiting", keys)
                rounds = [load.burst("ordered", self.scaled(3000)) for _ in range(self.options.repetitions)]
                costs.append(statistics.median(1000 * used.cpu["PostgreSQL"] / used.count for used in rounds))
        ratio = costs[1] / costs[0]
        result = f"{costs[1]:.2f} ms, {ratio:.2f} of that with {few:,} ({costs[0]:.2f} ms)"
        self.add(f"PostgreSQL CPU time of an ordered run with {many:,} keys waiting", result, "≤ 1", 1 / ratio)
        return {"few_ms": costs[0], "many_ms": costs[1]}

    def hot_key(self) -> dict[str, float]:
        backlog = self.scaled(20_000)
        with flow_control.start(self.stack, dict(self.options.set)) as load:
            alone = load.latency_ms(self.scaled(100))
            load.queue("ordered", ["hot"] * backlog)
            beside = load.latency_ms(self.scaled(100))
            if not load.system.number("SELECT count(*) FROM holdfast.flow_runs WHERE state = 'waiting'"):
                raise RuntimeError("the hot key ran out of work during the measurement")
        result = f"{beside:.0f} ms, {beside / alone:.2f} of that on an idle pod ({alone:.0f} ms)"
        self.add(f"Latency of other keys while one works off {backlog:,} runs", result, "≤ 1", alone / beside)
        return {"alone_ms": alone, "beside_ms": beside}

    def batches(self) -> dict[str, float]:
        rates: dict[str, list[float]] = {name: [] for name in ("call_each", "call_batch", "noop_each", "noop_batch")}
        with flow_control.start(self.stack, dict(self.options.set)) as load:
            for _ in range(self.options.repetitions):
                for name, values in rates.items():
                    values.append(load.burst(name, self.scaled(5000)).rate)
        medians = {name: statistics.median(values) for name, values in rates.items()}
        for kind, work in ("call", "one tool call"), ("noop", "no work"):
            each, batch = medians[f"{kind}_each"], medians[f"{kind}_batch"]
            result = f"{batch:,.0f}/s, {batch / each:.1f} times one run for each ({each:,.0f}/s)"
            self.add(f"Events in batches of 100, with {work} in a run", result, "≥ 5", batch / each / 5)
        return medians

    def history(self) -> dict[str, float]:
        settings, count = dict(self.options.set), self.scaled(20_000)
        with systems.holdfast(self.stack, settings) as new, systems.holdfast(self.stack, settings) as full:
            full.run("plan", count // 2)
            runs = seed.multiply(full.db, self.stack.pg.url(full.db.info.dbname), self.scaled(1_000_000))
            full.db.execute("CHECKPOINT")
            sides: list[tuple[systems.System, list[float]]] = [(new, []), (full, [])]
            for system, _ in sides:
                system.run("plan", count // 2)
            for repetition in range(self.options.repetitions):
                for system, rates in reversed(sides) if repetition % 2 else sides:
                    rates.append(system.run("plan", count).rate)
        before, after = (statistics.median(rates) for _, rates in sides)
        result = f"{after:,.0f}/s, {after / before:.2f} of a new database ({before:,.0f}/s)"
        self.add(f"No-op runs after {runs:,} ended runs", result, "≥ 0.9", after / before / 0.9)
        return {"new": before, "full": after}

    def tables(self) -> str:
        return report.table(["Measurement", "Result", "Target"], self.rows)


def measure(options: argparse.Namespace) -> int:
    names, figures = report.selected(options.workloads, WORKLOADS), {}
    with systems.start_servers() as stack:
        workloads = Workloads(stack, options)
        for name in names:
            begin = time.monotonic()
            figures[name] = getattr(workloads, name)()
            print(f"{name} took {time.monotonic() - begin:.0f} s: {figures[name]}", file=sys.stderr)
    print(workloads.tables())
    return report.finish("scale", workloads.margins, figures)
