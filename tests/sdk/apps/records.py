"""The examples of the guides to sources and schedules, and the other tasks of test_records.py."""

import os
from dataclasses import dataclass
from datetime import date, datetime, time
from decimal import Decimal
from uuid import UUID

import pydantic

import holdfast

app = holdfast.App()


@dataclass
class Payment:
    account: str
    cents: int


@app.task
async def book(ctx: holdfast.Context, payment: Payment) -> int:
    refund = ctx.record is not None and ctx.record.type == "shop.Refunded"
    return -payment.cents if refund else payment.cents


@app.task(
    schedule="0 9 * * mon-fri",
    schedule_name="weekday-sales",
    schedule_time_zone="Europe/Berlin",
    schedule_input={"format": "pdf"},
)
async def report(ctx: holdfast.Context, input: dict) -> str:
    return f"{ctx.task_id}.{input['format']}"


@app.task(schedule="0 0 29 2 *", schedule_name="leap-day", schedule_renamed_from="former")
async def renamed(ctx):
    return None


@app.task
async def describe(ctx):
    await ctx.signal("go")
    r = ctx.record
    position = [r.topic, r.partition, r.offset, round(r.timestamp.timestamp() * 1000)]
    headers = [r.header("x"), r.headers[0][1].hex(), r.headers[1][1] is None]
    return [*position, r.key, r.key_bytes.hex(), *headers, r.type, r.cloud_event["id"], r.tombstone]


@app.task
async def account(ctx):
    received = [await ctx.request("entry") for _ in range(3)]
    received += [await ctx.request("settled", key="k"), await ctx.request("go")]
    return [f"{r.record.type} {r.record.key} {r.record.header('x')}" if r.record else "none" for r in received]


@app.task
async def dated(ctx):
    try:
        await ctx.signal("entry", type=dict[str, datetime])
    except holdfast.InvalidSignal:
        return (await ctx.signal("entry", type=dict[str, datetime]))["at"].timestamp()


@dataclass
class Row:
    total: Decimal
    at: datetime
    day: date
    clock: time
    blob: pydantic.Base64Bytes
    big: int
    ratio: float
    id: UUID


@app.task
async def typed(ctx, row: Row):
    values = row.total, round(row.at.timestamp() * 1000), row.day, row.clock, row.blob.hex(), row.big, row.ratio, row.id
    return [str(value) for value in values]


@dataclass
class Every:
    decimals: dict[str, Decimal]
    instants: dict[str, datetime]
    locals: dict[str, datetime]
    days: dict[str, date]
    clocks: dict[str, time]
    blobs: dict[str, pydantic.Base64Bytes]
    longs: dict[str, int]
    doubles: dict[str, float]
    flags: dict[str, bool]
    ids: dict[str, UUID]
    texts: dict[str, str | None]
    lists: dict[str, list[int]]
    maps: dict[str, dict[str, int]]


@app.task
async def every(ctx, groups: Every):
    values = {name: value for group in vars(groups).values() for name, value in group.items()}
    return {k: v.hex() if isinstance(v, bytes) else "null" if v is None else str(v) for k, v in values.items()}


SHIPPED = '{"type": "record", "name": "Shipped", "fields": [{"name": "order_id", "type": "string"}]}'
TOPIC = os.environ.get("TOPIC", "")


def encode(event: dict) -> bytes:
    from confluent_kafka.schema_registry import SchemaRegistryClient
    from confluent_kafka.schema_registry.avro import AvroSerializer
    from confluent_kafka.serialization import SerializationContext

    serializer = AvroSerializer(SchemaRegistryClient({"url": os.environ["REGISTRY"]}), SHIPPED)
    return serializer(event, SerializationContext(TOPIC, "value"))


@app.task
async def ship(ctx: holdfast.Context, order: dict) -> None:
    value = await ctx.step("encode", encode, {"order_id": order["id"]})
    ctx.publish(TOPIC, order["id"], value)
