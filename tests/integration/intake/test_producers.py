"""Records from real serializers, sources, exact numbers and `holdfast submit`, against one pod."""

import json
import math
import random
import re
import struct
import subprocess
import sys
import uuid
from datetime import UTC, datetime
from decimal import Decimal
from pathlib import Path

import msgpack
import pydantic
import pytest
from cloudevents.v1.http import CloudEvent
from cloudevents.v1.kafka import to_binary, to_structured
from confluent_kafka import Producer
from confluent_kafka.admin import NewTopic
from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.json_schema import JSONSerializer
from confluent_kafka.serialization import MessageField, SerializationContext

from tests.lib.installation import STALL_TOLERANT
from tests.lib.stack import ROOT, wait_until
from tests.lib.topics import read_all

DEADLINE = datetime(2130, 1, 2, 9, 30, tzinfo=UTC)
# Floats pass through as marked strings, and are written with an exponent, which jsonb would not keep as a float.
HANDLER = """
import decimal, json, re, sys

def decide(c):
    if "numbers" not in c["input"]:
        return {"decision": "succeed", "output": c["input"]}
    if not c["checkpoint"]:
        return {"decision": "plan", "checkpoint": c["input"], "intents": [{"id": "a", "tool": "cat", "request": c["input"]}]}
    if not c["signals"]:
        return {"decision": "wait_signal", "name": "go"}
    return {"decision": "succeed",
            "output": [c["input"], c["checkpoint"], c["operations"][0]["result"], c["signals"][0]["payload"]]}

for line in sys.stdin:
    if c := json.loads(line, parse_float=lambda text: f"float:{decimal.Decimal(text):e}").get("context"):
        print(re.sub('"float:([^"]*)"', lambda m: m[1], json.dumps(decide(c))), flush=True)
"""
CONFIG = """
[results]
encoding = msgpack
[tool.cat]
kind = exec
command = sh -c cat
timeout_ms = 25000
[handler.echo]
kind = exec
command = {handler}
processes = 1
[handler.fulfil]
kind = exec
command = {handler}
processes = 1
[source.paid]
topic = shop.orders
handler = echo
ordered = false
task_id = key
task_id_prefix = paid-
dedup_key = header:ce_id
filter = header:ce_type
filter_value = order.paid
[source.clicks]
topic = {prefix}clicks
handler = echo
ordered = false
[source.absent]
topic = {prefix}not-created-yet
handler = echo
ordered = false
"""


def start(site):
    script = Path(site.folder, "handler.py")
    script.write_text(HANDLER)
    documented = re.search(r"```ini\n(\[source.orders][^`]*)", Path(ROOT, "docs/guides/sources.md").read_text())[1]
    own = CONFIG.format(prefix=site.prefix, handler=f"{sys.executable} {script}")
    site.create_topics("orders", "clicks", partitions=1)
    site.producer = Producer({"bootstrap.servers": site.kafka.bootstrap, "log_level": 0})
    site.start_pod((documented + own + STALL_TOLERANT).replace("shop.orders", site.topic("orders")))


def command_line(site, *arguments):
    return [site.binary, *arguments, "-c", site.config]


def cli(site, *arguments, stdin=b"", code=0):
    done = subprocess.run(command_line(site, *arguments), input=stdin, capture_output=True, timeout=480, check=False)
    assert done.returncode == code, done.stdout + done.stderr
    return (done.stdout + done.stderr).decode()


def send(site, value, topic="tasks", **options):
    site.producer.produce(
        site.topic(topic), json.dumps(value) if isinstance(value, dict) else value, partition=0, **options
    )
    assert site.producer.flush(60) == 0


def output_of(site, task):
    run = site.await_run(task, "succeeded")
    return json.loads(
        site.db.one("SELECT output::text FROM @schema@.run_data WHERE run_id = %s", run), parse_float=Decimal
    )


