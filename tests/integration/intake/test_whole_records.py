"""Selectors, filters, fan-out, tombstones, Kafka Connect types, and the registry's contexts and refusals."""

import base64
import contextlib
import json
import random
import time
from decimal import Decimal

import pytest
from confluent_kafka import Consumer, TopicPartition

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
from tests.lib.stack import wait_until

ENTITY = {"topic": "transfers", "action": "signal_or_start", "task_id_prefix": "account-", "fan_out": "true"}
SOURCES = {
    "changes": {"topic": "rows", "task_id": "key:long", "filter": "/op", "filter_values": r"c, u,a\,b"},
    "deletes": {"topic": "rows", "task_id": "key:int", "tombstones": "only"},
    "typo": {"topic": "rows", "task_id": "key", "filter": "/op", "filter_value": "d,a"},
    "mail": {"topic": "orders", "task_id": "/id", "dedup_key": "/id"},
    "bill": {"topic": "orders", "task_id": "/bill", "fan_out": "true", "dedup_key": "/id"},
    "audit": {"topic": "orders", "task_id": "offset", "fan_out": "true"},
    "debit": ENTITY | {"task_id": "/from", "signal": "debit"},
    "credit": ENTITY | {"task_id": "/to", "signal": "credit"},
    "all": {"topic": "all", "task_id": "key", "connect_types": "all"},
    "warn": {"topic": "warn", "task_id": "key", "connect_types": "warn"},
    "amounts": {"topic": "amounts", "task_id": "/id", "connect_types": "warn"},
    "eu": {
        "topic": "eu",
        "task_id": "key",
        "format": "avro",
        "filter": "type",
        "filter_value": "n.R",
        "tombstones": "include",
    },
    "us": {"topic": "us", "task_id": "header:id", "format": "avro"},
}
OLD = {"timestamp": int(time.time() - 3600) * 1000}
DECIMAL = {"type": "bytes", "name": "org.apache.kafka.connect.data.Decimal", "parameters": {"scale": "2"}}


@pytest.fixture(scope="module")
def pods(new_site, tmp_path_factory):
    folder = tmp_path_factory.mktemp("records")
    with (
        contextlib.closing(Registry()) as registry,
        new_site(folder, with_producer) as made,
    ):
        made.registry, text = registry, f"[schema_registry]\nurl = {registry.url}\n"
        for name, own in SOURCES.items():
            options = (
                {"handler": "echo", "task_id_prefix": f"{name}-", "ordered": "false"}
                | own
                | {"topic": made.topic(own["topic"])}
            )
            text += f"[source.{name}]\n" + "".join(f"{option} = {value}\n" for option, value in options.items())
        start_sources(made, text, *{options["topic"] for options in SOURCES.values()})
        yield made
        made.end_pods()
        assert made.processes[-1].returncode == 0, made.logs()[-4000:]


def records(pods, task):
    query = "SELECT kafka_record FROM @schema@.run_data JOIN @schema@.agent_runs USING (run_id) WHERE task_id = %s ORDER BY created_at"
    return [row.kafka_record for row in pods.db.sql(query, task)]


def schema(field, kind="int", name="n.R"):
    return json.dumps({"type": "record", "name": name, "fields": [{"name": field, "type": kind}]})


def framed(number):
    return b"\0" + number.to_bytes(4, "big") + b"\2"


def connect(fields, payload):
    return json.dumps(
        {"schema": {"type": "struct", "fields": [v | {"field": k} for k, v in fields.items()]}, "payload": payload}
    )


def test_filter_lists_binary_keys_and_tombstones(pods):
    for key, op in (5, "d"), (6, "a"), (-(2**63), "c"), (2**63 - 1, "u"), (0, "a,b"):
        send(pods, "rows", json.dumps({"op": op}), key=key.to_bytes(8, "big", signed=True))
    send(pods, "rows", None, key=b"\xff" * 4)
    assert [input_of(pods, f"changes-{key}")["op"] for key in (-(2**63), 2**63 - 1, 0)] == ["c", "u", "a,b"]
    assert (input_of(pods, "deletes--1"), records(pods, "deletes--1")[0]["tombstone"]) == ({}, True)
    assert records(pods, "changes-5") == records(pods, "changes-6") == []
    assert "use key:int" in rejection(pods, "rows", '{"op": "c"}', key=bytes(4))["detail"]
    wait_until(lambda: '"read": 6' in pods.db.one("SELECT @schema@.source_counts()::text"), 60, "the pod's report")
    checks = json.loads(pods.holdfast("doctor", "--json", code=None).stdout.splitlines()[-1])["checks"]
    assert [c["check"] for c in checks if "selected none" in c["says"] and c["result"] == "warn"] == ["source.typo"]
    # As in release 0.3.0, filter_value is one value.
    send(pods, "rows", '{"op": "d,a"}', key="whole")
    assert input_of(pods, "typo-whole") == {"op": "d,a"}
    assert "source.typo.filter_value: the comma is part of one value" in pods.logs()


