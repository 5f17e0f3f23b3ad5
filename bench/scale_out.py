"""How well pods that join later share a backlog, at default settings, as a fraction of the ideal time."""

import contextlib
import json
import pathlib
import statistics
import sys
import tempfile
import time
import uuid
from dataclasses import dataclass

import psycopg
import stack as servers
from confluent_kafka import Producer
from deployment import Deployment

TARGET = 0.85
LIMIT_S = 300
PROCESSES = 4  # the default of handler.NAME.processes
JOIN_AFTER_S = 2.0
HANDLER = """\
import json, sys, time
for line in sys.stdin:
    time.sleep(json.loads(line)["context"]["input"]["seconds"])
    print('{"decision": "succeed"}', flush=True)
"""
# Starts in about a millisecond, which separates the cost of starting a pod from that of starting Python.
SHELL_HANDLER = """\
while read -r line; do
    sleep "$1"
    echo '{"decision": "succeed"}'
done
"""


@dataclass(frozen=True)
class Case:
    pods: int
    partitions: int = 8
    hot_partition: bool = False
    tasks: int = 400
    seconds: float = 0.5
    shell: bool = False

    def ideal_s(self) -> float:
        """Every process is busy from the moment its pod is launched, and nothing else takes time."""
        return JOIN_AFTER_S + (self.tasks * self.seconds / PROCESSES - JOIN_AFTER_S) / self.pods


CASES = (
    Case(1),
    Case(2),
    Case(4),
    Case(8),
    Case(8, partitions=2),
    Case(4, hot_partition=True),
    Case(8, shell=True),
    Case(8, partitions=2, shell=True),
)


def trial(holdfast: str, stack: servers.Stack, folder: pathlib.Path, case: Case) -> tuple[float, list[int]]:
    """Returns the seconds from the first record to the last commit, and the number of runs that each pod finished."""
    name = f"scale{uuid.uuid4().hex[:8]}"
    dsn = stack.pg.create_database(name)
    script = folder / "handler"
    script.write_text(SHELL_HANDLER if case.shell else HANDLER)
    settings = {
        "redis.url": stack.redis.url,
        "topics.partitions": str(case.partitions),
        "handler.job.kind": "exec",
        # -S skips the test environment's site-packages, which the handler does not use.
        "handler.job.command": f"sh {script} {case.seconds}" if case.shell else f"{sys.executable} -S {script}",
    }
    site = Deployment(holdfast, dsn, stack.kafka.bootstrap, settings)
    site.install()
    producer = Producer({"bootstrap.servers": stack.kafka.bootstrap})

    def produce(prefix: str, count: int) -> None:
        for n in range(count):
            task = {"task_id": f"{prefix}{n}", "handler": "job", "input": {"seconds": case.seconds}}
            producer.produce(
                site.topic("tasks"), json.dumps(task), partition=0 if case.hot_partition else n % case.partitions
            )
        if producer.flush(LIMIT_S):
            raise RuntimeError("Kafka did not accept all tasks")

    with psycopg.connect(dsn, autocommit=True) as db, contextlib.ExitStack() as pods:
        succeeded = "FROM holdfast.run_history WHERE kind = 'succeeded'"

        def launch(n: int) -> None:
            pods.enter_context(site.running(folder / f"p{n}.log", {"pod.name": f"p{n}"}))

        def wait_for(count: int) -> None:
            query = f"SELECT count(*) {succeeded}"
            servers.wait_until(
                lambda: db.execute(query).fetchone() == (count,), LIMIT_S, "all runs succeed", every=0.25
            )

        launch(0)
        produce("warm", PROCESSES)
        wait_for(PROCESSES)
        started = time.time()
        produce("t", case.tasks)
        time.sleep(max(0.0, started + JOIN_AFTER_S - time.time()))
        for n in range(1, case.pods):
            launch(n)
        wait_for(PROCESSES + case.tasks)
        rows = db.execute(
            f"SELECT split_part(owner, '/', 1), count(*), max(at) {succeeded} AND task_id ^@ 't' GROUP BY 1 ORDER BY 1"
        ).fetchall()
    return max(row[2].timestamp() for row in rows) - started, [row[1] for row in rows]


def measure(holdfast: str, repetitions: int) -> int:
    """Prints the result as JSON. Returns 0 if the median of every case meets the target, otherwise 1."""
    ratios, cases = [], []
    with servers.Stack("pg", "redis", "kafka", pg={"durable": True}) as stack:
        for case in CASES:
            trials = []
            for _ in range(repetitions):
                with tempfile.TemporaryDirectory(prefix="holdfast-bench-") as folder:
                    trials.append(trial(holdfast, stack, pathlib.Path(folder), case))
            seconds, shares = sorted(trials)[repetitions // 2]
            ratios.append(round(case.ideal_s() / seconds, 3))
            cases.append(vars(case) | {"took_s": round(seconds, 2), "ratio": ratios[-1], "runs_by_pod": shares})
            print(f"{case}: {seconds:.1f} s, ideal {case.ideal_s():.1f} s, runs by pod {shares}", file=sys.stderr)
    figures = {"ratio": min(ratios), "min": min(ratios), "max": max(ratios), "median": statistics.median(ratios)}
    print(json.dumps({"name": "scale-out", "unit": "of ideal", "bar": TARGET, "other": 1.0, **figures, "cases": cases}))
    return 0 if min(ratios) >= TARGET else 1
