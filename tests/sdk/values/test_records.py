"""Kafka records, typed events and declared schedules in every SDK, on a pod with encryption."""

import contextlib
import functools
import io
import json
import os
import re
import time
from datetime import date, datetime, timedelta
from datetime import time as clock

import fastavro
import pydantic
import pytest
from confluent_kafka import Producer

import holdfast
from holdfast import testing
from holdfast._values import _source_types
from tests.lib.schema_registry import Registry
from tests.lib.stack import wait_until
from tests.sdk.cluster import PATIENCE, ROOT, replace_worker, run, with_worker
from tests.sdk.languages import PYTHON_BY_DEFAULT, worker
from tests.sdk.values.source_types import TYPES, UUID, connect, event, parsed, record

pytestmark = pytest.mark.timeout(900)
CONNECT, DEBEZIUM = "org.apache.kafka.connect.data.", "io.debezium.time."
# The Avro type and logical type, Connect's type and name, the value written, and the task's rendering of it.
ROW = {
    "total": ("bytes", "decimal", "bytes", CONNECT + "Decimal", b"\x04\xce", "12.30"),
    "at": ("long", "timestamp-millis", "int64", CONNECT + "Timestamp", 1234, "1234"),
    "day": ("int", "date", "int32", DEBEZIUM + "Date", 19000, "2022-01-08"),
    "clock": ("long", "time-micros", "int64", DEBEZIUM + "MicroTime", 1_000_001, "00:00:01.000001"),
    "blob": ("bytes", "none", "bytes", None, b"\x04\xce", "04ce"),
    "big": ("long", "none", "int64", None, 2**63 - 1, str(2**63 - 1)),
    "ratio": ("float", "none", "float", None, 0.1, "0.1"),
    "id": ("string", "uuid", "string", "io.debezium.data.Uuid", UUID, UUID),
}
ENTRY = {"action": "signal", "signal": "entry", "task_id": "key"}
SIGNAL_SOURCES = {
    "early": ENTRY,
    "expired": ENTRY | {"keep_ms": 1000},
    "starter": ENTRY | {"action": "signal_or_start", "handler": "account"},
    "keyed": {"action": "event", "event": "settled", "event_key": "key"},
}


def produce(site, topic, key, value, **options):
    site.producer.produce(site.topic(topic), value, key, partition=1, **options)
    assert site.producer.flush(PATIENCE) == 0


def encode_avro(site, schema, value):
    data = io.BytesIO()
    fastavro.schemaless_writer(data, schema, value)
    return b"\0" + site.registry.add("s", schema)["id"].to_bytes(4, "big") + data.getvalue()


def cli(site, *words, settings=None):
    return run(*site.command(*words, settings={"postgres.dsn": site.db.dsn} | (settings or {})))


def output(site, task):
    wait_until(lambda: site.run_status(task), PATIENCE, task)
    return json.loads(cli(site, "wait", task, "--timeout", str(PATIENCE), "--json"))["output"]


@pytest.fixture(scope="module", params=PYTHON_BY_DEFAULT)
def shop(new_site, request, kafka, tmp_path_factory):
    folder, command = tmp_path_factory.mktemp("records"), worker(request, request.param, "records")
    with contextlib.closing(Registry()) as registry:
        with new_site(folder, with_worker, command) as made:
            made.language, made.registry = request.param, registry
            made.producer = Producer({"bootstrap.servers": kafka.bootstrap})
            made.create_topics("book", "describe", "typed", "every", "raw")
            made.settings |= {"schema_registry.url": registry.url, "encryption.write_key": "a"}
            for key in "ab":
                (folder / key).write_text(os.urandom(32).hex())
                made.settings[f"key.{key}.file"] = folder / key
            for name in "book", "describe", "typed", "every", "raw":
                options = {"topic": made.topic(name), "format": "avro", "task_id": "key", "task_id_prefix": f"{name}-"}
                options |= {"handler": name, "connect_types": "all", "ordered": "false"}
                if name == "raw":
                    options |= {"handler": "typed", "connect_types": "warn"}
                made.settings |= {f"source.{name}.{option}": value for option, value in options.items()}
            made.create_topics("entries")
            for name, own in SIGNAL_SOURCES.items():
                options = {
                    "topic": made.topic("entries"),
                    "format": "avro",
                    "filter": "type",
                    "filter_value": name,
                    "connect_types": "none",
                } | own
                made.settings |= {f"source.{name}.{option}": value for option, value in options.items()}
            if made.language == "python":
                state = "relay." + made.topic("shipped")
                made.create_topics("shipped", state, partitions=1)
                made.set_topic(state, "cleanup.policy", "compact")
                made.settings["publish.topics"] = made.topic("shipped")
                made.settings["worker.app.command"] = f"REGISTRY={registry.url} TOPIC={made.topic('shipped')} {command}"
            made.start().await_events("pod.running", PATIENCE)
            yield made


