"""Incidents of remote workers: three pods behind HAProxy, and services in Python, TypeScript and Go.

Only pool.grace_ms differs from its default, so that a stopping worker finishes its steps.

Usage: incidents_fleet.py HOLDFAST [ROW...]
"""

# mypy: allow-untyped-calls

import contextlib
import json
import os
import shutil
import signal
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any

import psycopg

ROOT = Path(__file__).resolve().parents[1]
sys.path += [str(ROOT), str(ROOT / "sdk/python/src")]
from tests.lib import stack as servers  # noqa: E402
from tests.lib.deployment import Deployment, execute  # noqa: E402
from tests.sdk.packages import node_package  # noqa: E402
from tests.upgrade.release import released_binary, released_clients  # noqa: E402

Row = dict[str, Any]
TOKEN, APPS, SERVICES = "a-token-for-the-benchmark", ROOT / "tests/sdk/apps", ("py", "ts", "go")
DURATIONS = (5, 20, 40, 60)  # seconds; each service has a step and an unkeyed call of each
SHORT_TASKS = 10_000
HAPROXY = """
defaults
    mode tcp
    timeout connect 2s
    timeout client 60s
    timeout server 60s
    retries 3
    option redispatch 1
listen workers
    bind 127.0.0.1:{port}
    balance leastconn
"""
SHORT_APP = """import holdfast
app = holdfast.App({options})

@app.task
async def short(ctx):
    return await ctx.step("one", one)

async def one():
    return 1
"""


class Fleet(contextlib.ExitStack):
    def __init__(self, binary: str, stack: Any) -> None:
        super().__init__()
        self.folder = Path(self.enter_context(tempfile.TemporaryDirectory()))
        dsn = stack.pg.create_database(f"fleet{time.monotonic_ns()}")
        self.site = Deployment(binary, dsn, stack.kafka.bootstrap)
        self.site.install()
        self.db = self.enter_context(psycopg.connect(dsn, autocommit=True))
        self.port, *self.ports = (servers.free_port() for _ in range(4))
        backends = "".join(f"    server p{port} 127.0.0.1:{port} check inter 1s\n" for port in self.ports)
        (self.folder / "haproxy.cfg").write_text(HAPROXY.format(port=self.port) + backends)
        self.workers: list[subprocess.Popen[bytes]] = []
        self.started = 0

    def start(self, command: Sequence[Any], until: str = "", **environment: str) -> subprocess.Popen[bytes]:
        self.started += 1
        log = self.folder / f"{self.started}.log"
        with log.open("wb") as out:
            process = subprocess.Popen(command, env=os.environ | environment, stdout=out, stderr=out)
        self.callback(process.wait)
        self.callback(process.kill)
        servers.wait_until(lambda: until in log.read_text(), 120, f"{until} from {command[0]}")
        return process

    def pod(self, port: int, until: str = "pod.running") -> subprocess.Popen[bytes]:
        settings = {"worker.app.listen": f"tcp://127.0.0.1:{port}", "pod.development": "false"}
        settings["pool.grace_ms"] = str((max(DURATIONS) + 10) * 1000)
        return self.start(self.site.argv("run", settings=settings), until, HOLDFAST_WORKER_TOKEN=TOKEN)

    def balance(self) -> None:
        program = shutil.which("haproxy") or "/usr/sbin/haproxy"
        self.haproxy = self.start([program, "-db", "-f", self.folder / "haproxy.cfg"])

    def open(self, until: str = "pod.running") -> None:
        self.pods = [self.pod(port, until) for port in self.ports]
        self.balance()

    def worker(self, command: Sequence[Any], until: str = "is serving", **more: str) -> subprocess.Popen[bytes]:
        environment = {"HOLDFAST_WORKER_SOCKET": f"tcp://127.0.0.1:{self.port}", "HOLDFAST_WORKER_TOKEN": TOKEN}
        environment |= {"D": str(self.folder), "PYTHONPATH": str(ROOT / "sdk/python/src"), "PREFIX": "py"}
        self.workers.append(self.start(command, until, **environment | more))
        return self.workers[-1]

    def one(self, query: Any, *values: object) -> Any:
        return self.db.execute(query, values).fetchall()[0][0]

    def enqueue(self, handler: str, name: str, count: int = 1, **request: object) -> str:
        """Returns the ID of the first task."""
        query = "SELECT count(holdfast_v1.enqueue(%s, %s, %s || '.' || n)) FROM generate_series(1, %s) n"
        self.one(query, handler, json.dumps(request), name, count)
        return f"{name}.1"

    def await_success(self, task_id: str) -> None:
        query = "SELECT count(*) FROM holdfast.agent_runs WHERE task_id = %s AND status = 'succeeded'"
        servers.wait_until(lambda: self.one(query, task_id), 300, task_id)

    def starts(self, task_id: str) -> int:
        notes = self.folder / f"{task_id}.notes"
        return notes.read_text().count("began") if notes.exists() else 0

    def latency(self, handler: str) -> float:
        name, began = f"probe{time.monotonic_ns()}", time.monotonic()
        (self.folder / f"{name}.1.go").touch()
        self.await_success(self.enqueue(handler, name))
        return time.monotonic() - began


