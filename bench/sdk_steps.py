"""Runs of three recorded steps per second: each SDK against DBOS in the same language, on one PostgreSQL server.

Each side has one application process. holdfast has default settings and is timed from the first Kafka record to the last
result event. DBOS only drains a queue that was filled beforehand; for Python, the faster of sync and async counts.
"""

import json
import os
import statistics
import subprocess
import sys
import time
from pathlib import Path
from typing import Any

import psycopg
import stack as servers
import systems

ROOT = Path(__file__).resolve().parents[1]
APPS = ROOT / "bench/sdk"
PEER = Path(os.environ.get("HOLDFAST_DEPS", ROOT / ".deps"), "dbos-3.4.0-5.3.0").resolve()
BAR = 5.0
RUNS, WARM_UP, PEER_RUNS = 10_000, 1000, 1000
WORKERS = {
    "python": f"PYTHONPATH={ROOT}/sdk/python/src exec {sys.executable} -m holdfast {APPS}/holdfast_app.py",
    "typescript": f"exec node {APPS}/holdfast_app.mjs {ROOT}/sdk/typescript/dist/index.js",
}


def build_typescript() -> None:
    subprocess.run(["npm", "run", "build"], cwd=ROOT / "sdk/typescript", check=True, stdout=sys.stderr)


def install_peer() -> None:
    if (PEER / "installed").exists():
        return
    pip = [sys.executable, "-m", "pip", "install", "--quiet", "--target", f"{PEER}/python", "dbos==3.4.0"]
    npm = ["npm", "install", "--prefix", str(PEER), "--no-audit", "--ignore-scripts", "@dbos-inc/dbos-sdk@5.3.0"]
    for command in (pip, npm):
        subprocess.run(command, check=True, stdout=sys.stderr)
    (PEER / "installed").touch()


def product_rate(stack: Any, language: str) -> float:
    with systems.holdfast(stack, {"worker.app.command": WORKERS[language]}) as system:
        system.run("steps", WARM_UP)
        rate = system.run("steps", RUNS).rate
        if system.number("SELECT count(*) FROM holdfast.run_journal") != 3 * (RUNS + WARM_UP):
            raise RuntimeError("the steps were not committed one by one")
    return rate


def peer_rate(stack: Any, program: str, app: str, *arguments: str) -> float:
    stack.pg.psql('drop database if exists "peer" with (force)')
    dsn = stack.pg.create_database("peer")
    command = [program, str(APPS / app), dsn, str(PEER_RUNS), *arguments]
    environment = os.environ | {"PYTHONPATH": str(PEER / "python")}
    with (
        subprocess.Popen(command, cwd=PEER, env=environment, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as peer,
        psycopg.connect(dsn, autocommit=True) as db,
    ):
        if peer.stdout is None or b"ready\n" not in peer.stdout:
            raise RuntimeError(f"{app} did not start")

        def reached(count: int) -> int:
            [(done,)] = db.execute("SELECT count(*) FROM dbos.workflow_status WHERE status = 'SUCCESS'")
            return int(done) if done >= count else 0

        warm = servers.wait_until(lambda: reached(PEER_RUNS // 5), 300, "DBOS warmed up")
        started = time.monotonic()
        servers.wait_until(lambda: reached(PEER_RUNS), 300, "DBOS finished")
        return float(PEER_RUNS - warm) / (time.monotonic() - started)


def best_peer_rate(stack: Any, language: str) -> float:
    if language == "typescript":
        return peer_rate(stack, "node", "dbos_app.mjs")
    return max(peer_rate(stack, sys.executable, "dbos_app.py", mode) for mode in ("sync", "async"))


def measure(repetitions: int) -> int:
    build_typescript()
    install_peer()
    results = {}
    with systems.start_servers() as stack:
        for language in WORKERS:
            pairs = []
            for _ in range(repetitions):
                ours, theirs = product_rate(stack, language), best_peer_rate(stack, language)
                print(f"sdk-steps {language}: {ours:.0f} runs/s, DBOS {theirs:.0f} runs/s", file=sys.stderr, flush=True)
                pairs.append({"median": ours, "other": theirs, "ratio": ours / theirs})
            results[language] = {key: round(statistics.median(pair[key] for pair in pairs), 2) for key in pairs[0]}
    worst = min(results.values(), key=lambda result: result["ratio"])
    print(json.dumps({"name": "sdk-steps", **worst, "bar": BAR, "unit": "runs/s", **results}))
    return 0 if worst["ratio"] >= BAR else 1