@pytest.mark.full
@pytest.mark.only("python")
def test_the_avro_type_tells_equal_events_apart(shop):
    types = [record(f"shop.{name}", {"account": "string", "cents": "int"}) for name in ("Charged", "Refunded")]
    payment = {"account": "a", "cents": 50}
    produce(shop, "book", "1", encode_avro(shop, types[0], payment))
    produce(shop, "book", "2", encode_avro(shop, types, ("shop.Refunded", payment)))
    assert [output(shop, "book-1"), output(shop, "book-2")] == [50, -50]
    assert shop.client.submit("book", payment).result(PATIENCE) == 50


@pytest.mark.only("python")
def test_the_record_is_encrypted_and_survives_a_retry_rekey_and_replay(shop, tmp_path):
    now, task = int(time.time() * 1000), "describe-é"
    headers = [
        ("X", b"\0\xff"),
        ("null", None),
        ("X", "MARK-é"),
        ("ce_specversion", "1.0"),
        ("ce_id", "7"),
        ("ce_type", "t"),
    ]
    produce(shop, "describe", "é", "{}", headers=headers, timestamp=now)
    shop.await_run(task, "running")
    cli(shop, "cancel", task, "--reason", "test")
    cli(shop, "rekey", settings={"encryption.write_key": "b"})
    cli(shop, "retry", task, "--reason", "test")
    stored = "SELECT string_agg(kafka_record::text, '') FROM @schema@.run_data JOIN @schema@.agent_runs USING (run_id) WHERE task_id = %s"
    assert re.findall(r"v1\.\w\.|MARK-", shop.db.one(stored, task)) == ["v1.b."] * 2
    if shop.language == "python":
        cli(shop, "replay", "--export", tmp_path)
        assert "MARK-" in "".join(file.read_text() for file in tmp_path.rglob("*.json"))
        replace_worker(shop.pods[0])
    cli(shop, "signal", task, "go")
    assert output(shop, task) == [
        shop.topic("describe"),
        1,
        0,
        now,
        "é",
        "c3a9",
        "MARK-é",
        "00ff",
        True,
        "t",
        "7",
        False,
    ]
    wait_until(lambda: not shop.db.sql("SELECT 1 FROM @schema@.outbox_events"), PATIENCE, "the relay")
    assert shop.db.one("SELECT document ->> 'outcome' FROM @iface@.erase_task(%s)", json.dumps({"task": task})) == "ok"
    assert shop.db.one(stored, task) is None


@pytest.mark.full
def test_signals_and_keyed_events_carry_their_records(shop):
    def send(name):
        produce(
            shop,
            "entries",
            "k",
            encode_avro(shop, record(name, {"cents": "int"}), {"cents": 5}),
            headers={"x": "MARK-"},
        )

    def keys():
        tables = "requests", "keyed_events", "signals"
        query = "SELECT string_agg(signal_record::text, '') FROM @schema@.{} x WHERE x::text !~ 'dated'"
        stored = [shop.db.one(query.format(name)) for name in tables]
        return ["".join(re.findall(r"(?<=v1\.)\w|MARK-", text or "")) for text in stored]

    for name in "expired", "early", "keyed":
        send(name)
    wait_until(lambda: keys() == ["a", "a", ""], PATIENCE, "one signal to wait and one to expire")
    cli(shop, "rekey", settings={"encryption.write_key": "b"})
    assert keys() == ["b", "b", ""]
    send("starter")
    shop.await_run("k", "running")
    cli(shop, "dlq", "replay", "--search", "expired", "--reason", "test")
    consumed = "SELECT count(consumed_by) FROM @schema@.signals WHERE task_id = 'k'"
    wait_until(lambda: shop.db.one(consumed) == 4, PATIENCE, "the signals")
    cli(shop, "cancel", "k", "--reason", "test")  # the retry takes the records from the journal
    cli(shop, "rekey", settings={"encryption.write_key": "b"})
    assert keys() == ["", "b", "bbbb"]
    cli(shop, "retry", "k", "--reason", "test")
    cli(shop, "signal", "k", "go")
    assert output(shop, "k") == [f"{name} k MARK-" for name in ("early", "starter", "expired", "keyed")] + ["none"]
    wait_until(lambda: not shop.db.sql("SELECT 1 FROM @schema@.outbox_events"), PATIENCE, "the relay")
    assert shop.db.one("SELECT document ->> 'outcome' FROM @iface@.erase_task(%s)", '{"task": "k"}') == "ok"
    assert keys() == ["", "", ""]


