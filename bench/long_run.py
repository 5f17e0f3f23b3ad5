"""Time per step at the end of a 1,000-step run with 10 kB results, relative to its start."""

# mypy: allow-untyped-calls

import http.server
import itertools
import json
import os
import pathlib
import statistics
import sys
import tempfile
import threading
import time
import uuid

import psycopg
import sdk_steps
import stack as servers
from deployment import Deployment

STEPS = 1000
WINDOW = 100
MAX_GROWTH = 1.5
LIMIT_S = 600
HANDLERS = ("plan", *sdk_steps.WORKERS)
calls: list[float] = []


class Tool(http.server.BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        calls.append(time.monotonic())
        self.rfile.read(int(self.headers["Content-Length"]))
        body = json.dumps({"text": os.urandom(5000).hex()}).encode()
        self.send_response_only(200)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


def trial(holdfast: str, stack: servers.Stack, folder: pathlib.Path, url: str, handler: str) -> tuple[float, float]:
    """Returns the mean milliseconds between tool calls in the first and last WINDOW steps."""
    name = f"long{uuid.uuid4().hex[:8]}"
    dsn = stack.pg.create_database(name)
    settings = {
        "tool.text.url": url,
        "tool.text.capability": "safe_to_repeat",
        "tool.text.allow_private": "true",
    }
    if handler != "plan":
        settings["worker.app.command"] = sdk_steps.WORKERS[handler]
    site = Deployment(holdfast, dsn, stack.kafka.bootstrap, settings)
    site.install()
    with psycopg.connect(dsn, autocommit=True) as db, site.running(folder / "pod.log"):
        for count in (WINDOW, STEPS):  # the first run warms up the pod
            calls.clear()
            steps = [{"id": f"s{n}", "tool": "text", "after": [f"s{n - 1}"] if n else []} for n in range(count)]
            servers.wait_until(lambda: db.execute("SELECT 1 FROM holdfast.registry").fetchone(), 60, "the pod starts")
            db.execute(
                "SELECT holdfast_v1.enqueue(%s, %s)",
                ["plan" if handler == "plan" else "chain", json.dumps({"steps": steps})],
            )
            unfinished = "SELECT 1 FROM holdfast.agent_runs WHERE status IN ('pending', 'running')"
            servers.wait_until(
                lambda sql=unfinished: not db.execute(sql).fetchone(), LIMIT_S, "the run ends", every=0.5
            )
            if len(calls) != count:
                raise RuntimeError(f"{handler}: {len(calls)} of {count} steps ran")
    gaps = [1000 * (after - before) for before, after in itertools.pairwise(calls)]
    return statistics.mean(gaps[:WINDOW]), statistics.mean(gaps[-WINDOW:])


def measure(holdfast: str, repetitions: int) -> int:
    """Prints the result of the worst handler as JSON. Returns 0 if it meets the target, otherwise 1."""
    sdk_steps.build_typescript()
    ratios: dict[str, list[float]] = {handler: [] for handler in HANDLERS}
    with (
        servers.Stack("pg", "kafka", pg={"durable": True}) as stack,
        http.server.HTTPServer(("127.0.0.1", 0), Tool) as tool,
    ):
        threading.Thread(target=tool.serve_forever, daemon=True).start()
        for handler in HANDLERS * repetitions:
            with tempfile.TemporaryDirectory(prefix="holdfast-bench-") as folder:
                first, last = trial(
                    holdfast, stack, pathlib.Path(folder), f"http://127.0.0.1:{tool.server_port}/", handler
                )
            print(f"{handler}: {first:.1f} ms per step at the start, {last:.1f} ms at the end", file=sys.stderr)
            ratios[handler].append(first / last)
        tool.shutdown()
    worst = min(ratios.values(), key=statistics.median)
    figures = {"ratio": statistics.median(worst), "min": min(worst), "max": max(worst), "bar": 1 / MAX_GROWTH}
    print(
        json.dumps({"name": "long-run", "unit": "start/end"} | {key: round(value, 2) for key, value in figures.items()})
    )
    return 0 if figures["ratio"] >= figures["bar"] else 1