def deadline_of(site, task):
    return site.db.one("SELECT deadline FROM @schema@.agent_runs WHERE run_id = %s", site.await_run(task, "succeeded"))


def outcomes(site, task, count):
    query = "SELECT outcome FROM @schema@.requests WHERE task_id = %s ORDER BY created_at"
    wait_until(lambda: len(site.db.sql(query, task)) >= count, 60, f"{count} records of {task}")
    return [row.outcome for row in site.db.sql(query, task)]


def find(site, topic, key, **headers):
    def matches():
        records = read_all(site.kafka.bootstrap, [site.topic(topic)], wait=False)[site.topic(topic)]
        return [(value, have) for name, value, have in records if name == key and headers.items() <= have.items()]

    return wait_until(matches, 60, f"{key} on {topic}")[0]


def rejection(site, value, topic="tasks", **options):
    key = uuid.uuid4().hex
    send(site, value, topic, key=key, **options)
    return find(site, "dead-letters", key)[1]["detail"].decode()


@pytest.fixture(scope="module")
def shop(new_site, tmp_path_factory):
    with new_site(tmp_path_factory.mktemp("producers"), program="holdfast-test", log_level="info") as made:
        start(made)
        yield made


def task(name, **fields):
    return {"task_id": name, "handler": "echo"} | fields


def typed(numbers):
    return [(type(number), number) for number in numbers]


def test_json_numbers_keep_their_value_and_type(shop):
    rng = random.Random(1)
    texts = ["1.0", "1e3", "0e0", "-0", "10.50", "5.97e24", "5e-324", "9" * 400, "1.123456789012345678"]
    for _ in range(500):
        fraction = "." + "".join(rng.choices("00123456789", k=rng.randint(1, 30)))
        exponent = rng.choice(["e", "E+", "e-"]) + str(rng.randint(0, rng.choice([9, 300])))
        whole = rng.getrandbits(rng.randint(1, 130)) * rng.choice([1, -1])
        texts.append(f"{whole}{rng.choice(['', fraction])}{rng.choice(['', exponent])}")
    value = '{"numbers": [' + ",".join(texts) + "]}"
    cli(shop, "submit", "--task", "json", "--handler", "echo", "--input", value)
    send(shop, '{"type": "signal", "task_id": "json", "name": "go", "payload": ' + value + "}")
    wanted = json.loads(value, parse_float=Decimal)["numbers"]
    assert [typed(copy["numbers"]) for copy in output_of(shop, "json")] == [typed(wanted)] * 4
    assert "1.123456789012345678" in cli(shop, "show", "json", "--json")
    event = msgpack.unpackb(find(shop, "results", "json", ce_type=b"run.succeeded")[0])
    assert event["output"][0]["numbers"][7:9] == texts[7:9]


def test_messagepack_numbers_keep_their_value_and_type(shop):
    rng = random.Random(2)
    numbers = [1.0, 1e22, 2**64 - 1, -(2**63), sys.float_info.max, 5e-324]
    numbers += [rng.randrange(-(2**63), 2**64) >> rng.randrange(64) for _ in range(200)]
    numbers += filter(math.isfinite, struct.unpack("300d", rng.randbytes(2400)))
    send(shop, msgpack.packb({"type": "signal", "task_id": "packed", "name": "go", "payload": {"numbers": numbers}}))
    send(shop, msgpack.packb(task("packed", input={"numbers": numbers})))
    shop.await_run("packed", "succeeded")
    event = msgpack.unpackb(find(shop, "results", "packed", ce_type=b"run.succeeded")[0])
    assert [typed(copy["numbers"]) for copy in event["output"]] == [typed(numbers)] * 4