@pytest.mark.full
@pytest.mark.parametrize("shop", ["python"], indirect=True)
def test_a_typed_signal_does_not_take_days_for_seconds(shop):
    day = {"type": "int", "connect.name": DEBEZIUM + "Date"}
    task = shop.client.submit("dated", {}, task_id="dated")
    for kind in day, "int":
        produce(shop, "entries", "dated", encode_avro(shop, record("early", {"at": kind}), {"at": 19000}))
    assert task.result(PATIENCE) == 19000


@pytest.mark.full
def test_a_typed_input_gets_the_written_value_or_is_refused(shop):
    values = {name: row[4] for name, row in ROW.items()}
    avro = {name: {"type": row[0], "logicalType": row[1], "precision": 9, "scale": 2} for name, row in ROW.items()}
    fields = [
        {"field": name, "type": row[2], "name": row[3], "parameters": {"scale": "2"}} for name, row in ROW.items()
    ]
    envelope = {"schema": {"type": "struct", "fields": fields}, "payload": values | {"total": "BM4=", "blob": "BM4="}}
    produce(shop, "typed", "avro", encode_avro(shop, record("Row", avro), values))
    produce(shop, "typed", "connect", json.dumps(envelope))
    assert output(shop, "typed-avro") == output(shop, "typed-connect") == [row[5] for row in ROW.values()]
    if shop.language != "typescript":  # which converts nothing
        valid = envelope["payload"] | {
            "total": 12,
            "at": "2022-01-08T00:00:00Z",
            "day": "2022-01-08",
            "clock": "00:00:01",
        }
        for key, change in {"valid": {}, "at": {"at": 1234}, "total": {"total": "1234"}}.items():
            produce(shop, "raw", key, json.dumps(envelope | {"payload": valid | change}))
            shop.await_run(f"raw-{key}", "failed" if change else "succeeded")
            assert ("invalid_input" in cli(shop, "show", f"raw-{key}")) == bool(change)


@pytest.mark.parametrize("form", ["avro", "json"])
def test_every_type_reaches_a_typed_input(shop, form):
    value, expected = event(TYPES, functools.partial(encode_avro, shop) if form == "avro" else None)
    produce(shop, "every", form, value)
    assert parsed(output(shop, f"every-{form}")) == parsed(expected)


@pytest.mark.full
def test_a_value_that_the_declared_type_cannot_hold_is_refused(shop):
    nanos = connect("int64", DEBEZIUM + "NanoTime"), 1, "00:00:00.000000001"
    cases = [
        ("clocks", nanos, functools.partial(encode_avro, shop), {"python"}),
        ("clocks", nanos, None, {"python"}),
        ("doubles", (connect("double"), float("nan"), "nan"), functools.partial(encode_avro, shop), {"go"}),
        ("doubles", (connect("double"), float("-inf"), "-inf"), functools.partial(encode_avro, shop), {"go"}),
        ("instants", (connect("int64", CONNECT + "Timestamp"), 2**62, str(2**62)), None, {"python", "go", "java"}),
        ("days", (connect("int32", DEBEZIUM + "Date"), 8640000, "8640000"), None, {"python", "go", "java"}),
    ]
    for n, (group, row, write, _) in enumerate(cases):
        produce(shop, "every", str(n), event({group: [row]}, write)[0])
    for n, (group, row, _, refusing) in enumerate(cases):
        task = f"every-{n}"
        wait_until(
            lambda task=task: (r := shop.run_status(task)) and r.status in ("failed", "succeeded"), PATIENCE, task
        )
        if shop.language in refusing:
            assert "invalid_input" in cli(shop, "show", task), row
        else:
            assert output(shop, task)[f"{group}_0"].lower().removesuffix("inity") == row[2]


