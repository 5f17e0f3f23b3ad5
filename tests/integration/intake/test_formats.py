"""Sources with format = avro and bytes, fed by Confluent's serializers."""

import base64
import contextlib
import importlib
import json
import random
import re
import ssl
import subprocess
import sys
import uuid
from datetime import UTC, date, datetime, time, timedelta
from decimal import Decimal
from pathlib import Path

import pytest
from confluent_kafka.schema_registry import Schema, SchemaReference, SchemaRegistryClient, header_schema_id_serializer
from confluent_kafka.schema_registry.avro import AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext

from tests.integration.intake.format_stack import (
    dead_letters,
    input_of,
    output_of,
    rejection,
    send,
    start_sources,
    with_producer,
)
from tests.lib.schema_registry import Registry
from tests.lib.stack import ROOT, free_port, wait_until

EXAMPLE = Path(ROOT, "examples/protobuf")
SOURCES = """
[schema_registry]
url = {url}
username = pod
timeout_ms = 2000
[source.by-key]
topic = {prefix}keyed
format = avro
handler = echo
ordered = false
task_id = key:/id
task_id_prefix = key-
filter = /status
filter_value = PAID
[source.refunds]
topic = {prefix}keyed
format = avro
handler = echo
ordered = false
filter = /status
filter_value = REFUNDED
[source.events]
topic = {prefix}events
format = avro
handler = echo
ordered = false
task_id = /id
[source.settled]
topic = {prefix}settled
format = avro
action = event
event = settled
event_key = key
[source.raw]
topic = {prefix}raw
format = bytes
handler = echo
ordered = false
task_id = header:id
task_id_prefix = raw-
[worker.app]
command = PYTHONPATH={path} exec {python} -m holdfast {example}/app.py
"""
OLD = {"timestamp": int((datetime.now(UTC) - timedelta(hours=1)).timestamp() * 1000)}


def basic(user, password):
    return "Basic " + base64.b64encode(f"{user}:{password}".encode()).decode()


def record(name, /, **fields):
    return {"type": "record", "name": name, "fields": [{"name": k, "type": v} for k, v in fields.items()]}


def logical(kind, name, /, **more):
    return {"type": kind, "logicalType": name, **more}


def framed(entry, data):
    return b"\0" + entry["id"].to_bytes(4, "big") + data


def text(value):
    return bytes([2 * len(value)]) + value.encode()


def serialize(site, schema, value, field=MessageField.VALUE, headers=None, **options):
    if headers is not None:
        options["schema.id.serializer"] = header_schema_id_serializer
    schema = schema if isinstance(schema, Schema) else json.dumps(schema)
    serializer = AvroSerializer(site.client, schema, conf=options)
    return serializer(value, SerializationContext(site.topic("events"), field, headers))


def new_schema(site):
    return site.registry.add("s", record(f"R{uuid.uuid4().hex}", id="string"))


def waiting(site):
    found = re.findall(r"^holdfast_schema_waiting_partitions\S* (\S+)", site.get("/metrics"), re.MULTILINE)
    return sum(map(float, found))


@pytest.fixture(scope="module")
def pods(new_site, tmp_path_factory):
    folder = tmp_path_factory.mktemp("formats")
    with contextlib.closing(Registry()) as registry, new_site(folder, with_producer) as made:
        made.registry, made.client = registry, SchemaRegistryClient({"url": registry.url})
        made.password = folder / "password"
        made.password.write_text("s3:cret\n")
        registry.accepted = {basic("pod", "s3:cret")}
        made.environment = {"HOLDFAST_SCHEMA_REGISTRY_PASSWORD_FILE": str(made.password)}
        subprocess.run(["protoc", f"--python_out={folder}", "reading.proto"], cwd=EXAMPLE, check=True)
        path = f"{folder}:{ROOT}/sdk/python/src"
        sources = SOURCES.format(
            url=registry.url, prefix=made.prefix, path=path, python=sys.executable, example=EXAMPLE
        )
        sources += (EXAMPLE / "holdfast.conf").read_text().replace("fridge.", made.prefix)
        start_sources(made, sources, "keyed", "events", "raw", "readings", "settled")
        yield made
        made.end_pods()
        assert [process.returncode for process in made.processes[-1:]] == [0], made.logs()[-4000:]


