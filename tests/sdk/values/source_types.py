"""Every Avro and Kafka Connect type, grouped by the type that a task declares for it."""

import base64
import json
import re
import struct
from datetime import date, datetime, time

CONNECT, DEBEZIUM = "org.apache.kafka.connect.data.", "io.debezium."
UUID = "00000000-0000-0000-0000-000000000007"
CENTS, LARGE = b"\x04\xce", (-(10**30) - 1).to_bytes(16, "big", signed=True)
EPOCH = "1970-01-01T00:00:01"
AVRO_NAMES = {"int8": "int", "int16": "int", "int32": "int", "int64": "long"}


def record(name, fields):
    return {"type": "record", "name": name, "fields": [{"name": k, "type": v} for k, v in fields.items()]}


def connect_struct(fields):
    return {"type": "struct", "fields": [schema | {"field": name} for name, schema in fields.items()]}


def avro(base, logical, **more):
    return {"type": base, "logicalType": logical} | more, None


def connect(base, name=None, **logical):
    """The schemas of Connect's Avro and JSON converters."""
    as_json = {"type": base, "name": name, "parameters": {"scale": "2"}}
    return {"type": AVRO_NAMES.get(base, base), "connect.name": name} | logical, as_json


VARIABLE = DEBEZIUM + "data.VariableScaleDecimal"
VARIABLE_DECIMAL = (
    record(VARIABLE, {"scale": "int", "value": "bytes"}) | {"connect.name": VARIABLE},
    connect_struct({"scale": {"type": "int32"}, "value": {"type": "bytes"}}) | {"name": VARIABLE},
)

