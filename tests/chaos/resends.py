"""Sends each task three times, with equal and different inputs, through senders of every kind."""

import collections
import contextlib
import functools
import itertools
import json
import os
import random
import subprocess
import sys
import urllib.error
import urllib.request

import bulk
import psycopg
from confluent_kafka import KafkaException
from confluent_kafka.admin import AdminClient, NewTopic

from tests.lib.stack import ROOT, free_port

sys.path.append(os.path.join(ROOT, "sdk", "python", "src"))
import holdfast

PREFIX = "resend-"
TOPIC = "chaos.resends"
TOKEN = "a-token-for-the-random-faults"
SOURCE = {
    "source.resends": {
        "topic": TOPIC,
        "handler": "plan",
        "task_id": "key",
        "ordered": "false",
        "start_time": "1970-01-01T00:00:00Z",
    }
}

PAYMENTS = f"""
    select r.task_id, r.first_run_id, r.status, (d.input #>> '{{steps,0,request,cents}}')::integer, o.external_key
    from holdfast.agent_runs r join holdfast.run_data d using (run_id)
    left join holdfast.tool_operations o using (run_id) where r.task_id ^@ '{PREFIX}'"""
ANSWERS = f"from holdfast.requests where task_id ^@ '{PREFIX}'"
SEEN = {
    f"resend answered with {outcome}": f"select count(*) {ANSWERS} and outcome = '{outcome}'"
    for outcome in ("duplicate", "request_conflict")
}


def create_topic(bootstrap):
    admin = AdminClient({"bootstrap.servers": bootstrap})
    admin.create_topics([NewTopic(TOPIC, 1, 1)])[TOPIC].result(60)


class Sender(bulk.Operator):
    """A submission whose sender has met a fault is not in `accepted`, and may still arrive."""

    def __init__(self, world):
        super().__init__(world)
        self.accepted = []  # (task, cents) of the records that Kafka has
        self.enqueued = []  # (task, cents) of the calls that returned a run
        self.listen = f"127.0.0.1:{free_port()}"
        self.api = None

    def start(self):
        world = self.world
        settings = {"HOLDFAST_API_OPERATOR_TOKENS": f"chaos:{TOKEN}", "HOLDFAST_API_LISTEN": self.listen}
        command = [world.binary, "serve", "-c", world.config(False), "--set", f"postgres.dsn={world.stack.pg.dsn}"]
        with open(os.path.join(world.dir, "api.log"), "wb") as log:
            self.api = subprocess.Popen(command, env=os.environ | settings, stdout=log, stderr=log)
        self.client = holdfast.Client(world.stack.kafka.bootstrap, topic_prefix="chaos.")
        super().start()

    def close(self):
        if self.api:
            self.api.kill()
            self.api.wait()

    def _produce(self, topic, task, value, accept):
        self.world.load.producer.produce(topic, json.dumps(value), task, lambda error, _: error or accept())

    def _record(self, task, value, accept):
        self._produce(self.world.load.topic, task, {"task_id": task, "handler": "plan", "input": value}, accept)

    def _event(self, task, value, accept):
        self._produce(TOPIC, task, value, accept)

    def _sdk(self, task, value, accept):
        with contextlib.suppress(KafkaException, holdfast.HoldfastError):
            self.client.submit("plan", value, task_id=task)
            accept()

    def _submit(self, task, value, accept):
        if self._command("submit", "--task", task, "--input", json.dumps(value), acts=False).startswith("1 of 1"):
            accept()

    def _http(self, task, value, accept):
        body = json.dumps({"task_id": task, "handler": "plan", "input": value}).encode()
        headers = {"Authorization": f"Bearer {TOKEN}", "Content-Type": "application/json"}
        request = urllib.request.Request(f"http://{self.listen}/api/v1/tasks", body, headers)
        with contextlib.suppress(OSError):
            try:
                urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=10).close()
            except urllib.error.HTTPError as error:
                if error.code != 409:
                    raise
            accept()

    def _enqueue(self, task, value, _):
        with contextlib.suppress(psycopg.Error), psycopg.connect(self.world.stack.pg.dsn, autocommit=True) as db:
            db.execute("select holdfast_v1.enqueue('plan', %s, %s)", (json.dumps(value), task))
            self.enqueued.append((task, value["steps"][0]["request"]["cents"]))

    def _run(self):
        rng = random.Random(self.world.options.seed)
        senders = self._record, self._event, self._sdk, self._submit, self._http, self._enqueue
        for task in (f"{PREFIX}{n}" for n in itertools.count()):
            for cents in rng.sample((500, 500, 900), 3):
                if self.stopping.wait(rng.choice((0, 0, 0.5))):
                    self.client.close()
                    return
                value = {"steps": [{"id": "pay", "tool": "safe", "request": {"cents": cents}}]}
                rng.choice(senders)(task, value, functools.partial(self.accepted.append, (task, cents)))


async def judge(world, wrong):
    sender, rows = world.resender, collections.defaultdict(list)
    for task, *row in await world.sql(PAYMENTS):
        rows[task].append(row)
    paid = {task: runs[0][2] for task, runs in rows.items()}
    for task, runs in rows.items():
        payments = sum(world.effects[key] for key in {key for *_, key in runs if key})
        if len({chain for chain, *_ in runs}) > 1 or payments != 1:
            wrong(f"a resent task was paid {payments} times", f"{task} {runs}")
    for task, cents in sender.enqueued:
        if paid.get(task) != cents:
            wrong("enqueue() returned the run of another input", task)
    refused = dict(await world.sql(f"select task_id, count(*) {ANSWERS} and outcome = 'request_conflict' group by 1"))
    differing = collections.Counter(task for task, cents in sender.accepted if paid.get(task) != cents)
    for task, count in differing.items():
        if refused.get(task, 0) < count:
            wrong("a resend with another input was neither run nor refused", task)
