"""Time per turn at the end of a 200-turn conversation with 20 kB messages, relative to its start.

The tasks are those of tests/agents/apps/conversation.*: a loop over the SDK's steps and calls, the same loop
parking in every turn, an agent with the adapter, and that agent without it. A framework walks the whole history in
every turn, with or without holdfast, so the bar applies to the loops and to what the adapter adds to the framework's own time.
"""

# mypy: allow-untyped-calls

import itertools
import json
import os
import shutil
import statistics
import sys
import tempfile
import uuid
from pathlib import Path

import psycopg
import sdk_steps
import stack as servers
from deployment import Deployment
from sdk_steps import ROOT

TURNS = 200
WINDOW = 20
MAX_GROWTH = 1.5
LIMIT_S = 600
APPS = ROOT / "tests/agents/apps"
MODULES = Path(os.environ.get("HOLDFAST_DEPS", ROOT / ".deps"), "agents/node_modules").resolve()

Times = tuple[float, float]
"""The median milliseconds of a turn among the first and the last WINDOW."""


def workers(folder: Path) -> dict[str, str]:
    sdk_steps.build_typescript()
    (folder / "node_modules").mkdir()
    for name in ("ai", "zod"):
        (folder / "node_modules" / name).symlink_to(MODULES / name)
    ignore = shutil.ignore_patterns("node_modules", "src")
    shutil.copytree(ROOT / "sdk/typescript", folder / "node_modules/holdfast-sdk", ignore=ignore)
    return {
        "Python": f"PYTHONPATH={ROOT}/sdk/python/src exec {sys.executable} -m holdfast {APPS}/conversation.py",
        "TypeScript": f"exec node {shutil.copy(APPS / 'conversation.mjs', folder)}",
    }


def converse(db: psycopg.Connection, handler: str, turns: int) -> Times:
    db.execute("SELECT holdfast_v1.enqueue(%s, %s)", [handler, json.dumps({"turns": turns})])
    unfinished = "SELECT 1 FROM holdfast.agent_runs WHERE status IN ('pending', 'running')"
    servers.wait_until(lambda: not db.execute(unfinished).fetchone(), LIMIT_S, "the run ends", every=0.5)
    [(times,)] = db.execute("SELECT output FROM holdfast.run_data ORDER BY run_id DESC LIMIT 1")
    if len(times or ()) != turns + 1:
        raise RuntimeError(f"{handler}: the run failed, or was replayed")
    gaps = [1000 * (after - before) for before, after in itertools.pairwise(times)]
    return statistics.median(gaps[:WINDOW]), statistics.median(gaps[-WINDOW:])


def trial(holdfast: str, stack: servers.Stack, folder: Path, worker: str) -> dict[str, Times]:
    name = f"talk{uuid.uuid4().hex[:8]}"
    dsn = stack.pg.create_database(name)
    site = Deployment(holdfast, dsn, stack.kafka.bootstrap, {"worker.app.command": worker})
    site.install()
    with psycopg.connect(dsn, autocommit=True) as db, site.running(folder / "pod.log"):
        servers.wait_until(lambda: db.execute("SELECT 1 FROM holdfast.registry").fetchone(), 60, "the pod starts")
        converse(db, "agent", TURNS // 2)  # a cold start would flatter the ratio
        times = {handler: converse(db, handler, TURNS) for handler in ("loop", "parking", "agent", "framework")}
    (first, last), (own_first, own_last) = times["agent"], times["framework"]
    return times | {"adapter": (first - own_first, last - own_last)}


def measure(holdfast: str, repetitions: int) -> int:
    """Prints the worst result as JSON. Returns 0 if it meets the target, otherwise 1."""
    ratios: dict[tuple[str, str], list[float]] = {}
    with (
        servers.Stack("pg", "kafka", pg={"durable": True}) as stack,
        tempfile.TemporaryDirectory(prefix="holdfast-bench-") as folder,
    ):
        for language, worker in [*workers(Path(folder)).items()] * repetitions:
            for name, (first, last) in trial(holdfast, stack, Path(folder), worker).items():
                print(f"{language} {name}: {first:.1f} ms at the start, {last:.1f} ms at the end", file=sys.stderr)
                if name in ("loop", "parking", "adapter"):
                    ratios.setdefault((language, name), []).append(first / last)
    worst = min(ratios.values(), key=statistics.median)
    figures = {"ratio": statistics.median(worst), "min": min(worst), "max": max(worst), "bar": 1 / MAX_GROWTH}
    print(json.dumps({"name": "conversation", "unit": "start/end"} | {k: round(v, 2) for k, v in figures.items()}))
    return 0 if figures["ratio"] >= figures["bar"] else 1
