"""Parks runs of all four SDKs that use the features of 0.3.0, migrates, and finishes one cohort on each supported mix."""

import json
import os
import shlex
import subprocess
import sys
from pathlib import Path

from applications import workers
from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient, NewTopic
from release import released_clients
from rollout import API_TOKEN, PATIENCE, Rollout

APPS = Path(__file__).with_name("apps_030")
LANGUAGES = ("py", "ts", "go", "java")
COHORTS = ("old_pod", "mixed", "new_sdk", "old_sdk")
# The state of a run during the migration.
PARKS = ("signals", "backlog", "event", "approval", "stream", "failed", "rollback")
UNPARKED = """
    SELECT task_id FROM unnest(%s::text[]) t(task_id)
    EXCEPT SELECT task_id FROM holdfast.pending_approvals
    EXCEPT SELECT task_id FROM holdfast.agent_runs JOIN holdfast.event_waits USING (run_id)
    EXCEPT SELECT task_id FROM holdfast.agent_runs WHERE status = 'failed' OR wait_signal IN ('go', 'ask')"""


def call(method, *arguments, **options):
    return method, arguments, options


class Rollout030(Rollout):
    apps = APPS

    def __init__(self, world, version, typescript):
        super().__init__(world, version)
        self.release, self.effects = released_clients(version), self.folder / "effects"
        self.cohorts = COHORTS if self.rolling else ("new_sdk",)
        self.old_sdk, self.new_sdk = workers(self.apps, self.folder, version, typescript, self.setting())
        self.replies, self.payments = {}, f"{world.prefix}payments"
        admin = AdminClient({"bootstrap.servers": world.bootstrap})
        admin.create_topics([NewTopic(self.payments, 1, 1)])[self.payments].result(PATIENCE)
        del world.sections["handler.agent"], world.sections["handler.decimals"]
        world.set("log", "level", "info")
        world.set("encryption", "write_key", "k1")
        world.sections["source.paid"] = {"topic": self.payments, "action": "event", "event": "paid", "event_key": "key"}

    def setting(self):
        """The value of `defaults` in the released application."""
        return None

    def start_with(self, name, binary, sdk):
        commands = {language: shlex.join(map(str, words)) for language, words in sdk.items()}
        settings = (f"worker.{key}.command=EFFECTS={self.effects} exec {command}" for key, command in commands.items())
        self.start(name, binary, *settings)

    def client(self, calls):
        """Runs the released Python client."""
        environment = {
            "HOLDFAST_KAFKA_BOOTSTRAP_SERVERS": self.world.bootstrap,
            "HOLDFAST_TOPICS_PREFIX": self.world.prefix,
            "HOLDFAST_CLIENT_API": f"http://127.0.0.1:{self.api_port}",
            "HOLDFAST_CLIENT_TOKEN": API_TOKEN,
            "PYTHONPATH": str(self.release / "sdk/python/src"),
        }
        output = subprocess.check_output(
            [sys.executable, APPS / "client.py"],
            input=json.dumps(calls).encode(),
            env=os.environ | environment,
            timeout=2 * PATIENCE,
        )
        return json.loads(output)

    def tasks(self, cohorts=None, parks=PARKS):
        cohorts = cohorts or self.cohorts
        return [f"{cohort}-{language}-{park}" for cohort in cohorts for language in LANGUAGES for park in parks]

    @staticmethod
    def item(task, number):
        _, language, park = task.split("-")
        if park == "signals":
            return call("signal", task, "item", f"secret {number}")
        return call("signal_or_start", task, "item", f"secret {number}", task=f"{language}_order", input={"park": park})

    def pay(self, cohorts, key):
        producer = Producer({"bootstrap.servers": self.world.bootstrap})
        for task in self.tasks(cohorts, ["event"]):
            producer.produce(self.payments, json.dumps({"n": f"secret {key}"}), f"{task}-{key}")
        assert producer.flush(PATIENCE) == 0

    def await_none(self, remaining):
        self.world.wait(lambda: f"still waiting for {remaining()}", lambda: not remaining(), PATIENCE)

    def populate(self):
        self.start_with("old", self.old, self.old_sdk)
        self.serve(self.old)
        calls = []
        for task in self.tasks():
            _, language, park = task.split("-")
            handler = f"{language}_{'saga' if park == 'rollback' else 'order'}"
            if park != "backlog":
                calls.append(call("submit", handler, {"park": park}, task_id=task))
            if park in ("signals", "backlog"):
                calls += [self.item(task, number) for number in range(3)]
        self.client(calls)
        self.pay(self.cohorts, "early")
        self.await_none(lambda: self.sql(UNPARKED, self.tasks()))
        self.wait(
            "ingest", lambda: not any(self.world.services.lag(self.world, name) for name in ("tasks", "payments"))
        )

    def migrate(self):
        if not self.rolling:
            assert self.stop("old") == 0
        self.migrate_schema()

    def send(self, cohort):
        """Wakes the runs that wait for a Kafka record."""
        calls = [self.item(task, 3) for task in self.tasks([cohort], ["signals", "backlog"])]
        calls += [call("signal", task, "go", "go") for task in self.tasks([cohort], ["signals", "backlog", "rollback"])]
        self.client(calls + [call("retry", task) for task in self.tasks([cohort], ["failed"])])
        self.pay([cohort], "late")

    def complete(self, cohort):
        """Wakes the other runs through the API, and waits for the whole cohort."""
        pending = """SELECT operation_id, o.request_digest FROM holdfast.pending_approvals a
                       JOIN holdfast.tool_operations o USING (operation_id) WHERE a.task_id = ANY(%s)"""
        approvals = [call("approve", *row) for row in self.sql(pending, self.tasks([cohort]))]
        assert len(approvals) == len(LANGUAGES)
        asked = self.tasks([cohort], ["stream"])
        replies = self.client([call("request", task, "ask", task) for task in asked] + approvals)
        self.replies |= zip(asked, replies, strict=False)
        if not self.rolling:  # the application had the behaviour of 0.5
            for task in self.tasks([cohort], ["rollback"]) * 2:
                self.send_held_undo(task)
        ends = ("run.succeeded", "submission.rolled_back")
        self.await_none(lambda: set(self.tasks([cohort])) - {event["task_id"] for event in self.events(*ends)})

    def finish(self):
        if self.rolling:
            self.roll()
        else:
            self.serve(self.new)
            self.send("new_sdk")  # these records wait in Kafka
            self.start_with("last", self.new, self.new_sdk)
            self.complete("new_sdk")
        self.await_published()
        assert self.stop("last") == 0

    def roll(self):
        self.send("old_pod")
        self.complete("old_pod")
        self.serve(self.new)
        self.start_with("new", self.new, self.new_sdk)
        self.send("mixed")
        self.complete("mixed")
        assert self.stop("old") == 0
        self.send("new_sdk")
        self.complete("new_sdk")
        assert self.stop("new") == 0
        self.send("old_sdk")  # these records wait in Kafka
        self.start_with("last", self.new, self.old_sdk)
        self.complete("old_sdk")

    def events(self, *types):
        events = (json.loads(record["value"]) for record in self.world.reader("results").all())
        return [event for event in events if event["type"] in types]
