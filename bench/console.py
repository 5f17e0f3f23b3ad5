"""Response times of the API and /metrics with 1,000,000 finished runs, against the times with 100,000.

Two installations run side by side and are measured in turn. Both have the same unfinished work. The finished runs are
copies of 1,000 real ones. BENCH_RUNS changes the larger number.
"""

# mypy: allow-untyped-calls

import contextlib
import json
import os
import pathlib
import statistics
import subprocess
import tempfile
import time
import urllib.request
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

import psycopg
import seed
import stack as servers
import systems

ALLOWED_SLOWDOWN = 2.0
# Name: the API paths that are requested, each with a field that must not be empty.
PAGES = {
    "list": [("runs", "items")],
    "list failed": [("runs?status=failed", "items")],
    "list pending": [("runs?status=pending", "items")],
    "list by handler": [("runs?handler=h3", "items")],
    "list by label": [("runs?label=customer%3D7", "items")],
    "list ended": [("runs?ended_since=1h", "items")],
    "list latest": [("runs?status=failed&latest=true", "items")],
    "failure groups": [("failures?ended_since=1h", "items")],
    "list group": [("runs?group={group}&ended_since=1h", "items")],
    "find task": [("runs?task=task-1", "items")],
    "task page": [("tasks/task-1", "runs")],
    "overview": [("status", "pods"), ("activity", "points")],
}


@dataclass
class Installation:
    db: psycopg.Connection[Any]
    api: str
    metrics: str
    group: str = ""


def execute_runs(holdfast: str, config: str, db: psycopg.Connection[Any]) -> None:
    """Ends 1,000 runs of 10 handlers and 100 customers. One of them fails."""
    records: list[dict[str, object]] = [
        {"task_id": f"task-{n}", "handler": f"h{n % 10}", "input": {"steps": []}, "labels": {"customer": n % 100}}
        for n in range(1000)
    ]
    records[0] |= {"handler": "failing", "max_attempts": 1}
    command = [holdfast, "submit", "--config", config, "-"]
    subprocess.run(command, input=json.dumps(records), text=True, check=True, stdout=subprocess.DEVNULL)
    ended = "SELECT count(*) FROM holdfast.agent_runs WHERE status IN ('succeeded', 'failed')"
    servers.wait_until(lambda: db.execute(ended).fetchone() == (len(records),), 120, "the runs ended")


@contextlib.contextmanager
def installation(holdfast: str, runs: int) -> Iterator[Installation]:
    with tempfile.TemporaryDirectory(prefix="holdfast-bench-") as folder:
        path = pathlib.Path(folder, "stack.json")
        path.parent.chmod(0o755)
        command = [holdfast, "up", "--dir", folder, "--set", "api.listen=127.0.0.1:0"]
        handlers = {"handler.failing.kind": "command", "handler.failing.command": "false"}
        for n in range(10):
            handlers |= systems.exec_handler(f"h{n}", 0)
        command += [word for name, value in handlers.items() for word in ("--set", f"{name}={value}")]
        with subprocess.Popen(command, stdout=subprocess.DEVNULL) as up:
            try:
                servers.wait_until(lambda: path.exists() or up.poll() is not None, 180, "holdfast up")
                facts = json.loads(path.read_text())
                with psycopg.connect(facts["admin_dsn"], autocommit=True) as db:
                    execute_runs(holdfast, facts["config"], db)
                    seed.multiply(db, facts["admin_dsn"], runs)
                    db.execute(pathlib.Path(__file__).with_suffix(".sql").read_bytes())
                    db.execute("VACUUM ANALYZE")
                    yield Installation(
                        db, facts["console_url"], f"http://127.0.0.1:{facts['pods'][0]['admin_port']}/metrics"
                    )
            finally:
                up.terminate()


def fetch(url: str) -> bytes:
    with urllib.request.urlopen(url, timeout=60) as response:
        return bytes(response.read())


def milliseconds(target: Installation, name: str) -> float:
    if name not in PAGES:  # defeat the caches of the pod and the database
        time.sleep(0.6)
        target.db.execute("UPDATE holdfast.gauges SET took = '0'")
    start = time.perf_counter()
    if name == "/metrics":
        valid = b"\nholdfast_runs_parked 500" in fetch(target.metrics)
    elif name == "stats()":  # /metrics waits only 0.5 s for this, which could hide a slow query
        valid = target.db.execute("SELECT parked, stranded FROM holdfast_v1.stats()").fetchone() == (500, 0)
    else:
        pages = [(f"{target.api}/api/v1/{path.format(group=target.group)}", field) for path, field in PAGES[name]]
        valid = all(json.loads(fetch(url))[field] for url, field in pages)
    if not valid:
        raise RuntimeError(f"{name} returned no data")
    return (time.perf_counter() - start) * 1000


def measure(holdfast: str, repetitions: int) -> int:
    """Prints a table, then the result as JSON. Returns 0 if no request takes more than twice as long, otherwise 1."""
    runs = int(os.environ.get("BENCH_RUNS", "1000000"))
    slowdowns = {}
    with installation(holdfast, runs // 10) as small, installation(holdfast, runs) as large:
        small.group = large.group = json.loads(fetch(f"{small.api}/api/v1/failures"))["items"][0]["group"]
        print(f"{'median ms':16} {runs // 10:>9} {runs:>9}")
        for name in [*PAGES, "stats()", "/metrics"]:
            count = repetitions * (7 if name in PAGES else 3)
            pairs = [(milliseconds(small, name), milliseconds(large, name)) for _ in range(count)]
            before, after = (statistics.median(side) for side in zip(*pairs, strict=True))
            slowdowns[name] = round(after / before, 2)
            print(f"{name:16} {before:9.1f} {after:9.1f}", flush=True)
    ratio = ALLOWED_SLOWDOWN / max(slowdowns.values())
    print(json.dumps({"name": "console", "runs": runs, "ratio": round(ratio, 2), "bar": 1.0, "slowdowns": slowdowns}))
    return 0 if ratio >= 1 else 1
