"""A results topic that a new database has taken over. test_two_installations.py checks the real event."""

import json
import uuid

from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient, NewTopic

from tests.sdk.cluster import PATIENCE


def replaced_installation(kafka):
    """Returns the prefix. Both databases have finished the task "done", and only the earlier one "open"."""
    prefix = uuid.uuid4().hex + "."
    topic, address = prefix + "results", {"bootstrap.servers": kafka.bootstrap}
    admin, producer = AdminClient(address), Producer(address)
    admin.create_topics([NewTopic(topic, 1)])[topic].result(PATIENCE)

    def publish(task_id, type="run.succeeded", **body):
        event = {"type": type, "tenant_id": task_id and "default", "task_id": task_id, "time": "2030-01-01T00:00:00Z"}
        event |= {"run_id": str(uuid.uuid7())} if task_id else {}
        producer.produce(topic, json.dumps(event | body), task_id, headers={"holdfast-submission": "-"})

    publish("open", output="earlier")
    publish("done", output="earlier")
    publish("", "installation.replaced")
    publish("done", output="current")
    assert producer.flush(PATIENCE) == 0
    return prefix
