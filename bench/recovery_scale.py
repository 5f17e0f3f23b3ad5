"""Seconds that `failover recover` takes for N lost runs with one call each: recovery_scale.py HOLDFAST N...

The claims and results are written to Kafka directly, so the pods' replay is not included.
"""

# mypy: allow-untyped-calls

import json
import pathlib
import resource
import subprocess
import sys
import time
import uuid

from confluent_kafka import Producer

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "tests/lib"))

import stack as servers
from deployment import Deployment


def publish(site: Deployment, runs: int) -> None:
    producer = Producer({"bootstrap.servers": site.bootstrap, "linger.ms": 50})
    now = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())
    for n in range(runs):
        run, task = str(uuid.uuid4()), f"t{n}"
        call = {"operation_id": f"default/{run}/pay/1", "tool_name": "pay", "request_digest": "sha256:" + "0" * 64}
        claimed = {"holdfast-claimed": "acknowledged", "holdfast-task": task}
        producer.produce(site.topic("intents"), json.dumps(call | {"run_id": run}), run, headers=[*claimed.items()])
        event = {"event_id": run, "tenant_id": "default", "task_id": task, "run_id": run, "time": now}
        for body in (
            {"type": "run.started"},
            {"type": "operation.succeeded", "operation": {**call, "attempts": 1, "result": {"receipt": n}}},
            {"type": "run.succeeded", "output": n},
        ):
            record = {**event, "epoch": 1, "revision": 1, "timeline": 1, **body}
            producer.produce(site.topic("results"), json.dumps(record), task)
        if n % 10_000 == 0:
            producer.flush()
    producer.flush()


def cpu_seconds(postmaster: int) -> float:
    """Of the commands and database sessions that have ended."""
    ticks = pathlib.Path(f"/proc/{postmaster}/stat").read_text().split()[15:17]
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return sum(map(int, ticks)) / 100 + usage.ru_utime + usage.ru_stime


def main() -> None:
    with servers.Stack("pg", "kafka", pg={"durable": True}) as stack:
        postmaster = int(pathlib.Path(stack.pg.data, "postmaster.pid").read_text().split()[0])
        for runs in map(int, sys.argv[2:]):
            site = Deployment(sys.argv[1], stack.pg.create_database(f"lost{runs}"), stack.kafka.bootstrap)
            site.install()
            publish(site, runs)
            began, cpu = time.monotonic(), cpu_seconds(postmaster)
            output = subprocess.check_output(site.argv("failover", "recover", "--restored", "--pods-ended", "--yes"))
            seconds = time.monotonic() - began
            assert f"{runs} finished runs" in output.decode() and f"{runs} calls with an outcome" in output.decode()
            time.sleep(2)  # until the session has exited
            figures = {"runs": runs, "seconds": seconds, "cpu_seconds": cpu_seconds(postmaster) - cpu}
            figures["peak_mb"] = resource.getrusage(resource.RUSAGE_CHILDREN).ru_maxrss / 1024
            print(json.dumps({name: round(value, 1) for name, value in figures.items()}), flush=True)


if __name__ == "__main__":
    main()