@pytest.mark.full
@pytest.mark.parametrize(
    ("first", "equal", "different"),
    [
        ("1", "10.0e-1", "1.00000000000000000001"),
        ("9007199254740992", "9007199254740992.0", "9007199254740993"),
        ("1.123456789012345678", "1.1234567890123456780", "1.123456789012345679"),
        ('"a\\"1.0"', '"a\\u00221.0"', '"a\\"1"'),
    ],
)
def test_digests_follow_the_exact_value(shop, first, equal, different):
    for number in (first, equal, different):
        send(shop, json.dumps(task(first, request_id=first, input={"n": None})).replace("null", number))
    assert outcomes(shop, first, 3) == ["created", "duplicate", "request_conflict"]


def test_a_plan_passes_a_json_schema_to_its_tool(shop):
    line = pydantic.create_model("Line", amount=(int, 0))
    schema = pydantic.create_model("Order", lines=(list[line], [])).model_json_schema()
    shop.submit("schema", "plan", steps=[{"id": "a", "tool": "cat", "request": schema}])
    assert output_of(shop, "schema")["steps"]["a"]["result"] == schema


def test_python_serializers(shop):
    class Task(pydantic.BaseModel):
        task_id: str
        handler: str = "echo"
        request_id: str | None = None
        input: dict | None = None
        deadline: datetime = DEADLINE

    send(shop, Task(task_id="pydantic").model_dump_json(), headers={"content-type": "text/plain"})
    send(shop, msgpack.packb(task("msgpack", deadline=DEADLINE, input={"b": b"hi"}), datetime=True))
    event = to_structured(CloudEvent({"type": "t", "source": "s"}, task("cloud", deadline=str(DEADLINE))))
    send(shop, event.value, headers=event.headers)
    serialize = JSONSerializer('{"title": "Task"}', SchemaRegistryClient.new_client({"url": "mock://"}))
    send(
        shop, serialize(task("registry", deadline=DEADLINE.timestamp()), SerializationContext("t", MessageField.VALUE))
    )
    send(shop, task("postgres", deadline=shop.db.one("SELECT %s::timestamptz::text", DEADLINE)))
    for name in ("pydantic", "msgpack", "cloud", "registry", "postgres"):
        assert deadline_of(shop, name) == DEADLINE
    assert output_of(shop, "msgpack") == {"b": "aGk="}


@pytest.mark.full
def test_kafka_connect_converter(shop):
    source = Path(__file__).with_name("ConnectRecords.java")
    command = [
        "java",
        "-XX:TieredStopAtLevel=1",
        "-cp",
        f"{ROOT}/.deps/kafka/libs/*",
        source,
        str(int(DEADLINE.timestamp() * 1000)),
    ]
    for line in subprocess.check_output(command, timeout=120).splitlines():
        send(shop, line)
    assert deadline_of(shop, "connect") == deadline_of(shop, "outbox") == DEADLINE


def test_zero_values_and_scalars_equal_the_normal_form(shop):
    send(shop, task("42", request_id="42", labels={"example.com/shop": "7", "new": "true"}))
    zeros = {"type": "", "tenant_id": "", "max_attempts": 0, "not_before": "0001-01-01T00:00:00Z", "deadline": 0}
    send(shop, task(42, request_id=42, input="{}", labels={"example.com/shop": 7, "new": True, "no": None}, **zeros))
    assert outcomes(shop, "42", 2) == ["created", "duplicate"]


def test_unsupported_formats_are_named(shop):
    assert "Avro or Protobuf" in rejection(shop, b"\0\0\0\0\7\4t1\10echo")
    assert "Protobuf is not" in rejection(shop, b"\n\2t1", headers={"content-type": "application/x-protobuf"})
    guid = bytes(range(16))
    assert "schema GUID" in rejection(shop, b"\1" + guid + b'{"task_id": "t1"}')
    assert "AWS Glue" in rejection(shop, b"\3\5" + guid + b"x\x9c")
    for avro in b"\4t1\10echo", b"\x82\1\4t1":  # the second starts like MessagePack
        assert "ID in a header" in rejection(shop, avro, headers={"__value_schema_id": b"\1" + guid})


