"""Sources that wait for an option, because holdfast cannot know which value is right."""

import json

import pytest

from tests.lib.stack import wait_until

SOURCE = "[source.orders]\ntopic = {topic}\nhandler = job\ntask_id = /id\n"
HANDLER = "[handler.job]\nkind = command\ncommand = true\n"
DECIMAL = {"type": "bytes", "name": "org.apache.kafka.connect.data.Decimal", "parameters": {"scale": "2"}}


@pytest.fixture
def site(new_site, tmp_path):
    with new_site(tmp_path) as made:
        made.create_topics("orders")
        yield made


def start(site, options=""):
    site.start_pod(HANDLER + SOURCE.format(topic=site.topic("orders")) + options)


def await_finding(site, text):
    return wait_until(lambda: text in (status := site.cli("status")) and status, 60, text)


def inputs(site):
    query = "SELECT task_id, input FROM @schema@.agent_runs JOIN @schema@.run_data USING (run_id)"
    return {row.task_id: row.input for row in site.db.sql(query)}


def connect(kind, **payload):
    return {"schema": {"type": "struct", "fields": [kind | {"field": "total"}]}, "payload": payload}


@pytest.mark.full_cases("key")
@pytest.mark.parametrize("part", ["value", "key"])
def test_a_partition_waits_at_a_connect_decimal_until_the_source_chooses(site, part):
    start(site, "start_time = 2020-01-01T00:00:00Z\n")
    decimal = connect(DECIMAL, id="decimal", total="BM4=")
    key, value = ("k", decimal) if part == "value" else (json.dumps(decimal), {"id": "decimal"})
    site.produce("orders", key, value, partition=0)
    site.produce("orders", "k", {"id": "behind"}, partition=0)
    site.produce("orders", "k", connect({"type": "bytes"}, id="beside", total="BM4="), partition=1)
    status = await_finding(site, "Source orders needs connect_types")
    assert "connect_types = all" in status and "connect_types = none" in status
    site.await_run("beside", "succeeded")
    assert list(inputs(site)) == ["beside"]
    assert site.db.one("SELECT kafka_record ->> 'base64_bytes' FROM @schema@.run_data") == "refuse"

    site.end_pods()
    start(site, "connect_types = all\n")
    site.await_run("behind", "succeeded")
    assert inputs(site)["decimal"].get("total") == ("12.30" if part == "value" else None)
    assert "needs connect_types" not in site.cli("status")