# The Avro and JSON schemas, the value written, and the value that the task must see.
TYPES = {
    "decimals": [
        (connect("bytes", CONNECT + "Decimal", logicalType="decimal", precision=9, scale=2), CENTS, "12.30"),
        (avro("fixed", "decimal", name="Large", size=16, precision=38, scale=2), LARGE, f"-{10**28}.01"),
        (avro("bytes", "big-decimal"), b"\x04" + CENTS + b"\x06", "1.230"),
        (VARIABLE_DECIMAL, {"scale": 1, "value": CENTS}, "123.0"),
    ],
    "instants": [
        (avro("long", "timestamp-millis"), -1, "1969-12-31T23:59:59.999Z"),
        (avro("long", "timestamp-micros"), 1_000_001, f"{EPOCH}.000001Z"),
        (avro("long", "timestamp-nanos"), 1_000_001_000, f"{EPOCH}.000001Z"),
        (connect("int64", CONNECT + "Timestamp"), 1001, f"{EPOCH}.001Z"),
        (connect("string", DEBEZIUM + "time.ZonedTimestamp"), "1970-01-01T02:00:01+02:00", f"{EPOCH}Z"),
    ],
    "locals": [
        (avro("long", "local-timestamp-millis"), 1001, f"{EPOCH}.001"),
        (avro("long", "local-timestamp-micros"), 1_000_001, f"{EPOCH}.000001"),
        (avro("long", "local-timestamp-nanos"), 1_000_001_000, f"{EPOCH}.000001"),
        (connect("int64", DEBEZIUM + "time.Timestamp"), 1001, f"{EPOCH}.001"),
        (connect("int64", DEBEZIUM + "time.MicroTimestamp"), 1_000_001, f"{EPOCH}.000001"),
        (connect("int64", DEBEZIUM + "time.NanoTimestamp"), 1_000_001_000, f"{EPOCH}.000001"),
    ],
    "days": [
        (avro("int", "date"), -1, "1969-12-31"),
        (connect("int32", CONNECT + "Date"), 19000, "2022-01-08"),
        (connect("int32", DEBEZIUM + "time.Date"), 19000, "2022-01-08"),
    ],
    "clocks": [
        (avro("int", "time-millis"), 86_399_999, "23:59:59.999"),
        (avro("long", "time-micros"), 1, "00:00:00.000001"),
        (connect("int32", CONNECT + "Time"), 1, "00:00:00.001"),
        (connect("int32", DEBEZIUM + "time.Time"), 1, "00:00:00.001"),
        (connect("int64", DEBEZIUM + "time.MicroTime"), 1, "00:00:00.000001"),
        (connect("int64", DEBEZIUM + "time.NanoTime"), 1000, "00:00:00.000001"),
    ],
    "blobs": [
        (connect("bytes"), b"\0\xfb\xff\xfe", "00fbfffe"),
        (connect("bytes", DEBEZIUM + "data.Bits"), b"", ""),
        (({"type": "fixed", "name": "Pair", "size": 2}, None), CENTS, "04ce"),
    ],
    "longs": [
        *((connect(f"int{bits}"), -(2 ** (bits - 1)), -(2 ** (bits - 1))) for bits in (8, 16, 32, 64)),
        (connect("int32", DEBEZIUM + "time.Year"), 2031, 2031),
        (connect("int64", DEBEZIUM + "time.MicroDuration"), 2**53 + 1, 2**53 + 1),
        (connect("int64", DEBEZIUM + "time.NanoDuration"), 2**63 - 1, 2**63 - 1),
    ],
    "doubles": [(connect("float"), 0.1, 0.1), *((connect("double"), x, x) for x in (0.1 + 0.2, 5e-324, 1e20, 1.7e308))],
    "flags": [(connect("boolean"), True, "true"), (connect("boolean"), False, "false")],
    "ids": [
        (avro("string", "uuid"), UUID, UUID),
        (avro("fixed", "uuid", name="Id", size=16), (7).to_bytes(16, "big"), UUID),
        (connect("string", DEBEZIUM + "data.Uuid"), UUID, UUID),
    ],
    "texts": [
        (connect("string"), 'é"\n😀', 'é"\n😀'),
        (({"type": "enum", "name": "Color", "symbols": ["RED", "BLUE"]}, None), "BLUE", "BLUE"),
        (("null", {"type": "string", "optional": True}), None, "null"),
        ((["null", "int", "string"], None), "7", "7"),
        (connect("string", DEBEZIUM + "data.Json"), '{"a": 1}', '{"a": 1}'),
        (connect("string", DEBEZIUM + "data.Xml"), "<a/>", "<a/>"),
        (connect("string", DEBEZIUM + "data.Enum"), "a", "a"),
        (connect("string", DEBEZIUM + "data.EnumSet"), "a,b", "a,b"),
        (connect("string", DEBEZIUM + "time.ZonedTime"), "04:05:06Z", "04:05:06Z"),
        (connect("string", DEBEZIUM + "time.Interval"), "P1Y2M", "P1Y2M"),
    ],
    "lists": [(({"type": "array", "items": "long"}, {"type": "array", "items": {"type": "int64"}}), [2, 1], "2 1")],
    "maps": [
        (({"type": "map", "values": "long"}, {"type": "map", "values": {"type": "int64"}}), {"a": 1}, "a=1"),
        ((record("Inner", {"b": "int"}), connect_struct({"b": {"type": "int32"}})), {"b": 2}, "b=2"),
        (
            avro("fixed", "duration", name="Span", size=12),
            struct.pack("<3I", 1, 2, 3),
            "months=1 days=2 milliseconds=3",
        ),
    ],
}

# Each language prints a value in its own way.
PARSERS = {
    "instants": datetime.fromisoformat,
    "locals": datetime.fromisoformat,
    "days": date.fromisoformat,
    "clocks": time.fromisoformat,
    "longs": int,
    "doubles": float,
    "flags": str.lower,
    "lists": lambda text: re.findall(r"\d+", text),
    "maps": lambda text: dict(re.findall(r"(\w+)\W{1,3}(\d+)", text)),
}


def parsed(texts):
    return {name: PARSERS.get(name.split("_")[0], str)(text) for name, text in texts.items()}


def event(types, write_avro=None):
    """An event with one record for each group, in Avro or else Connect's JSON, and what the task must make of it."""
    schemas, values, expected = {group: {} for group in TYPES}, {group: {} for group in TYPES}, {}
    for group, rows in types.items():
        for n, ((as_avro, as_json), written, seen) in enumerate(rows):
            if schema := as_avro if write_avro else as_json:
                name = f"{group}_{n}"
                schemas[group][name], values[group][name], expected[name] = schema, written, seen
    if write_avro:
        return write_avro(record("Every", {k: record(k, v) for k, v in schemas.items()}), values), expected
    schema = connect_struct({k: connect_struct(v) for k, v in schemas.items()})
    return json.dumps({"schema": schema, "payload": values}, default=lambda b: base64.b64encode(b).decode()), expected
