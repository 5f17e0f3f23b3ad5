"""Costs of a plain run that do not depend on the machine's speed. Instructions need valgrind."""

import contextlib
import importlib
import shlex
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import effects
import instructions
import report
import stack as servers
import systems
import topics

sys.path.append(str(effects.ROOT / "tests/sql"))
database, plain_work = map(importlib.import_module, ("database", "plain_work"))  # outside mypy's path

TASKS = {"noop": "steps0", "step": "steps1", "call": "calls1"}  # of effects_app.py
CASES = [(kind, count) for kind in TASKS for count in (1, 100)]
ALONE = 10  # single runs on a pod, whose average is reported
ROWS = {
    "statements": "SQL statements",
    "buffers": "Buffers",
    "wal_bytes": "WAL bytes",
    "records": "Kafka records",
    "backend": "PostgreSQL, 1,000 instructions",
    "pod": "Pod, 1,000 instructions",
    "python": "Python worker, 1,000 instructions",
}
Case = tuple[str, int]
Counts = Iterator[tuple[Case, dict[str, float]]]


@contextlib.contextmanager
def installed(counted: bool) -> Iterator[tuple[Any, Path]]:
    """Yields a PlainWork on a server of its own, and the folder of its dumps."""
    with instructions.CountedPostgres(settings=plain_work.SETTINGS) as pg:  # type: ignore[no-untyped-call]
        work = plain_work.PlainWork(plain_work.install(pg))
        work.db.close()
        pg.counted = counted
        pg.restart()
        with contextlib.closing(database.Database(pg.dsn)) as work.db:
            work.warm_up()
            yield work, Path(pg.data)


def sql() -> Counts:
    with installed(counted=False) as (work, _):
        for kind, count in CASES:
            yield (kind, count), {key: n / count for key, n in plain_work.counts(work.plans(kind, count)).items()}


def backend() -> Counts:
    with installed(counted=True) as (work, folder):
        for kind, count in CASES:
            work.db.sql("SELECT pg_sleep(0)")
            work.run(kind, count)
            work.db.sql("SELECT pg_sleep(0)")
            total = instructions.last_dump(folder, work.db.connection.info.backend_pid)
            yield (kind, count), {"backend": total / count / 1000}


def run_case(system: systems.System, kind: str, count: int) -> int:
    """Returns the number of runs."""
    return sum(system.run(TASKS[kind], count).count for _ in range(ALONE if count == 1 else 1))


def records(stack: Any) -> Counts:
    with systems.holdfast(stack, {"worker.app.command": effects.python_worker()}) as system:
        names = [name for name in topics.names_of(stack.kafka.bootstrap) if name.startswith(system.prefix)]

        def written() -> int:
            return sum(map(len, topics.read_all(stack.kafka.bootstrap, names).values()))

        system.run("calls1", 10)
        before = written()
        for case in CASES:
            runs, after = run_case(system, *case), written()
            yield case, {"records": (after - before) / runs}
            before = after


def pod_and_worker(stack: Any) -> Counts:
    with tempfile.TemporaryDirectory(prefix="holdfast-counts-") as name:
        folder = Path(name)
        wrapper = instructions.callgrind(folder, "--instr-atstart=no")
        worker = f"echo $$ >{folder}/worker; " + effects.python_worker(shlex.join(wrapper))
        # Under valgrind, the default would park runs that normally stay live.
        settings = {"worker.app.command": worker, "pool.live_ms": "60000"}
        with systems.holdfast(stack, settings, wrapper=wrapper) as system:
            for task in TASKS.values():
                system.run(task, 10)
            pids = {"pod": system.groups["worker"][0], "python": int((folder / "worker").read_text())}
            instructions.control(pids.values(), "instrumentation", "on")
            for case in CASES:
                instructions.control(pids.values(), "zero")
                runs = run_case(system, *case)
                instructions.control(pids.values(), "dump")
                yield case, {key: instructions.last_dump(folder, pid) / runs / 1000 for key, pid in pids.items()}


def table(workloads: list[str]) -> str:
    """Markdown with the figures for one run."""
    found: dict[Case, dict[str, float]] = {case: {} for case in CASES}
    with servers.Stack() as stack:
        parts = {"counts": (sql(), records(stack)), "instructions": (backend(), pod_and_worker(stack))}
        for case, figures in (result for name in workloads for part in parts[name] for result in part):
            print("cost", *case, figures, file=sys.stderr, flush=True)
            found[case] |= figures
    titles = [{"noop": "No-op"}.get(kind, f"One {kind}") if count == 1 else f"In {count}" for kind, count in CASES]
    rows = [[ROWS[key], *(report.number(found[case][key]) for case in CASES)] for key in found[CASES[0]]]
    return report.table(["For each run", *titles], rows)
