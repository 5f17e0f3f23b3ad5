"""Under `holdfast up`, a submission that is dropped or lost is reported."""

import json
import os
import signal
import sys
from pathlib import Path

import psycopg
import pytest
from confluent_kafka import Producer

from tests.lib.deployment import execute
from tests.lib.stack import wait_until
from tests.sdk.cluster import PATIENCE
from tests.sdk.local import await_output, up

pytestmark = pytest.mark.timeout(600)
APP = """
import holdfast
app = holdfast.App()
app.task("job")(lambda ctx: 7)
"""


@pytest.fixture
def start(build, project, python_site):
    (project / "app.py").write_text(APP)
    path = f"{Path(sys.executable).parent}:{os.environ['PATH']}"
    return lambda: up(build, "app.py", "--set=api.listen=127.0.0.1:0", PYTHONPATH=str(python_site), PATH=path)


@pytest.fixture
def holdfast(build):
    env = {name: value for name, value in os.environ.items() if not name.startswith("HOLDFAST_")}
    return lambda *words, **options: execute([f"{build}/cli/holdfast", *words], env=env, **options)


def facts():
    return json.loads(Path(".holdfast/stack.json").read_text())


def record(task, handler="job"):
    return json.dumps({"task_id": task, "handler": handler, "dedup": "task_id", "input": {}})


def produce(*tasks):
    producer = Producer({"bootstrap.servers": facts()["bootstrap"]})
    for task in tasks:
        producer.produce("holdfast.tasks", record(task), task)
    assert producer.flush(PATIENCE) == 0


def test_duplicates_are_reported_and_a_stop_loses_nothing(start, holdfast):
    def notes(*words, **options):
        """A slow machine may not know the outcome in time."""
        done = holdfast("submit", *words, code=None, **options)
        assert done.returncode == int("was rejected" in done.stderr), done
        return "not known yet" not in done.stderr and done.stderr

    one = ("--task=t", "--handler=job", "--dedup=task_id")
    with start() as stack:
        assert "ok    postgres.connect" in holdfast("doctor", code=None).stdout
        assert "duplicate" not in holdfast("submit", *one, "--wait").stderr
        again = holdfast("submit", *one, "--wait", "--json")
        assert "duplicate; task t already has run " + json.loads(again.stdout)["run_id"] in again.stderr
        assert "duplicate; task t already" in wait_until(lambda: notes(*one), PATIENCE, "a note")
        records = record("t") + record("typo", "jbo")
        both = wait_until(lambda: notes("-", input=records), PATIENCE, "two notes")
        assert "duplicate; task t already" in both and "task typo was rejected" in both
        await_output(stack, "task typo: a record was rejected")

        produce("raw", "raw")
        await_output(stack, "task raw: a record was dropped as a duplicate")
        assert "normal if a client reuses a task ID" in stack.log.read_text()
        with psycopg.connect(facts()["database_url"], autocommit=True) as db:
            notices = []
            db.add_notice_handler(lambda notice: notices.append(notice.message_primary))
            runs = [db.execute("SELECT holdfast_v1.enqueue('job', task_id => 'sql')").fetchone()[0] for _ in range(2)]
        assert notices == [f'enqueue: the submission is a duplicate; task "sql" already has run {runs[0]}']
        await_output(stack, "task sql: a record was dropped as a duplicate")

        late = [f"late-{n}" for n in range(5)]
        produce(*late)
    assert "lost" not in stack.log.read_text()

    with start() as stack:
        assert [holdfast("wait", task, "--timeout=2m").stdout for task in late] == ["7\n"] * len(late)
        os.kill(facts()["pods"][0]["pid"], signal.SIGTERM)
        await_output(stack, "p1 ended")
        assert "lost" not in stack.log.read_text()
        produce("unread-1", "unread-2")
    assert "records that no pod has read are lost with the broker: 2\n" in stack.log.read_text()


@pytest.mark.full
def test_a_start_after_a_crash_warns(start, project):
    with start():
        left_by_a_crash = (project / ".holdfast/broker.in-use").read_text()
    (project / ".holdfast/broker.in-use").write_text(left_by_a_crash)
    with start() as stack:
        assert "did not stop cleanly" in stack.log.read_text()
