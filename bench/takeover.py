"""Seconds from kill -9 of a pod until its running step restarts on another pod, at default settings."""

# mypy: allow-untyped-calls

import json
import pathlib
import statistics
import sys
import tempfile
import time
import uuid

import psycopg
import stack as servers
from deployment import Deployment, execute

TARGET_S = 2.0
LIMIT_S = 120
# Records when it starts. The first attempt never finishes; the second succeeds at once.
HANDLER = """\
import json, pathlib, sys, time
for line in sys.stdin:
    epoch = json.loads(line)["context"]["epoch"]
    pathlib.Path(__file__).with_name(f"started-{epoch}").touch()
    if epoch == 1:
        time.sleep(600)
    print('{"decision": "succeed"}', flush=True)
"""


def trial(holdfast: str, stack: servers.Stack, folder: pathlib.Path, delay_s: float) -> tuple[float, float]:
    """Kills the pod that holds the run, the sweep and the relay shard.

    Returns the seconds until the step restarts, and until its result is published and all shards have a live holder.
    """
    name = f"takeover{uuid.uuid4().hex[:8]}"
    dsn = stack.pg.create_database(name)
    (folder / "handler.py").write_text(HANDLER)
    settings = {
        "redis.url": stack.redis.url,
        "handler.job.kind": "exec",
        "handler.job.command": f"{sys.executable} {folder / 'handler.py'}",
    }
    site = Deployment(holdfast, dsn, stack.kafka.bootstrap, settings)
    site.install()
    execute(site.argv("submit", "--handler", "job", "--task", "t"))

    with psycopg.connect(dsn, autocommit=True) as db, site.running(folder / "first.log") as first:

        def wait_for(condition: str) -> None:
            servers.wait_until(lambda: db.execute(f"SELECT {condition}").fetchone() == (True,), LIMIT_S, condition)

        shards = "(SELECT count(*) FROM holdfast.service_leases WHERE name ^@ 'shard:' AND owner ^@ 'second/')"
        servers.wait_until((folder / "started-1").exists, LIMIT_S, "the step starts")
        with site.running(folder / "second.log", {"pod.name": "second"}):
            wait_for("count(*) = 2 FROM holdfast.relay_pods")
            time.sleep(delay_s)
            killed = time.monotonic()
            first.kill()
            servers.wait_until((folder / "started-2").exists, LIMIT_S, "the step restarts", every=0.005)
            restarted = time.monotonic()
            wait_for("status = 'succeeded' FROM holdfast.agent_runs")
            wait_for(f"{shards} = shards AND NOT EXISTS (SELECT FROM holdfast.outbox_events) FROM holdfast.control")
            return restarted - killed, time.monotonic() - killed


def measure(holdfast: str, repetitions: int) -> int:
    """Prints the result as JSON. Returns 0 if the slowest takeover meets the target, otherwise 1."""
    restarts, results = [], []
    with servers.Stack("pg", "redis", "kafka", pg={"durable": True}) as stack:
        for repetition in range(repetitions):
            with tempfile.TemporaryDirectory(prefix="holdfast-bench-") as folder:
                # The delay spreads the kills over the sweep interval.
                restart, result = trial(holdfast, stack, pathlib.Path(folder), 1 + 0.5 * repetition / repetitions)
            print(f"takeover {repetition + 1}/{repetitions}: {restart:.2f} s, results {result:.2f} s", file=sys.stderr)
            restarts.append(restart)
            results.append(result)
    figures = {
        "ratio": TARGET_S / statistics.median(restarts),
        "min": TARGET_S / max(restarts),
        "max": TARGET_S / min(restarts),
        "bar": 1.0,
        "median": statistics.median(restarts),
        "slowest": max(restarts),
        "other": TARGET_S,
        "results_median": statistics.median(results),
    }
    print(json.dumps({"name": "takeover", "unit": "s"} | {key: round(value, 2) for key, value in figures.items()}))
    return 0 if max(restarts) <= TARGET_S else 1