def test_each_source_with_fan_out_has_its_own_outcome(pods, tmp_path):
    for _ in range(2):
        send(pods, "orders", '{"id": 1, "bill": 1}')
    letter = rejection(pods, "orders", '{"id": 2}', key="k")
    (tmp_path / "fixed").write_text('{"id": 3, "bill": 2}')
    for _ in range(2):
        output_of(pods, "dlq", "replay", letter["id"], "--record", tmp_path / "fixed", "--reason", "fixed")
    for task in "mail-1", "mail-2", "bill-1", "bill-2", "audit-0", "audit-1", "audit-2":
        input_of(pods, task)
        assert len(records(pods, task)) == 1
    assert records(pods, "bill-2") == records(pods, "mail-2")
    assert records(pods, "mail-3") == []
    group = pods.db.one("SELECT config ->> 'group' FROM @schema@.pod_reports")
    with contextlib.closing(Consumer({"bootstrap.servers": pods.kafka.bootstrap, "group.id": group})) as consumer:
        wait_until(
            lambda: consumer.committed([TopicPartition(pods.topic("orders"), 0)], 60)[0].offset == 3, 60, "the offset"
        )


@pytest.mark.full
def test_two_sources_can_signal_one_task_and_each_run_has_its_record(pods):
    send(pods, "transfers", '{"from": "a", "to": "b"}')
    send(pods, "transfers", '{"from": "a", "to": "a"}')
    query = "SELECT task_id, name, start_record -> 'offset' AS at FROM @schema@.signals ORDER BY task_id, seq"
    wait_until(lambda: len(pods.db.sql(query)) == 4, 60, "the signals")
    assert [f"{row.task_id[-1]} {row.name} {row.at}" for row in pods.db.sql(query)] == [
        "a debit 0",
        "a debit 1",
        "a credit 1",
        "b credit 0",
    ]
    assert records(pods, "account-b")[0]["offset"] == 0