def python(app: Path = APPS / "fleet.py") -> list[Any]:
    return [sys.executable, "-m", "holdfast", app]


def start_services(fleet: Fleet) -> None:
    (fleet.folder / "node_modules").mkdir()
    (fleet.folder / "node_modules/holdfast-sdk").symlink_to(node_package().with_name("package"))
    execute(["go", "build", "-buildvcs=false", "-o", fleet.folder / "app"], cwd=ROOT / "tests/sdk/go/fleet")
    commands: list[list[Any]] = [
        python(),
        ["node", shutil.copy(APPS / "fleet.mjs", fleet.folder)],
        [fleet.folder / "app"],
    ]
    for service, command in zip(SERVICES, commands, strict=True):
        fleet.worker(command, PREFIX=service, HOLDFAST_WORKER_SERVICE=service)


def restart_pods(fleet: Fleet) -> None:
    for n, port in enumerate(fleet.ports):
        fleet.pods[n].terminate()
        fleet.pods[n].wait(60)
        fleet.pods[n] = fleet.pod(port)
        time.sleep(3)  # HAProxy's health check


def drop_connections(fleet: Fleet) -> None:
    fleet.haproxy.kill()
    fleet.haproxy.wait()
    fleet.balance()


def lose_network(fleet: Fleet) -> None:
    fleet.haproxy.send_signal(signal.SIGSTOP)
    time.sleep(15)
    fleet.haproxy.send_signal(signal.SIGCONT)


def add_task(fleet: Fleet) -> None:
    (fleet.folder / "new").mkdir()
    (app := fleet.folder / "new/fleet.py").write_text((APPS / "fleet.py").read_text() + "VERSION = 2\n")
    fleet.worker(python(app), EXTRA="added", HOLDFAST_WORKER_SERVICE="py")
    fleet.workers.pop(0).terminate()  # the old build
    fleet.latency("added")


INCIDENTS = {
    "pod-restart": restart_pods,
    "dropped-connection": drop_connections,
    "network-loss": lose_network,
    "new-task": add_task,
}


def incident(fleet: Fleet, name: str, cause: Callable[[Fleet], None]) -> Row:
    handlers = [f"{service}_{kind}" for service in SERVICES for kind in ("step", "call")]
    tasks = {fleet.enqueue(h, f"{name}-{h}-{seconds}"): seconds for h in handlers for seconds in DURATIONS}
    servers.wait_until(lambda: all(map(fleet.starts, tasks)), 120, "the steps and calls")
    for task_id, seconds in tasks.items():
        fleet.start(["sh", "-c", f'sleep {seconds}; touch "$0"', fleet.folder / f"{task_id}.go"])
    cause(fleet)
    wait = max(fleet.latency(handler) for handler in handlers)
    for task_id in tasks:
        fleet.await_success(task_id)
    unknown = """SELECT count(DISTINCT operation_id) FROM holdfast.operation_evidence WHERE kind IN ('unknown', 'expired')
                 AND at >= (SELECT min(created_at) FROM holdfast.agent_runs WHERE task_id = ANY (%s))"""
    faults = {
        "repeated": sum(map(fleet.starts, tasks)) - len(tasks),
        "unknown": fleet.one(unknown, list(tasks)),
        "ended_processes": sum(worker.poll() is not None for worker in fleet.workers),
    }
    return {"tasks": len(tasks), **faults, "next_task_s": round(wait, 1), "ok": not any(faults.values()) and wait < 10}