def test_every_type_keeps_its_value(pods):
    moment = datetime(2031, 2, 3, 4, 5, 6, 789012, UTC)
    cases = {
        "id": ("string", "types-é", "types-é"),
        "big": ("long", -(2**63), -(2**63)),
        "ratio": ("float", 0.1, Decimal("0.1")),
        "real": ("double", 1 / 3, Decimal(repr(1 / 3))),
        "blob": ("bytes", b"\0\xff", "AP8="),
        "total": (
            logical("bytes", "decimal", precision=38, scale=2),
            Decimal("-9007199254740993.10"),
            "-9007199254740993.10",
        ),
        "rate": (logical("fixed", "decimal", name="Rate", size=8, precision=9, scale=4), Decimal("0.05"), "0.0500"),
        "at": (logical("long", "timestamp-micros"), moment, "2031-02-03T04:05:06.789012Z"),
        "local": (logical("long", "local-timestamp-millis"), moment.replace(tzinfo=None), "2031-02-03T04:05:06.789"),
        "day": (logical("int", "date"), date(1969, 7, 20), "1969-07-20"),
        "clock": (logical("long", "time-micros"), time(23, 59, 59, 1), "23:59:59.000001"),
        "uuid": (logical("string", "uuid"), uuid.UUID(int=7), str(uuid.UUID(int=7))),
        "state": ({"type": "enum", "name": "State", "symbols": ["A", "B"]}, "B", "B"),
        "tags": (
            {"type": "map", "values": {"type": "array", "items": ["null", "boolean"]}},
            *[{'"': [None, True]}] * 2,
        ),
        "chain": (record("Link", rest=["null", "Link"]), *[{"rest": {"rest": None}}] * 2),
    }
    schema, sent, expected = ({name: case[i] for name, case in cases.items()} for i in range(3))
    send(pods, "events", serialize(pods, record("All", **schema), sent), headers={"content-type": "application/avro"})
    assert input_of(pods, "types-é") == expected


@pytest.mark.full
def test_random_decimals_and_timestamps_are_exact(pods):
    rng = random.Random(27)
    numbers = [rng.randint(-(2**bits), 2**bits) for bits in range(0, 1300, 5)] + [-(2**bits) for bits in range(70)]
    moments = [datetime(1, 1, 1, tzinfo=UTC) + timedelta(microseconds=rng.randrange(315 * 10**15)) for _ in range(200)]
    schema = record(
        "Random",
        id="string",
        numbers={"type": "array", "items": logical("bytes", "decimal", precision=400, scale=7)},
        moments={"type": "array", "items": logical("long", "timestamp-micros")},
    )
    decimals = [Decimal(f"{number}e-7") for number in numbers]
    send(pods, "events", serialize(pods, schema, {"id": "random", "numbers": decimals, "moments": moments}))
    found = input_of(pods, "random")
    assert found["numbers"] == [f"{number:f}" for number in decimals]
    assert [datetime.fromisoformat(moment) for moment in found["moments"]] == moments


@pytest.mark.parametrize("place", ["prefix", "header"])
def test_selectors_read_the_decoded_key_and_value(pods, place):
    status = {"type": "enum", "name": "Status", "symbols": ["NEW", "PAID"]}
    for number, state in enumerate(["NEW", "PAID"]):
        headers = [] if place == "header" else None
        key = serialize(pods, record("Key", id="string"), {"id": f"{place}{number}"}, MessageField.KEY, headers)
        value = serialize(pods, record("Order", status=status), {"status": state}, headers=headers)
        send(pods, "keyed", value, key=key, headers=headers)
    send(pods, "keyed", None, key=b"\0\0\1\0\0")
    assert input_of(pods, f"key-{place}1") == {"status": "PAID"}
    assert not pods.run_status(f"key-{place}0")


@pytest.mark.full
def test_an_avro_number_is_the_key_of_a_keyed_event(pods):
    value = serialize(pods, record("Settled", ok="boolean"), {"ok": True})
    send(pods, "settled", value, key=serialize(pods, "long", 2**62 + 1, MessageField.KEY))
    wait_until(lambda: str(2**62 + 1) in output_of(pods, "event", "list", "--kept"), 60, "the event")


