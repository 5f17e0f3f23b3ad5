"""A pod's peak memory with 100 concurrent runs of 10 MiB values, against the documented bound.

Half of the runs start small, return a large step result at the same moment, and pass it through a tool. The others have a
large input, tool request, tool result and output. All are in Kafka before the pod starts.
In a second workload, an HTTP tool sends all 100 runs a large response at the same moment.
"""

# mypy: allow-untyped-calls

import base64
import json
import os
import subprocess
import sys
import tempfile
import threading
import time
import uuid
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import psycopg
import stack as servers
from deployment import Deployment

HERE = Path(__file__).resolve().parent
WORKER = f"PYTHONPATH={HERE.parent}/sdk/python/src exec {sys.executable} -m holdfast {HERE}/sdk/large_app.py"
RUNS = 100
VALUE_BYTES = 10 << 20
BOUND_MIB = 1024
LIMIT_S = 1800


def peak_mib(pid: int) -> float:
    status = Path(f"/proc/{pid}/status").read_text()
    return int(status.split("VmHWM:")[1].split()[0]) / 1024


def photo() -> str:
    return json.dumps({"text": base64.b64encode(os.urandom(VALUE_BYTES // 4 * 3)).decode()})


def worker_trial(holdfast: str, stack: servers.Stack, log: Path, runs: int) -> float:
    tasks = sorted([("burst", json.dumps({"runs": runs // 2})), ("uploads", photo())] * (runs // 2))
    return trial(holdfast, stack, log, tasks, {"worker.app.command": WORKER})


def http_trial(holdfast: str, stack: servers.Stack, log: Path, runs: int) -> float:
    body, together = photo().encode(), threading.Barrier(runs)

    class Tool(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            together.wait()
            self.send_response_only(200)
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

    with ThreadingHTTPServer(("127.0.0.1", 0), Tool) as server:
        server.socket.listen(runs)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        tool = {"url": f"http://127.0.0.1:{server.server_port}/", "method": "GET", "allow_private": "true"}
        settings = {f"tool.download.{name}": value for name, value in tool.items()} | {"worker.app.command": WORKER}
        try:
            return trial(holdfast, stack, log, [("downloads", "{}")] * runs, settings)
        finally:
            server.shutdown()


def trial(
    holdfast: str, stack: servers.Stack, log: Path, tasks: list[tuple[str, str]], settings: dict[str, str]
) -> float:
    """Runs the tasks, given as handler and input. Returns the pod's peak memory in MiB."""
    dsn, runs = stack.pg.create_database(f"large{uuid.uuid4().hex[:8]}"), len(tasks)
    site = Deployment(holdfast, dsn, stack.kafka.bootstrap, settings)
    site.install()
    records = log.with_name("records.jsonl")
    with records.open("w") as file:
        for n, (handler, value) in enumerate(tasks):
            print(f'{{"task_id":"t{n}","handler":"{handler}","input":{value}}}', file=file)
    subprocess.run(site.argv("submit", str(records)), check=True, capture_output=True)
    records.unlink()
    done = """SELECT FROM holdfast.agent_runs WHERE status NOT IN ('pending', 'running')
              HAVING count(*) = %s AND NOT EXISTS (SELECT FROM holdfast.outbox_events)"""
    with psycopg.connect(dsn, autocommit=True) as db, site.running(log) as pod:
        begin = time.monotonic()
        servers.wait_until(lambda: db.execute(done, [runs]).rowcount, LIMIT_S, "the runs end", every=1)
        peak, seconds = peak_mib(pod.pid), time.monotonic() - begin
        if db.execute("SELECT FROM holdfast.agent_runs WHERE status <> 'succeeded'").rowcount:
            raise RuntimeError(f"a run failed\n{log.read_text()[-4000:]}")
    print(f"{runs} runs in {seconds:.0f} s, peak {peak:.0f} MiB", file=sys.stderr)
    return peak


def measure(holdfast: str, repetitions: int) -> int:
    """Prints each workload's highest peak as JSON. Returns 0 if both are within the bound, otherwise 1."""
    within = True
    for name, workload in (("large-values", worker_trial), ("large-responses", http_trial)):
        peak = 0.0
        for _ in range(repetitions):
            with servers.Stack("pg", "kafka") as stack, tempfile.TemporaryDirectory(prefix="holdfast-bench-") as folder:
                peak = max(peak, workload(holdfast, stack, Path(folder, "pod.log"), RUNS))
        figures = {"ratio": round(BOUND_MIB / peak, 2), "bar": 1, "peak_mib": round(peak)}
        print(json.dumps({"name": name, "unit": "bound/peak"} | figures))
        within &= peak <= BOUND_MIB
    return 0 if within else 1