def test_connect_types(pods):
    def named(name):
        return {"name": name if "." in name else f"io.debezium.time.{name}"}

    rng = random.Random(41)
    numbers = [rng.randint(-(2**bits), 2**bits) for bits in range(0, 1300, 13)]
    encoded = [base64.b64encode(n.to_bytes(n.bit_length() // 8 + 1, "big", signed=True)).decode() for n in numbers]
    decimals = {
        "total": (DECIMAL, "BM4=", "12.30"),
        "absent": (DECIMAL, None, None),
        "numeric": (DECIMAL, 12, 12),
        "hundreds": (DECIMAL | {"parameters": {"scale": "-2"}}, "AQ==", "100"),
        "list": ({"items": DECIMAL}, encoded, [f"{Decimal(f'{n}e-2'):f}" for n in numbers]),
        "map": ({"keys": {}, "values": DECIMAL}, {'"': "AQ=="}, {'"': "0.01"}),
        "pairs": ({"keys": DECIMAL, "values": DECIMAL}, [["AQ==", "/w=="]], [["0.01", "-0.01"]]),
    }
    others = {
        "a": (named("io.debezium.data.VariableScaleDecimal"), {"scale": 3, "value": "BM4="}, "1.230"),
        "b": (named("org.apache.kafka.connect.data.Date"), -1, "1969-12-31"),
        "c": (named("org.apache.kafka.connect.data.Time"), 1, "00:00:00.001"),
        "d": (named("org.apache.kafka.connect.data.Timestamp"), 1, "1970-01-01T00:00:00.001Z"),
        "e": (named("Date"), 2**63 - 1, 2**63 - 1),
        "f": (named("Time"), 1, "00:00:00.001"),
        "g": (named("MicroTime"), 1, "00:00:00.000001"),
        "h": (named("NanoTime"), 1, "00:00:00.000000001"),
        "i": (named("Timestamp"), 1, "1970-01-01T00:00:00.001"),
        "j": (named("MicroTimestamp"), -1, "1969-12-31T23:59:59.999999"),
        "k": (named("NanoTimestamp"), 2**63 - 1, "2262-04-11T23:47:16.854775807"),
        "l": (named("MicroDuration"), 1, 1),
    }
    fields, sent, converted = ({name: case[i] for name, case in (decimals | others).items()} for i in range(3))
    for topic in "all", "warn":
        send(pods, topic, connect(fields, dict(sorted(sent.items()))), key="row")
    assert input_of(pods, "all-row") == converted
    assert input_of(pods, "warn-row") == sent
    assert records(pods, "warn-row")[0]["numeric_times"] == list("bcdefghijkl")
    assert "source.unconverted" in pods.logs()
    assert '"total"' in rejection(pods, "all", connect(fields, {"total": "?"}), key="bad")["detail"]


@pytest.mark.full
def test_an_unconverted_decimal_never_looks_like_a_number(pods):
    def unscaled(text):
        return int.from_bytes(base64.b64decode(text), "big", signed=True)

    texts = ["1234", "1e10", "+1E5", "123d", "0x1f", "Infinity", "00000000"]
    fields = {"id": DECIMAL, "list": {"items": DECIMAL}, "at": {"name": "io.debezium.time.Timestamp"}}
    send(pods, "amounts", connect(fields, {"id": "1234", "list": texts, "at": 253402214400000}))
    received = input_of(pods, "amounts-1234")["list"]
    assert [(unscaled(text), text[-1]) for text in received] == [(unscaled(text), "=") for text in texts]
    assert "numeric_times" not in records(pods, "amounts-1234")[0]


@pytest.mark.full
def test_an_id_and_its_references_are_read_in_the_context_of_the_subject(pods):
    eu = pods.topic("eu") + "-value"
    replies = {
        ("schemas/ids/100", eu): {
            "schema": schema("eu", "Part"),
            "references": [{"name": "n.Part", "subject": "part", "version": 1}],
        },
        ("schemas/ids/100/subjects", eu): [f":.eu:{eu}"],
        ("subjects/:.eu:part/versions/1", None): {"schema": schema("part", name="n.Part")},
        ("schemas/ids/100", None): {"schema": schema("us")},
    }
    pods.registry.fault = lambda *request: request in replies and (200, replies[request])
    send(pods, "us", framed(100), key=framed(100), headers={"id": "1"})
    assert input_of(pods, "us-1") == records(pods, "us-1")[0]["key"] == {"us": 1}
    send(pods, "eu", framed(100), key="1")
    send(pods, "eu", None, key=framed(pods.registry.add("key", '"int"')["id"])[:-1] + b"\4")
    assert [input_of(pods, "eu-1"), input_of(pods, "eu-2")] == [{"eu": {"part": 1}}, {}]


@pytest.mark.full
def test_a_refused_schema_is_a_dead_letter_only_if_the_registry_works(pods):
    good, hidden = (pods.registry.add("s", schema(name))["id"] for name in ("good", "hidden"))
    pods.registry.fault = 403, {"error_code": 40301}
    send(pods, "us", framed(good), headers={"id": "waited"}, **OLD)
    wait_until(lambda: "status 403; check the credentials" in pods.logs(), 60, "the refusal")
    pods.registry.fault = lambda path, _: (404, b"") if "guids" in path else path.endswith(f"/{hidden}") and (403, b"")
    assert input_of(pods, "us-waited") == {"good": 1}
    for name in "xy":
        send(pods, "us", framed(hidden), headers={"id": name, "case": name}, **OLD)
    assert "status 404" in rejection(pods, "us", b"\1" + bytes(20), **OLD)["detail"]
    wait_until(lambda: {"x", "y"} <= dead_letters(pods).keys(), 60, "the dead letters")
    pods.registry.fault = None
    for command in ["list"], ["replay", "--reason", "granted"]:
        lines = pods.holdfast("dlq", *command, "--search", "status 403", "--since", "1d", "--json", code=None).stdout
        assert {json.loads(line)["id"] for line in lines.splitlines()} == {
            dead_letters(pods)[name]["id"] for name in "xy"
        }
    assert input_of(pods, "us-x") == input_of(pods, "us-y") == {"hidden": 1}
    assert "give either IDs" in output_of(pods, "dlq", "replay", "--reason", "all", ok=False)


@pytest.mark.full
def test_a_schema_that_encrypts_fields_is_refused(pods):
    entry = pods.registry.add("s", schema("ssn"), ruleSet={"domainRules": [{"name": "pii", "type": "ENCRYPT"}]})
    assert 'rule "pii", which encrypts' in rejection(pods, "us", framed(entry["id"]))["detail"]


@pytest.mark.full
@pytest.mark.parametrize(
    ("setting", "message"),
    [
        ("source.typo.filter_value=u", "can never match"),
        ("source.typo.filter_values=x", "cannot both be set"),
        ("source.changes.filter_values=,", "set together"),
        ("source.mail.tombstones=include", "which a tombstone lacks"),
        ("source.bill.task_id_prefix=mail-", "task IDs may collide"),
        ("source.bill.connect_types=all", "must be the same"),
        ("source.bill.task_id=key:short", "key:long"),
    ],
)
def test_mistakes_are_reported(pods, setting, message):
    assert message in output_of(pods, "config", "check", "--set", setting, ok=False)