@pytest.mark.full
def test_references_are_fetched_once_and_schemas_are_cached(pods):
    def register(subject, schema, *references):
        pods.client.register_schema(subject, Schema(json.dumps(schema), "AVRO", list(references)))
        return SchemaReference(schema["name"], subject, 1)

    money = register("common/money v1", record("a.Money", amount=logical("bytes", "decimal", precision=9, scale=2)))
    line = register("line", record("b.Line", price="a.Money"), money)
    schema = Schema(json.dumps(record("b.Bill", id="string", line="Line", total="a.Money")), "AVRO", [line, money])
    price = {"amount": Decimal("1.50")}
    pods.registry.requests.clear()
    for name in "bill-1", "bill-2":
        send(pods, "events", serialize(pods, schema, {"id": name, "line": {"price": price}, "total": price}))
        assert input_of(pods, name) == {"id": name, "line": {"price": {"amount": "1.50"}}, "total": {"amount": "1.50"}}
    assert [path for path, *_ in pods.registry.requests][1:] == [
        "subjects/line/versions/1",
        "subjects/common/money v1/versions/1",
    ]


@pytest.mark.full
def test_json_and_a_guid_prefix_are_read_on_an_avro_topic(pods):
    serializer = JSONSerializer('{"title": "T", "type": "object"}', pods.client)
    send(pods, "events", serializer({"id": "framed"}, SerializationContext("json", MessageField.VALUE)))
    send(pods, "events", b'{"id": "plain"}', key=(5).to_bytes(8, "big"))
    send(pods, "events", b"\1" + uuid.UUID(new_schema(pods)["guid"]).bytes + text("guid"))
    for name in "framed", "plain", "guid":
        assert input_of(pods, name) == {"id": name}


@pytest.mark.parametrize(
    "fault",
    [
        (503, {"error_code": 50001}),
        pytest.param("hang", marks=pytest.mark.full),
        pytest.param((404, {"error_code": 404}), marks=pytest.mark.full),
        pytest.param((200, b"<html>Sign in</html>"), marks=pytest.mark.full),
    ],
    ids=str,
)
def test_only_the_partition_waits_for_the_registry(pods, fault):
    name, known, unknown = uuid.uuid4().hex, new_schema(pods), new_schema(pods)
    send(pods, "events", framed(known, text(f"{name}-0")))
    input_of(pods, f"{name}-0")
    letters = len(dead_letters(pods))
    pods.registry.requests.clear()
    pods.registry.fault = fault
    try:
        for number in range(1, 20):
            send(pods, "events", framed(known if number > 1 else unknown, text(f"{name}-{number}")), **OLD)
        wait_until(lambda: len(pods.registry.requests) >= 2, 60, "a repeated request")
        send(pods, "events", framed(known, text(f"{name}-other")), partition=1)
        input_of(pods, f"{name}-other")
        assert waiting(pods) == 1
        assert "schema_registry.failed" in pods.logs()
        assert not pods.run_status(f"{name}-2")
    finally:
        pods.registry.fault = None
    for number in range(1, 20):
        input_of(pods, f"{name}-{number}")
    assert waiting(pods) == 0
    assert len(dead_letters(pods)) == letters


@pytest.mark.full
def test_waiting_events_survive_a_restart(pods):
    pods.registry.fault = 500, b""
    try:
        send(pods, "events", framed(new_schema(pods), text("restart")))
        wait_until(lambda: waiting(pods), 60, "a waiting partition")
        pods.end_pods()
        assert pods.processes[-1].returncode == 0
    finally:
        pods.registry.fault = None
    pods.full_pod(pods.config)
    assert input_of(pods, "restart") == {"id": "restart"}


@pytest.mark.full
def test_a_rotated_password_is_used(pods):
    pods.registry.accepted = {basic("pod", "new")}
    send(pods, "events", framed(new_schema(pods), text("rotated")))
    wait_until(lambda: "status 401; check the credentials" in pods.logs(), 60, "the refusal")
    pods.password.write_text("new")
    assert input_of(pods, "rotated") == {"id": "rotated"}
    assert "s3:cret" not in pods.logs()


