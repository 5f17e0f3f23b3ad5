"""A pod with sources, whose handler `echo` succeeds at once."""

import json
import sys
import uuid
from decimal import Decimal
from pathlib import Path

from confluent_kafka import Consumer, Producer, TopicPartition

from tests.lib.installation import STALL_TOLERANT, FullPods
from tests.lib.stack import wait_until

HANDLER = """
import json, sys
for line in sys.stdin:
    if "context" in json.loads(line):
        print('{"decision": "succeed"}', flush=True)
"""


class FormatPods(FullPods):
    program = "holdfast-test"
    log_level = "info"

    def __init__(self, *arguments):
        super().__init__(*arguments)
        self.producer = Producer({"bootstrap.servers": self.kafka.bootstrap, "log_level": 0, "linger.ms": 0})
        self.dead, self.reader = {}, None

    def start(self, sources, *topics):
        script = Path(self.folder, "handler.py")
        script.write_text(HANDLER)
        echo = f"[handler.echo]\ncommand = {sys.executable} {script}\nprocesses = 1\n"
        self.create_topics(*topics)
        self.config = self.write_config(self.admin_section() + echo + sources + STALL_TOLERANT, "holdfast")
        self.full_pod(self.config)

    def cli(self, *arguments, ok=True):
        done = self.holdfast(*arguments, code=None)
        assert (done.returncode == 0) == ok, done.stdout + done.stderr
        return done.stdout + done.stderr

    def send(self, topic, value, partition=0, **options):
        self.producer.produce(self.topic(topic), value, partition=partition, **options)
        assert self.producer.flush(60) == 0

    def input(self, task):
        query = "SELECT input::text FROM @schema@.run_data WHERE run_id = %s"
        return json.loads(self.db.one(query, self.await_run(task, "succeeded")), parse_float=Decimal)

    def letters(self):
        """The dead letters so far, by their header `case`."""
        if not self.reader:
            self.reader = Consumer({"bootstrap.servers": self.kafka.bootstrap, "group.id": uuid.uuid4().hex})
            self.reader.assign([TopicPartition(self.topic("dead-letters"), partition, 0) for partition in (0, 1)])
        for message in self.reader.consume(1000, 0.1):
            letter = {name: (value or b"").decode(errors="replace") for name, value in message.headers()}
            letter |= {"id": f"{message.partition()}:{message.offset()}", "value": message.value()}
            self.dead[letter.get("case", letter["id"])] = letter
        return self.dead

    def rejection(self, topic, value, **options):
        case = uuid.uuid4().hex
        self.send(topic, value, headers={"case": case}, **options)
        return wait_until(lambda: self.letters().get(case), 60, "the dead letter")

    def close(self):
        if self.reader:
            self.reader.close()
        super().close()