@pytest.mark.full
@pytest.mark.parametrize(
    "name", [str(uuid.UUID(int=7)), "ann@müller.example/'$(x)' \"%s\\{a,b}", "🦀" * 200], ids=range(3)
)
def test_commands_find_any_task_id(shop, name):
    cli(shop, "submit", "--task", name, "--request-id", name, "--handler", "echo", "--input", '{"numbers": []}')
    run = shop.await_run(name, "running")
    # A signal that arrived before this wait would end the run.
    shop.until(f"wait_signal = 'go' FROM @schema@.agent_runs WHERE run_id = '{run}'")
    assert name in cli(shop, "show", name)
    assert "delivered" in cli(shop, "signal", name, "other")
    assert "delivered" in cli(shop, "signal", str(run), "other")
    cli(shop, "cancel", name)
    assert find(shop, "results", name, ce_type=b"run.cancelled")[1]["ce_subject"] == name.encode()


def test_the_documented_source(shop):
    event = {"type": "order.created", "order_id": 2**63, "total": 12}
    send(shop, event | {"order_id": "old"}, "orders", timestamp=1_600_000_000_000)
    for value in (None, {"type": "order.viewed", "order_id": "viewed"}, event, event, event | {"total": 13}):
        send(shop, value, "orders")
    assert output_of(shop, f"order-{2**63}") == event
    assert outcomes(shop, f"order-{2**63}", 3) == ["created", "duplicate", "request_conflict"]
    assert outcomes(shop, "order-viewed", 0) == []
    assert "source.orders: task_id = /order_id" in rejection(shop, {"type": "order.created"}, "orders")
    assert "not valid JSON" in rejection(shop, "{", "orders")
    assert "too_old" not in cli(shop, "dlq", "list")


def test_a_source_deduplicates_cloud_events_in_both_modes(shop):
    keys = ("7", '"7"', '{"schema": {"type": "int64"}, "payload": 7}')
    records = zip(keys, (to_binary, to_structured, to_structured), "aab", strict=True)
    for count, (key, encode, event_id) in enumerate(records, 1):
        event = encode(
            CloudEvent(
                {"type": "order.paid", "source": "shop", "id": event_id, "datacontenttype": "application/json"},
                {"total": 12},
            )
        )
        send(shop, event.value, "orders", key=key, headers=event.headers)
        assert outcomes(shop, "paid-7", count) == ["created", "duplicate", "created"][:count]
        assert output_of(shop, "paid-7") == {"total": 12}


@pytest.mark.full
@pytest.mark.parametrize(
    ("topic", "data", "setting"),
    [
        ("orders", {"type": "order.created", "number": "orders"}, "source.orders.task_id=/number"),
        ("tasks", task("order-tasks", request_id=5, extra=1), "ingest.ignore_unknown_fields=true"),
    ],
)
def test_a_wrapped_dead_letter_is_replayed_once(shop, postgres, topic, data, setting):
    send(shop, to_structured(CloudEvent({"type": "t", "source": "s"}, data)).value, topic, key=f"replay-{topic}")
    find(shop, "dead-letters", f"replay-{topic}")
    [letter] = [r for r in shop.read("dead-letters", 1, settle=True) if r.key() == f"replay-{topic}".encode()]
    admin = postgres.url(shop.db.one("SELECT current_database()"))
    replay = (
        "dlq",
        "replay",
        f"{letter.partition()}:{letter.offset()}",
        "-r",
        "fixed",
        "--set",
        setting,
        "--set",
        f"postgres.dsn={admin}",
    )
    events = shop.written("orders")
    cli(shop, *replay)
    shop.await_run(f"order-{topic}", "succeeded")
    assert "duplicate" in cli(shop, *replay)
    assert shop.written("orders") == events


