"""Starts holdfast or a peer on a new database, and runs rounds of jobs on it.

Each system has a driver in bench/drivers. A driver reads lines of `KIND COUNT RATE`, submits COUNT jobs at RATE per
second (0: as fast as it can) and waits until all are completed. holdfast's driver also takes the word `random` after
them, for random gaps between the jobs. A driver replies with one line of JSON: `seconds` and, if
there is a rate, each job's latencies in `start_ms` and `result_ms`. A peer's driver is also its worker.
"""

import contextlib
import json
import os
import select
import shlex
import subprocess
import sys
import tempfile
import time
import uuid
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import harness
import psycopg
import stack as servers
import usage
from deployment import Deployment

DRIVERS = Path(__file__).resolve().with_name("drivers")
PROGRAMS = Path(harness.PROGRAMS, "bench").resolve()
INSTALLED = Path(servers.DEPS, "bench-peers").resolve()
PACKAGES = ["graphile-worker@0.18.0", "@dbos-inc/dbos-sdk@5.3.0", "pg@8.23.1"]
ROUND_TIMEOUT_S = 180
KAFKA_WARM_UP_S = 240


@dataclass
class Round:
    """Measurements of one period. `cpu` has the CPU seconds of each process group."""

    count: int = 0
    seconds: float = 0
    wal_bytes: int = 0
    cpu: dict[str, float] = field(default_factory=dict)
    start_ms: list[float] = field(default_factory=list)
    result_ms: list[float] = field(default_factory=list)

    @property
    def rate(self) -> float:
        return self.count / self.seconds


@dataclass
class System:
    """A running system. `groups` has the process IDs whose CPU time is reported; `prefix` is that of holdfast's topics."""

    db: psycopg.Connection[Any]
    driver: subprocess.Popen[str]
    groups: dict[str, list[int]]
    prefix: str = ""

    def number(self, query: str) -> int:
        [(value,)] = self.db.execute(query)
        return int(value)

    @contextlib.contextmanager
    def measured(self) -> Iterator[Round]:
        """Yields a Round that is filled in when the block ends."""
        position = "SELECT pg_current_wal_insert_lsn() - '0/0'"
        result, wal, cpu, begin = Round(), self.number(position), usage.cpu_seconds(self.groups), time.monotonic()
        yield result
        result.seconds = time.monotonic() - begin
        result.cpu = {name: seconds - cpu[name] for name, seconds in usage.cpu_seconds(self.groups).items()}
        result.wal_bytes = self.number(position) - wal

    def run(self, kind: str, count: int, rate: int = 0, random: bool = False) -> Round:
        with self.measured() as used:
            reply = request(self.driver, kind, count, rate, *["random"] * random)
        return Round(count, wal_bytes=used.wal_bytes, cpu=used.cpu, **reply)

    def backlog_figures(self, used: Round) -> dict[str, float]:
        """The rate and, for each job, the servers' CPU time in milliseconds and holdfast's WAL."""
        cpu = {f"cpu_{part}": 1000 * seconds / used.count for part, seconds in used.cpu.items() if part != "client"}
        wal = {"wal_kb": used.wal_bytes / used.count / 1000} if self.prefix else {}
        return {"rate": used.rate, "cpu": sum(cpu.values())} | wal | cpu

    def observe(self, seconds: float) -> Round:
        with self.measured() as used:
            time.sleep(seconds)
        return used


def request(driver: subprocess.Popen[str], kind: str, count: int, rate: int, *words: str) -> Any:
    assert driver.stdout
    print(kind, count, rate, *words, file=driver.stdin, flush=True)
    if not select.select([driver.stdout], [], [], ROUND_TIMEOUT_S)[0]:
        raise RuntimeError(f"{count} jobs of kind {kind} did not finish within {ROUND_TIMEOUT_S} s")
    if not (reply := driver.stdout.readline()):
        raise RuntimeError(f"the driver exited with status {driver.wait()}")
    return json.loads(reply)


@contextlib.contextmanager
def process(*command: str | Path, cwd: Path | None = None) -> Iterator[subprocess.Popen[str]]:
    pipe = subprocess.PIPE
    with subprocess.Popen(
        command, cwd=cwd, stdin=pipe, stdout=pipe, text=True, preexec_fn=servers.die_with_parent
    ) as child:
        try:
            yield child
        finally:
            child.kill()


