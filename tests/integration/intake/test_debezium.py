"""Real Debezium and a real registry (Apicurio): Avro changes of a PostgreSQL table become tasks."""

import contextlib
import json
import socket
import tarfile
import urllib.request
from decimal import Decimal
from pathlib import Path

import pytest
from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroSerializer
from confluent_kafka.serialization import MessageField, SerializationContext

from tests.integration.intake.format_stack import dead_letters, input_of, rejection, send, start_sources, with_producer
from tests.lib.stack import DEPS, HOST, Kafka, Postgres, Server, free_port, wait_until

LIBS = Path(DEPS, "debezium/libs").resolve()
JAVA = ["java", "-Xmx512m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1"]
ROWS = 50
SOURCES = """
[schema_registry]
url = {url}
[source.snapshot]
topic = {prefix}public.orders
format = avro
connect_types = none
handler = echo
ordered = false
task_id = key:/id
task_id_prefix = row-
filter = /op
filter_value = r
[source.changes]
topic = {prefix}public.orders
format = avro
connect_types = none
handler = echo
ordered = false
[source.bills]
topic = {prefix}bills
format = avro
connect_types = none
handler = echo
ordered = false
task_id = /id
"""
pytestmark = [
    pytest.mark.full,
    pytest.mark.timeout(900),
    pytest.mark.skipif(not LIBS.exists(), reason="run scripts/deps --full"),
]


class Apicurio(Server):
    name, start_timeout = "apicurio", 400

    def __init__(self):
        super().__init__()
        self.port = free_port()
        self.base = f"http://{HOST}:{self.port}/apis"
        self.url = f"{self.base}/ccompat/v6"

    def prepare(self):
        with tarfile.open(next(LIBS.glob("apicurio-registry-app-*.tar.gz"))) as archive:
            archive.extractall(self.folder)

    def command(self):
        jar = next(Path(self.folder).glob("*-runner.jar"))
        return [*JAVA, f"-Dquarkus.http.host={HOST}", f"-Dquarkus.http.port={self.port}", "-jar", str(jar)]

    def ready(self):
        with contextlib.suppress(OSError), urllib.request.urlopen(f"{self.url}/subjects", timeout=30):
            return True
        return False

    def register(self, subject, schema, references=()):
        body = json.dumps({"schema": json.dumps(schema), "references": references}).encode()
        request = urllib.request.Request(
            f"{self.url}/subjects/{subject}/versions", body, {"Content-Type": "application/json"}
        )
        with urllib.request.urlopen(request, timeout=60) as response:
            return json.load(response)["id"]


class Debezium(Server):
    name, start_timeout = "debezium", 400

    def __init__(self, pods, database, registry):
        super().__init__()
        self.port = free_port()
        self.worker = {
            "bootstrap.servers": pods.kafka.bootstrap,
            "listeners": f"http://{HOST}:{self.port}",
            "offset.storage.file.filename": f"{self.folder}/offsets",
            "plugin.discovery": "service_load",
        }
        for part in "key", "value":
            self.worker |= {
                f"{part}.converter": "io.apicurio.registry.utils.converter.AvroConverter",
                f"{part}.converter.apicurio.registry.url": f"{registry.base}/registry/v2",
                f"{part}.converter.apicurio.registry.auto-register": "true",
                f"{part}.converter.apicurio.registry.headers.enabled": "false",
                f"{part}.converter.apicurio.registry.as-confluent": "true",
                f"{part}.converter.apicurio.registry.use-id": "contentId",
            }
        self.connector = {
            "name": "shop",
            "connector.class": "io.debezium.connector.postgresql.PostgresConnector",
            "database.hostname": HOST,
            "database.port": database.port,
            "database.user": "postgres",
            "database.password": "unused",
            "database.dbname": "postgres",
            "plugin.name": "pgoutput",
            "topic.prefix": pods.prefix.rstrip("."),
            "schema.name.adjustment.mode": "avro",
            "time.precision.mode": "connect",
        }

    def prepare(self):
        for name, settings in ("worker", self.worker), ("connector", self.connector):
            Path(self.folder, f"{name}.properties").write_text("".join(f"{k}={v}\n" for k, v in settings.items()))

    def command(self):
        jars = [jar for jar in sorted(LIBS.glob("*.jar")) if not jar.name.startswith("slf4j")]
        path = ":".join(map(str, [f"{Kafka.home}/libs/*", *jars]))
        files = [f"{self.folder}/{name}.properties" for name in ("worker", "connector")]
        return [*JAVA, "-cp", path, "org.apache.kafka.connect.cli.ConnectStandalone", *files]

    def ready(self):
        with socket.socket() as probe:
            return probe.connect_ex((HOST, self.port)) == 0