def test_a_source_without_ids_runs_every_record(shop):
    now = int(datetime.now(UTC).timestamp() * 1000)
    for offset in range(2):
        send(shop, {"page": "/"}, "clicks", timestamp=now)
        assert output_of(shop, f"{shop.topic('clicks')}/0/{offset}/{now}") == {"page": "/"}


@pytest.mark.parametrize(
    ("setting", "message"),
    [
        ("orders.task_id=order_id", "JSON pointer"),
        ("paid.filter_value=", "set together"),
        ("orders.start_time=2030-01-02T09:30:00", "with a zone"),
        ("paid.task_id_prefix=order-", "may collide"),
        ("absent.topic={}clicks", "can never match"),
        ("absent.topic={}dead-letters", "already carries"),
        ("clicks.dedup_key=key", "needs task_id"),
    ],
)
def test_source_mistakes_are_reported(shop, setting, message):
    assert message in cli(shop, "submit", "-", "--set", "source." + setting.format(shop.prefix), code=2)


@pytest.mark.full
@pytest.mark.parametrize(
    ("layout", "indent", "encoding"),
    [("[{},{}]", 2, "utf-8"), ("{}\r\n\r\n{}\r\n", None, "utf-8-sig"), ("{}{}", 2, "utf-16")],
)
def test_submit_reads_every_layout(shop, tmp_path, layout, indent, encoding):
    value = {"text": 'ü🦀"}]\\'}
    records = [json.dumps(task(f"{encoding}-{n}", input=value), indent=indent, ensure_ascii=False) for n in range(2)]
    path = tmp_path / "tasks.json"
    path.write_bytes(layout.format(*records).encode(encoding))
    assert "2 of 2" in cli(shop, "submit", path)
    assert "2 of 2" in cli(shop, "submit", "--dedup", "task_id", "-", stdin=path.read_bytes())
    assert output_of(shop, f"{encoding}-0") == output_of(shop, f"{encoding}-1") == value
    assert outcomes(shop, f"{encoding}-1", 2) == ["created", "duplicate"]
    piped = json.dumps(value, ensure_ascii=False).encode(encoding)
    cli(shop, "submit", "--task", f"{encoding}-2", "--handler", task("x")["handler"], "--input", "-", stdin=piped)
    assert output_of(shop, f"{encoding}-2") == value


@pytest.mark.full
@pytest.mark.parametrize(
    ("rest", "message"),
    [
        ("", "before the array is closed"),
        (json.dumps(task("x", created_at=1)), "ingest.ignore_unknown_fields"),
        (json.dumps(task("x", input={"a": math.nan})), "NaN"),
        (json.dumps(task("x", input={"a": [1e300] * 100_000})), "more than 1 MiB"),
        ('{"a":' * 100_000 + "1" + "}" * 100_000, "nested"),
        ('{"a": "' + "x" * 51_000_000, "size limit"),
        ('{"task_id": "M\udcfcller"}]', "not UTF-8, as Windows-1252"),
    ],
    ids=range(7),
)
def test_one_invalid_record_submits_nothing(shop, rest, message):
    before = shop.written("tasks")
    data = f"[{json.dumps(task('valid'))},\n{rest}".encode(errors="surrogateescape")
    error = cli(shop, "submit", "-", stdin=data, code=2)
    assert "standard input:2: record 2" in error
    assert message in error
    assert shop.written("tasks") == before


@pytest.mark.full
@pytest.mark.timeout(600)
def test_submit_shows_progress_on_large_input(shop, prefix):
    shop.admin.create_topics([NewTopic(f"{prefix}tasks", 1, 1)])[f"{prefix}tasks"].result(60)
    records = json.dumps(task("x", padding="x" * 150)).encode() * 50_001
    settings = ("--set", f"topics.prefix={prefix}", "--set", "ingest.ignore_unknown_fields=true")
    output = cli(shop, "submit", "-", *settings, stdin=records)
    assert "sent 50000 of 50001" in output
    assert "50001 of 50001" in output
