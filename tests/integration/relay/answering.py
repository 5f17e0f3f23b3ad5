"""A pod whose handler does what its input says, and the events that it publishes."""

import json
import sys
from pathlib import Path

from confluent_kafka import Consumer, Producer, TopicPartition

from tests.lib.sealed import sealed_config
from tests.lib.stack import wait_until

HANDLER = """
import json, sys

def decide(c):
    asked = c["input"]
    if "big" in asked:
        return {"decision": "succeed", "output": "x" * asked["big"]}
    if c.get("prev_run_id") and "retried" in asked:
        return asked["retried"]
    if c["checkpoint"]:
        return {"decision": "succeed", "output": "woken"}
    waits = asked["do"]["decision"] in ("plan", "wait_signal")
    return asked["do"] | ({"checkpoint": {"asked": True}} if waits else {})

for line in sys.stdin:
    if context := json.loads(line).get("context"):
        print(json.dumps(decide(context)), flush=True)
"""
CONFIG = """\
[handler.job]
kind = exec
command = {python} {folder}/job.py
processes = 2
mask = /secret
[tool.echo]
kind = exec
command = sh -c cat
timeout_ms = 25000
[tool.lose]
kind = exec
command = exit 1
[results]
include = {include}
"""
ENDINGS = ("run.succeeded", "run.failed", "run.cancelled")
WAIT = {"decision": "wait_signal", "name": "go"}


def succeed(output):
    return {"decision": "succeed", "output": output}


class Event(dict):
    def __init__(self, record):
        super().__init__(json.loads(record.value()))
        self.text, self.header_list = record.value(), record.headers()
        self.headers = dict(self.header_list)


class Client:
    def __init__(self, site):
        self.site, self.events = site, []
        Path(site.folder, "job.py").write_text(HANDLER)
        self.first_inputs = {}
        self.producer = Producer({"bootstrap.servers": site.bootstrap})
        settings = {"bootstrap.servers": site.bootstrap, "group.id": site.topic("reader"), "fetch.wait.max.ms": 50}
        self.consumer = Consumer(settings)
        self.consumer.assign([TopicPartition(site.topic("results"), n, 0) for n in range(2)])
        site.cleanup.callback(self.consumer.close)

    def configure(self, include, key=None, more=""):
        """Writes the configurations of the next pod and of commands."""
        site = self.site
        more += CONFIG.format(python=sys.executable, folder=site.folder, include=include)
        site.config = sealed_config(site, "operator", site.keys, key, site.boss_dsn, more)
        return sealed_config(site, "pod", site.keys, key, more=more)

    def send(self, task, headers=(), topic="tasks", **fields):
        value = json.dumps({"task_id": task} | fields)
        self.producer.produce(self.site.topic(topic), value, task, headers=list(headers))
        assert self.producer.flush(60) == 0

    def submit(self, task, do=None, headers=(), input=None, **fields):
        input = (input or {}) | ({"do": do} if do else {})
        self.first_inputs.setdefault(task, input)
        self.send(task, headers, handler="job", input=input, **fields)

    def of(self, task, *types):
        return [e for e in self.events if e["task_id"] == task and (not types or e["type"] in types)]

    def wait(self, task, *types, count=1):
        """The count-th event of the task that has one of the types."""

        def arrived():
            self.events += [Event(record) for record in self.consumer.consume(100, 0.05) if not record.error()]
            return len(self.of(task, *types)) >= count

        try:
            wait_until(arrived, 60, f"{count} of {types} for {task}", every=0)
        except Exception as error:
            raise AssertionError(f"{error}: {self.of(task)}\n{self.site.logs()[-1500:]}") from None
        return self.of(task, *types)[count - 1]