@pytest.mark.full
def test_a_schema_that_reaches_the_registry_late_is_awaited(pods):
    pods.registry.requests.clear()
    send(pods, "events", framed({"id": len(pods.registry.schemas) + 1}, text("late")))
    wait_until(lambda: pods.registry.requests, 60, "the first request")
    new_schema(pods)
    assert input_of(pods, "late") == {"id": "late"}


@pytest.mark.full
def test_a_dead_letter_is_replayed_once_its_schema_exists(pods):
    letter = rejection(pods, "events", framed({"id": len(pods.registry.schemas) + 1}, text("imported")), **OLD)
    assert "is not in the registry" in letter["detail"]
    assert "is not in the registry" in output_of(pods, "dlq", "replay", letter["id"], "--reason", "early", ok=False)
    new_schema(pods)
    output_of(pods, "dlq", "replay", letter["id"], "--reason", "imported")
    assert input_of(pods, "imported") == {"id": "imported"}


def test_undecodable_events_are_named(pods):
    add, huge = pods.registry.add, b"\xfe" + b"\xff" * 8 + b"\1"
    absent = [{"name": "Gone", "subject": "gone", "version": 1}]
    cases = [
        (framed(new_schema(pods), huge), {}, "not_avro", "the data ends too early (byte 10)"),
        (framed(add("s", {"type": "array", "items": "null"}), huge), {}, "too_large", "too large as JSON"),
        (framed(add("s", record("Loop", a="Loop")), b""), {}, "too_deep", "64 levels"),
        (framed(new_schema(pods), text("a\0")), {}, "bad_text", "U+0000"),
        (framed(add("s", "{"), b""), {}, "bad_schema", "cannot be used"),
        (framed(add("s", '"Gone"', references=absent), b""), {}, "bad_schema", "refers to a schema that is not"),
        (framed(add("s", "syntax", schemaType="PROTOBUF"), b"\0"), {}, "bad_schema", "PROTOBUF; to pass it on"),
        (text("bare"), {}, "content_type", "no schema ID"),
        (b"", {"__value_schema_id": b"7"}, "content_type", "not a schema ID or GUID"),
        (b"\0" * 9, {"apicurio.value.globalId": bytes(8)}, "content_type", "Apicurio"),
        (b"\3\0" + bytes(16) + b"x", {}, "content_type", "AWS Glue"),
        (b"Obj\1\0", {}, "content_type", "container file"),
        (b"\xc3\1" + bytes(9), {}, "content_type", "single-object"),
    ]
    for number, (value, headers, *_) in enumerate(cases):
        send(pods, "events", value, headers=headers | {"case": f"named-{number}"}, **OLD)
    send(pods, "events", b'{"id": "after-rejections"}')
    input_of(pods, "after-rejections")
    letters = wait_until(
        lambda: dead_letters(pods).get(f"named-{len(cases) - 1}") and dead_letters(pods), 60, "all letters"
    )
    for number, (value, _, reason, detail) in enumerate(cases):
        letter = letters[f"named-{number}"]
        assert (letter["reason"], letter["value"] or b"") == (reason, value)
        assert detail in letter["detail"]


@pytest.mark.full
def test_an_undecodable_key_is_a_dead_letter(pods):
    key = framed(new_schema(pods), b"\x7f")
    assert "the key cannot be decoded" in rejection(pods, "keyed", b'{"status": "PAID"}', key=key)["detail"]


def test_bytes_are_passed_on_unchanged(pods):
    def encoded(data):
        return None if data is None else base64.b64encode(data).decode()

    for name, key, value in ("all", b"\0\xff", bytes(range(256))), ("empty", None, b""), ("json", b"", b'"{}"'):
        headers = [("id", name.encode()), ("content-type", b"application/x-protobuf"), ("x", b"\xff"), ("x", None)]
        send(pods, "raw", None, headers={"id": name})
        send(pods, "raw", value, key=key, headers=headers)
        assert input_of(pods, f"raw-{name}") == {
            "value": encoded(value),
            "key": encoded(key),
            "headers": [{"name": header, "value": encoded(data)} for header, data in headers],
        }
    assert rejection(pods, "raw", bytes(680_000))["reason"] == "too_large"


