"""A pod with sources, whose handler `echo` succeeds at once."""

import json
import sys
import uuid
from decimal import Decimal
from pathlib import Path

from confluent_kafka import Consumer, Producer, TopicPartition

from tests.lib.installation import STALL_TOLERANT
from tests.lib.stack import wait_until

HANDLER = """
import json, sys
for line in sys.stdin:
    if "context" in json.loads(line):
        print('{"decision": "succeed"}', flush=True)
"""


def with_producer(site):
    """A setup function for new_site, which send() and dead_letters() need."""
    site.binary, site.log_level = f"{site.build}/cli/holdfast-test", "info"
    site.producer = Producer({"bootstrap.servers": site.kafka.bootstrap, "log_level": 0, "linger.ms": 0})
    site.dead, site.reader = {}, None


def start_sources(site, sources, *topics):
    script = Path(site.folder, "handler.py")
    script.write_text(HANDLER)
    echo = f"[handler.echo]\nkind = exec\ncommand = {sys.executable} {script}\nprocesses = 1\n"
    site.create_topics(*topics)
    site.config = site.write_config(site.admin_section() + echo + sources + STALL_TOLERANT, "holdfast")
    site.full_pod(site.config)


def output_of(site, *arguments, ok=True):
    done = site.holdfast(*arguments, code=None)
    assert (done.returncode == 0) == ok, done.stdout + done.stderr
    return done.stdout + done.stderr


def send(site, topic, value, partition=0, **options):
    site.producer.produce(site.topic(topic), value, partition=partition, **options)
    assert site.producer.flush(60) == 0


def input_of(site, task):
    query = "SELECT input::text FROM @schema@.run_data WHERE run_id = %s"
    return json.loads(site.db.one(query, site.await_run(task, "succeeded")), parse_float=Decimal)


def dead_letters(site):
    """The dead letters so far, by their header `case`."""
    if not site.reader:
        site.reader = Consumer({"bootstrap.servers": site.kafka.bootstrap, "group.id": uuid.uuid4().hex})
        site.cleanup.callback(site.reader.close)
        site.reader.assign([TopicPartition(site.topic("dead-letters"), partition, 0) for partition in (0, 1)])
    for message in site.reader.consume(1000, 0.1):
        letter = {name: (value or b"").decode(errors="replace") for name, value in message.headers()}
        letter |= {"id": f"{message.partition()}:{message.offset()}", "value": message.value()}
        site.dead[letter.get("case", letter["id"])] = letter
    return site.dead


def rejection(site, topic, value, **options):
    case = uuid.uuid4().hex
    send(site, topic, value, headers={"case": case}, **options)
    return wait_until(lambda: dead_letters(site).get(case), 60, "the dead letter")