def test_a_task_declares_its_schedule(shop):
    query = "SELECT cron, time_zone FROM @schema@.schedules WHERE name = 'weekday-sales' AND input ? '$sealed'"
    [row] = wait_until(lambda: shop.db.sql(query), PATIENCE, "the schedule")
    assert (row.cron, row.time_zone) == ("0 9 * * mon-fri", "Europe/Berlin")
    shop.db.sql("UPDATE @schema@.schedules SET next_at = next_at - interval '7 days'")
    query = "SELECT min(task_id) FROM @schema@.agent_runs WHERE handler = 'report'"
    task = wait_until(lambda: shop.db.one(query), PATIENCE, "a firing")
    assert output(shop, task) == f"{task}.pdf"
    assert shop.db.one("SELECT @schema@.schedule_owners('leap-day')") == ["former", "renamed"]


@pytest.mark.parametrize("shop", ["python"], indirect=True)
def test_a_task_publishes_avro_with_its_trace_context(shop):
    trace = f"00-{'a' * 32}-{'b' * 16}-01"
    shop.client.submit("ship", {"id": "o-17"}, traceparent=trace).result(PATIENCE)
    [message] = shop.read("shipped", 1)
    assert message.value() == b"\0" + shop.registry.schemas[-1]["id"].to_bytes(4, "big") + b"\x08o-17"
    assert dict(message.headers())["traceparent"].decode()[:35] == trace[:35]


def test_the_runner_supplies_a_record():
    app, seen = holdfast.App(), []
    sent = holdfast.KafkaRecord(key={"id": 1}, key_bytes=b"", headers=(("a", b"\xff"), ("b", None)), type="T")

    @app.task(schedule="@daily", schedule_name="looking")
    async def look(ctx):
        seen.append([ctx.record, (await ctx.request("s")).record, (await ctx.request("e", key=1)).record])

    runner = testing.Runner(app)
    runner.start(look, record=sent).signal("s", record=sent)
    runner.send_event("e", 1, record=sent)
    assert seen[-1] == [sent] * 3


@pytest.mark.parametrize(
    ("declared", "value", "refused"),
    [
        (bytes, "BM4=", True),
        (pydantic.Base64Bytes, "BM4=", False),
        (int, 19000, False),
        (datetime, 19000, True),
        (datetime, 10**14, True),
        (date, 86400, True),
        (clock, 5000, True),
        (timedelta, 5, True),
    ],
)
def test_pydantic_may_not_guess_a_unit_or_an_encoding(declared, value, refused):
    model, sent = pydantic.create_model("Row", a=(list[declared], ...)), {"a": [value]}
    with pytest.raises(ValueError, match=r"^a\.0: ") if refused else contextlib.nullcontext():
        _source_types.check(
            {"numeric_times": ["a"], "base64_bytes": "refuse"}, sent, model.model_validate_json(json.dumps(sent))
        )


def test_types_that_worked_in_release_030_are_not_refused(caplog):
    model = pydantic.create_model("Row", day=(int, ...), seconds=(datetime, ...), blob=(bytes, ...))
    sent = {"day": 19000, "seconds": 1_700_000_000, "blob": "BM4="}
    for _ in range(2):
        _source_types.check({"numeric_times": ["day"], "base64_bytes": "warn"}, sent, model(**sent))
    assert caplog.text.count("Base64Bytes") == 1


@pytest.mark.parametrize("page", ["sources", "schedules"])
def test_the_guides_show_the_tested_code(page):
    files = "apps/records.py", "apps/records.mjs", "go/records/main.go", "java/apps/Records.java"
    tested = "".join("".join((ROOT / "tests/sdk" / file).read_text().split()) for file in files)
    blocks = re.findall(r"(?s)```(?:python|ts|go|java)\n(.*?)```", (ROOT / f"docs/guides/{page}.md").read_text())
    assert len(blocks) >= 4
    assert [block for block in blocks if "".join(block.split()) not in tested] == []