def test_the_protobuf_example(pods, monkeypatch):
    monkeypatch.syspath_prepend(pods.folder)
    message = importlib.import_module("reading_pb2").Reading
    serializer = ProtobufSerializer(message, pods.client)
    send(pods, "readings", message(sensor="plain", celsius=9.5).SerializeToString())
    send(pods, "readings", serializer(message(sensor="framed"), SerializationContext("readings", MessageField.VALUE)))
    query = "SELECT output FROM @schema@.run_data WHERE output->>'reading' IS NOT NULL ORDER BY output->>'too_warm'"
    wait_until(lambda: len(pods.db.sql(query)) == 2, 60, "both outputs")
    assert [row.output for row in pods.db.sql(query)] == [
        {"too_warm": False, "reading": {"sensor": "framed"}},
        {"too_warm": True, "reading": {"sensor": "plain", "celsius": 9.5}},
    ]


def doctor(pods, **options):
    environment = {f"HOLDFAST_SCHEMA_REGISTRY_{name.upper()}": str(value) for name, value in options.items()}
    done = subprocess.run(
        [Path(pods.build, "cli", pods.program), "doctor", "--json"],
        env=environment,
        capture_output=True,
        text=True,
        timeout=60,
        check=False,
        cwd=pods.folder,
    )
    (check,) = [c for c in json.loads(done.stdout.splitlines()[-1])["checks"] if c["check"] == "schema_registry"]
    return check["result"], check["says"]


def test_doctor_checks_each_kind_of_authentication(pods):
    with contextlib.closing(Registry()) as registry:
        registry.accepted = {"Bearer issued"}
        url, ok = registry.url, ("ok", "connected")
        assert "status 401" in doctor(pods, url=url)[1]
        assert "check the URL" in doctor(pods, url=url + "/wrong", token="issued")[1]
        assert doctor(pods, url=f"http://127.0.0.1:{free_port()}, {url}/", token="issued") == ok
        oauth = {"oauth_token_url": url + "/token", "oauth_scope": "a b", "username": "id", "password": "x+y"}
        assert doctor(pods, url=url, headers="target-sr-cluster = lsrc-1", **oauth) == ok
        (_, token, form), (_, schema, _) = registry.requests[-2:]
        assert (token["Authorization"], form) == (basic("id", "x%2By"), b"grant_type=client_credentials&scope=a%20b")
        assert (token["target-sr-cluster"], schema["target-sr-cluster"]) == (None, "lsrc-1")


@pytest.mark.full
def test_tls_with_a_client_certificate(pods, tmp_path):
    cert, key = tmp_path / "cert.pem", tmp_path / "key.pem"
    request = "openssl req -x509 -newkey ed25519 -nodes -subj /CN=registry -addext subjectAltName=IP:127.0.0.1"
    subprocess.run([*request.split(), "-keyout", key, "-out", cert], capture_output=True, check=True)
    context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH, cafile=cert)
    context.load_cert_chain(cert, key)
    context.verify_mode = ssl.CERT_REQUIRED
    with contextlib.closing(Registry(context)) as registry:
        assert doctor(pods, url=registry.url, cert_file=cert, key_file=key)[0] == "fail"
        assert doctor(pods, url=registry.url, ca_file=cert)[0] == "fail"
        assert doctor(pods, url=registry.url, ca_file=cert, cert_file=cert, key_file=key)[0] == "ok"


@pytest.mark.full
@pytest.mark.parametrize(
    ("setting", "message"),
    [
        ("schema_registry.url=", "needs schema_registry.url"),
        ("schema_registry.url=registry:8081", "must be an http"),
        ("schema_registry.url=http://a:b@127.0.0.1", "must not contain credentials"),
        ("schema_registry.token=t", "cannot both be set"),
        ("source.raw.task_id=/id", "leaves the value undecoded"),
        ("source.by-key.format=json", "must be the same for all sources"),
    ],
)
def test_mistakes_are_reported(pods, setting, message):
    assert message in output_of(pods, "config", "check", "--set", setting, ok=False)
