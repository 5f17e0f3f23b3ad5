"""Usage: send.py COUNT. Sends the Avro events of that many orders to $BROKER, each twice and in random order."""

import json
import os
import random
import sys
import uuid
from collections.abc import Iterable
from decimal import Decimal

from confluent_kafka import KafkaError, KafkaException, Message, Producer
from confluent_kafka.admin import AdminClient
from confluent_kafka.cimpl import NewTopic
from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroSerializer
from confluent_kafka.serialization import MessageField, SerializationContext

MONEY = {"type": "bytes", "logicalType": "decimal", "precision": 20, "scale": 2}
FIELDS: dict[str, dict[str, object]] = {
    "order.created": {"order_id": "string", "payment_id": "string", "total": MONEY, "country": "string"},
    "payment.settled": {"payment_id": "string", "amount": MONEY},
}
Event = tuple[str, str, dict[str, object]]  # topic, key and value


def events_of(totals: dict[str, Decimal]) -> list[Event]:
    events: list[Event] = []
    for order, total in totals.items():
        payment = f"pay-{order}"
        events.append(
            ("order.created", order, {"order_id": order, "payment_id": payment, "total": total, "country": "NZ"})
        )
        events.append(("payment.settled", payment, {"payment_id": payment, "amount": total}))
    return random.sample(2 * events, 2 * len(events))


def create_topics(broker: str) -> None:
    admin = AdminClient({"bootstrap.servers": broker})
    existing = admin.list_topics(timeout=30).topics
    for topic in [*FIELDS, "order.shipped"]:
        if topic not in existing:
            admin.create_topics([NewTopic(topic, 3)])[topic].result(30)


def check_delivery(error: KafkaError | None, message: Message) -> None:
    if error or message.offset() is None:
        raise KafkaException(error or "Kafka reported no offset for an event")


def send(broker: str, registry_url: str, events: Iterable[Event]) -> None:
    registry = SchemaRegistryClient({"url": registry_url})
    safe = {"enable.idempotence": True, "max.in.flight": 1}  # a retry neither reorders nor loses an event
    producer = Producer({"bootstrap.servers": broker, "partitioner": "murmur2_random", **safe})
    serializers = {}
    for topic, fields in FIELDS.items():
        members = [{"name": name, "type": kind} for name, kind in fields.items()]
        serializers[topic] = AvroSerializer(registry, json.dumps({"type": "record", "name": topic, "fields": members}))
    for topic, key, value in events:
        encoded = serializers[topic](value, SerializationContext(topic, MessageField.VALUE))
        producer.produce(topic, encoded, key, on_delivery=check_delivery)
    if producer.flush(30):
        sys.exit("Kafka did not acknowledge every event")


if __name__ == "__main__":
    orders = {
        f"order-{uuid.uuid4().hex[:8]}": Decimal(random.randrange(100, 10000)) / 100 for _ in range(int(sys.argv[1]))
    }
    create_topics(os.environ["BROKER"])
    send(os.environ["BROKER"], "http://127.0.0.1:8702", events_of(orders))