@contextlib.contextmanager
def isolated(script: str) -> Iterator[subprocess.Popen[str]]:
    """Runs `script FOLDER` with only a loopback interface. Needs unshare, ip and user namespaces."""
    inside = ("sh", "-c", 'ip link set lo up && PYTHONPATH="$0" exec "$@"', os.pathsep.join(sys.path))
    with (
        tempfile.TemporaryDirectory(prefix="holdfast-peer-", ignore_cleanup_errors=True) as folder,
        process("unshare", "--map-root-user", "--net", *inside, sys.executable, script, folder) as driver,
    ):
        yield driver


def start_servers(pg_settings: dict[str, str] | None = None) -> Any:
    settings = harness.PG_SETTINGS | (pg_settings or {})
    return servers.Stack(pg={"durable": True, "settings": settings}, kafka={"optimize": True})


def warm_up_kafka(load: Callable[[], object], size: float) -> None:
    """Repeats `load` until the broker's compiler has finished, whose CPU time would count. `size` scales that time."""
    warm_at = time.monotonic() + KAFKA_WARM_UP_S * size
    while time.monotonic() < warm_at:
        load()


@contextlib.contextmanager
def database(stack: Any) -> Iterator[psycopg.Connection[Any]]:
    """A new database. It is dropped afterwards, so that its autovacuum does not slow the next system."""
    name = f"bench_{uuid.uuid4().hex[:8]}"
    with psycopg.connect(stack.pg.create_database(name), autocommit=True) as db:
        yield db
    stack.pg.psql(f"DROP DATABASE {name} WITH (FORCE)")


def exec_handler(name: str, saves: int) -> dict[str, str]:
    program = shlex.quote(str(PROGRAMS / "exec_handler"))
    return {f"handler.{name}.kind": "exec", f"handler.{name}.command": f"exec {program} {saves}"}


@contextlib.contextmanager
def holdfast(
    stack: Any, options: dict[str, str], pods: int = 1, wrapper: Sequence[str] = (), postgres_port: int = 0
) -> Iterator[System]:
    """An installation with default settings, apart from addresses, the log level and `options`. `wrapper` starts each pod."""
    with database(stack) as db, contextlib.ExitStack() as running:
        settings = {"redis.url": stack.redis.url, "log.level": "warn"} | options
        dsn = stack.pg.url(db.info.dbname).replace(f":{stack.pg.port}/", f":{postgres_port or stack.pg.port}/")
        site = Deployment(harness.HOLDFAST, dsn, stack.kafka.bootstrap, settings)
        site.install()
        prefix = site.prefix
        addresses = [f"{servers.HOST}:{servers.free_port()}" for _ in range(pods)]
        workers = [
            running.enter_context(process(*wrapper, *site.argv("run", "--set", f"admin.listen={address}"))).pid
            for address in addresses
        ]
        with process(PROGRAMS / "kafka_driver", stack.kafka.bootstrap, prefix + "tasks", prefix + "results") as driver:
            groups = {
                "PostgreSQL": [stack.pg.process.pid],
                "worker": workers,
                "Kafka": [stack.kafka.process.pid],
                "Redis": [stack.redis.process.pid],
                "client": [driver.pid],
            }
            yield System(db, driver, groups, prefix)


def install(name: str) -> list[str | Path]:
    """Installs a peer if necessary. Returns its driver's command."""
    INSTALLED.mkdir(parents=True, exist_ok=True)
    if name == "river":
        subprocess.run(["go", "build", "-buildvcs=false", "-o", INSTALLED / name], cwd=DRIVERS / name, check=True)
        return [INSTALLED / name]
    stamp = INSTALLED / "packages.txt"
    if not stamp.exists() or stamp.read_text().split() != PACKAGES:
        npm = ["npm", "install", "--prefix", os.fspath(INSTALLED), "--no-audit", "--ignore-scripts", "--loglevel=error"]
        subprocess.run([*npm, *PACKAGES], check=True, stdout=sys.stderr)
        stamp.write_text("\n".join(PACKAGES))
    return ["node", DRIVERS / f"{name}.mjs"]


@contextlib.contextmanager
def peer(stack: Any, name: str, *arguments: str) -> Iterator[System]:
    with database(stack) as db:
        db.execute("CREATE TABLE checkpoints (job bigint PRIMARY KEY, state jsonb NOT NULL)")
        with process(*install(name), stack.pg.url(db.info.dbname), *arguments, cwd=INSTALLED) as driver:
            yield System(db, driver, {"PostgreSQL": [stack.pg.process.pid], "worker": [driver.pid]})