@pytest.fixture(scope="module")
def registry():
    with Apicurio() as server:
        yield server


@pytest.fixture(scope="module")
def pods(new_site, registry, tmp_path_factory):
    with new_site(tmp_path_factory.mktemp("debezium"), with_producer) as made:
        start_sources(made, SOURCES.format(url=registry.url, prefix=made.prefix), "public.orders", "bills")
        yield made


def test_snapshot_rows_and_changes(pods, registry):
    def changes():
        rows = pods.db.sql("SELECT input FROM @schema@.run_data WHERE input->>'op' IN ('c', 'u', 'd')")
        return {row.input["op"]: row.input for row in rows}

    with Postgres(settings={"wal_level": "logical", "max_wal_senders": 2}) as database:
        database.psql(
            "CREATE TABLE orders (id bigint PRIMARY KEY, total numeric(30, 2) NOT NULL DEFAULT 0, placed timestamp, note text);"
            "INSERT INTO orders SELECT n, 9007199254740993.10 + n, '2031-02-03 04:05:06.789', 'é'"
            f" FROM generate_series(1, {ROWS}) n"
        )
        with Debezium(pods, database, registry) as debezium:
            wait_until(lambda: pods.run_status("row-1") or dead_letters(pods), 300, "a snapshot row")
            assert not dead_letters(pods), debezium.log_tail()
            for n in range(1, ROWS + 1):
                total = str(Decimal("9007199254740993.10") + n)
                row = {"id": n, "total": total, "placed": "2031-02-03T04:05:06.789Z", "note": "é"}
                assert input_of(pods, f"row-{n}")["after"] == row
            database.psql("UPDATE orders SET total = -0.05 WHERE id = 1; DELETE FROM orders WHERE id = 2")
            database.psql("ALTER TABLE orders ADD gift boolean; INSERT INTO orders (id, gift) VALUES (99, true)")
            wait_until(lambda: len(changes()) == 3, 300, "three changes")
    found = changes()
    assert found["u"]["after"]["total"] == "-0.05"
    assert (found["d"]["before"]["id"], found["d"]["after"]) == (2, None)
    assert found["c"]["after"] == {"id": 99, "total": "0.00", "placed": None, "note": None, "gift": True}
    assert not dead_letters(pods)


def test_confluents_serializer_and_a_missing_schema(pods, registry):
    schema = {"type": "record", "name": "Bill", "fields": [{"name": "id", "type": "string"}]}
    serializer = AvroSerializer(
        SchemaRegistryClient({"url": registry.url}), json.dumps(schema), conf={"subject.name.strategy.type": "TOPIC"}
    )
    send(pods, "bills", serializer({"id": "bill"}, SerializationContext("bills", MessageField.VALUE)))
    assert input_of(pods, "bill") == {"id": "bill"}
    assert "is not in the registry" in rejection(pods, "bills", b"\0\0\1\0\0")["detail"]


def test_a_reference(pods, registry):
    registry.register("state", {"type": "enum", "name": "State", "namespace": "shop", "symbols": ["A", "B"]})
    fields = [{"name": "id", "type": "string"}, {"name": "state", "type": "shop.State"}]
    references = [{"name": "shop.State", "subject": "state", "version": 1}]
    number = registry.register("referring", {"type": "record", "name": "R", "fields": fields}, references)
    send(pods, "bills", b"\0" + number.to_bytes(4, "big") + b"\6ref\2")
    assert input_of(pods, "ref") == {"id": "ref", "state": "B"}