def frozen_worker(fleet: Fleet) -> Row:
    frozen = fleet.worker(python(), PREFIX="cold")
    task_id = fleet.enqueue("cold_step", "frozen")
    servers.wait_until(lambda: fleet.starts(task_id), 120, "the step")
    other = fleet.worker(python(), PREFIX="cold")
    frozen.send_signal(signal.SIGSTOP)
    began = time.monotonic()
    servers.wait_until(lambda: fleet.starts(task_id) > 1, 600, "the next attempt")
    seconds = time.monotonic() - began
    other.send_signal(signal.SIGSTOP)  # so that the stale result comes first
    (fleet.folder / f"{task_id}.go").touch()
    frozen.send_signal(signal.SIGCONT)
    time.sleep(5)
    other.send_signal(signal.SIGCONT)
    fleet.await_success(task_id)
    query = "SELECT d.output FROM holdfast.run_data d JOIN holdfast.agent_runs r USING (run_id) WHERE r.task_id = %s"
    return {"takeover_s": round(seconds, 1), "ok": fleet.one(query, task_id) == other.pid and frozen.poll() is None}


def triple_workers(fleet: Fleet) -> Row:
    """The second rate is measured from five seconds after the new processes are started."""

    def rate() -> float:
        query = "SELECT count(*) FROM holdfast.agent_runs WHERE handler = 'more_nap' AND status = 'succeeded'"
        time.sleep(5)
        before, began = fleet.one(query), time.monotonic()
        time.sleep(15)
        return float(fleet.one(query) - before) / (time.monotonic() - began)

    for _ in range(2):
        fleet.worker(python(), PREFIX="more", HOLDFAST_WORKER_SLOTS="4")
    fleet.enqueue("more_nap", "nap", 1500, seconds=0.5)
    two = rate()
    for _ in range(4):
        fleet.worker(python(), "", PREFIX="more", HOLDFAST_WORKER_SLOTS="4")
    six = rate()
    return {
        "two_workers": round(two, 1),
        "six_workers": round(six, 1),
        "ratio": round(six / two, 2),
        "ok": six >= 2.7 * two,
    }


def short_rate(binary: str, stack: Any, tree: Path, options: str) -> float:
    with Fleet(binary, stack) as fleet:
        fleet.open("worker.listening")
        (app := fleet.folder / "short.py").write_text(SHORT_APP.format(options=options))
        for _ in fleet.ports:
            fleet.worker(python(app), PYTHONPATH=str(tree / "sdk/python/src"))
        time.sleep(5)  # the pods of 0.5.0 start only now
        fleet.latency("short")
        fleet.enqueue("short", "short", SHORT_TASKS)
        done = "SELECT count(*) FROM holdfast.agent_runs WHERE status = 'succeeded'"
        began = time.monotonic()
        servers.wait_until(lambda: fleet.one(done) > SHORT_TASKS, 600, "the short tasks", every=0.2)
        return SHORT_TASKS / (time.monotonic() - began)


def short_tasks(binary: str, stack: Any) -> Row:
    released = released_binary("0.5.0", "debug" if "debug" in Path(binary).parts else "release")
    sides = [
        (binary, stack, ROOT, ""),
        (released, stack, released_clients("0.5.0"), "preserve_types=True"),
    ]
    pairs = [[round(short_rate(*side)) for side in sides] for _ in range(3)]
    ratio = statistics.median(new / old for new, old in pairs)
    return {"runs_per_s_against_0.5.0": pairs, "ratio": round(ratio, 2), "ok": ratio >= 0.9}


ROWS = (*INCIDENTS, "frozen-worker", "tripled-workers", "short-tasks")


def measure(binary: str, names: Sequence[str] = ROWS) -> dict[str, Row]:
    """Prints each row, and returns them by name. A row's "ok" tells whether it meets its target."""
    rows: dict[str, Row] = {}

    def add(name: str, run: Callable[..., Row], *arguments: object) -> None:
        if name in names:
            rows[name] = run(*arguments)
            print(f"{name}: {json.dumps(rows[name])}", flush=True)

    with servers.Stack("pg", "kafka", pg={"durable": True}) as stack:
        with Fleet(binary, stack) as fleet:
            fleet.open()
            if INCIDENTS.keys() & set(names):
                start_services(fleet)
            for name, cause in INCIDENTS.items():
                add(name, incident, fleet, name, cause)
            add("frozen-worker", frozen_worker, fleet)
            add("tripled-workers", triple_workers, fleet)
        add("short-tasks", short_tasks, binary, stack)
    return rows


if __name__ == "__main__":
    if len(sys.argv) == 1 or set(sys.argv[2:]) - set(ROWS):
        sys.exit(f"{__doc__}Rows: {' '.join(ROWS)}")
    sys.exit(not all(row["ok"] for row in measure(sys.argv[1], sys.argv[2:] or ROWS).values()))
