"""A pod's peak memory with 100 concurrent runs of 10 MiB values, against the documented bound.

At the same moment, 40 runs return a large step result, and 20 call a tool with a large request and result. The other 40 have a
large input and output. All are in Kafka before the pod starts.
"""

# mypy: allow-untyped-calls

import base64
import json
import os
import subprocess
import sys
import tempfile
import time
import uuid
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


def trial(holdfast: str, stack: servers.Stack, log: Path, runs: int) -> float:
    name = f"large{uuid.uuid4().hex[:8]}"
    dsn = stack.pg.create_database(name)
    site = Deployment(holdfast, dsn, stack.kafka.bootstrap, {"worker.app.command": WORKER})
    site.install()
    photo = base64.b64encode(os.urandom(VALUE_BYTES // 4 * 3)).decode()
    records = log.with_name("records.jsonl")
    with records.open("w") as file:
        for n, handler in enumerate(sorted(["step", "step", "call", "upload", "upload"] * (runs // 5))):
            value = f'{{"text":"{photo}"}}' if handler == "upload" else json.dumps({"runs": runs // 5 * 3})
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
    """Prints the highest peak as JSON. Returns 0 if it is within the bound, otherwise 1."""
    peaks = []
    for _ in range(repetitions):
        with servers.Stack("pg", "kafka") as stack, tempfile.TemporaryDirectory(prefix="holdfast-bench-") as folder:
            peaks.append(trial(holdfast, stack, Path(folder, "pod.log"), RUNS))
    figures = {"ratio": round(BOUND_MIB / max(peaks), 2), "bar": 1, "peak_mib": round(max(peaks))}
    print(json.dumps({"name": "large-values", "unit": "bound/peak"} | figures))
    return 0 if max(peaks) <= BOUND_MIB else 1
