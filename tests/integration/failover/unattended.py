"""An installation made with the documented commands, whose pods have failover.auto_open and a worker login."""

import contextlib
import json
import subprocess

import psycopg
from confluent_kafka import Producer

from tests.lib.deployment import Deployment, execute
from tests.lib.pod import Pod
from tests.lib.remote_client import Remote
from tests.lib.stack import StackError, wait_until

SECTIONS = """
[tool.pay]
kind = http
url = {url}/pay
allow_private = true
"""
UNFINISHED = """
SELECT json_agg((r.task_id, r.status, o.status, e.kind, e.detail)::text ORDER BY r.task_id, e.at)
  FROM holdfast.agent_runs r LEFT JOIN holdfast.tool_operations o USING (run_id)
       LEFT JOIN holdfast.operation_evidence e USING (operation_id) WHERE r.status <> 'succeeded'
"""


class Unattended(contextlib.ExitStack):
    def __init__(self, build, kafka, folder):
        super().__init__()
        self.program, self.kafka, self.folder = f"{build}/cli/holdfast-test", kafka, folder
        self.remote = self.enter_context(contextlib.closing(Remote()))
        self.producer = Producer({"bootstrap.servers": kafka.bootstrap})
        self.submitted = 0

    def install(self, dsn, mode, more=""):
        options = {"topics.replication_factor": 1, "failover.mode": mode, "failover.auto_open": "true"}
        site = Deployment(self.program, dsn, self.kafka.bootstrap, options)
        site.install()
        self.dsn, self.prefix = dsn, site.prefix
        self.config = site.config_file(self.folder / "holdfast.conf", SECTIONS.format(url=self.remote.url) + more)
        self.value("CREATE ROLE pod LOGIN IN ROLE holdfast_worker")

    def command(self, *words, code=0):
        done = execute([self.program, *words, "-c", self.config, "--set", f"postgres.dsn={self.dsn}"], code)
        return done.stdout + done.stderr

    def value(self, sql, *parameters):
        with psycopg.connect(self.dsn, autocommit=True, target_session_attrs="read-write") as connection:
            cursor = connection.execute(sql, parameters or None)
            return cursor.fetchone()[0] if cursor.description else None

    def wait(self, sql, *parameters):
        return wait_until(lambda: self.value(sql, *parameters), 120, sql, every=0.25)

    def pod(self, name, dsn=None):
        secret = self.folder / "dsn"
        secret.write_text((dsn or self.dsn).replace("//postgres@", "//pod@"))
        pod = Pod(name, str(self.folder / f"{name}.log"))
        self.callback(pod.kill)
        pod.launch(
            [self.program, "run", "-c", self.config, "--name", name], {"HOLDFAST_POSTGRES_DSN_FILE": str(secret)}
        )
        pod.await_events("pod.running", 120)
        self.wait("SELECT open_at FROM holdfast.failover_watch")
        return pod

    def submit(self):
        self.submitted += 1
        task = f"t{self.submitted}"
        record = {
            "task_id": task,
            "handler": "plan",
            "input": {"steps": [{"id": "a", "tool": "pay", "request": {"for": task}}]},
        }
        self.producer.produce(f"{self.prefix}tasks", key=task, value=json.dumps(record))
        assert self.producer.flush(60) == 0

    def drain(self):
        try:
            self.wait("SELECT count(*) = %s FROM holdfast.agent_runs WHERE status = 'succeeded'", self.submitted)
        except StackError as error:
            raise StackError(f"unfinished runs: {self.value(UNFINISHED)}") from error
        self.wait("SELECT count(*) = 0 FROM holdfast.outbox_events")

    def assert_exactly_once(self):
        self.drain()
        assert list(self.remote.ledger()["by_key"].values()) == [1] * self.submitted
        read = ["kcat", "-Ceq", "-b", self.kafka.bootstrap, "-t", f"{self.prefix}results"]  # read_committed by default
        events = [json.loads(line) for line in subprocess.check_output(read, timeout=120).splitlines()]
        assert len({event["event_id"] for event in events}) == len(events)
        finished = sorted(event["task_id"] for event in events if event["type"] == "run.succeeded")
        assert finished == sorted(f"t{n + 1}" for n in range(self.submitted))
        assert self.value("SELECT count(*) FROM holdfast.stranded") == 0
