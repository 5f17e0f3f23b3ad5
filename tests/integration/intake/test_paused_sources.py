"""Sources that wait for an option, because holdfast cannot know which value is right."""

import json
from datetime import UTC, datetime

import pytest

from tests.lib.stack import wait_until

SOURCE = "[source.orders]\ntopic = {topic}\nhandler = job\ntask_id = /id\n"
HANDLER = "[handler.job]\nkind = command\ncommand = true\n"
DECIMAL = {"type": "bytes", "name": "org.apache.kafka.connect.data.Decimal", "parameters": {"scale": "2"}}


@pytest.fixture
def site(new_site, tmp_path):
    with new_site(tmp_path) as made:
        made.db.sql("ALTER TABLE @schema@.source_topics ALTER declared_at SET DEFAULT now()")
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


def test_a_new_source_waits_for_a_start_time_if_its_topic_has_earlier_events(site):
    site.produce("orders", "k", {"id": "old"}, partition=0)
    signals = f"[source.pings]\ntopic = {site.topic('orders')}\naction = signal\nsignal = ping\nfan_out = true\n"
    start(site, signals + "task_id = /id\n")
    await_finding(site, "Source orders needs start_time")
    assert "source orders needs start_time" in site.holdfast("doctor", code=None).stdout
    now = datetime.now(UTC).isoformat(timespec="milliseconds")
    site.produce("orders", "k", {"id": "new"}, partition=1)
    site.submit("other", "plan", steps=[])
    site.await_run("other", "succeeded")
    site.until("EXISTS (SELECT FROM @schema@.intake_positions)")
    assert list(inputs(site)) == ["other"]
    assert [row.topic for row in site.db.sql("SELECT topic FROM @schema@.intake_topics")] == [site.topic("tasks")]

    # In a rolling deploy, the new pod must not apply the waiting pod's source to the events that its own skips.
    source = SOURCE.format(topic=site.topic("orders"))
    site.full_pod(site.write_config(f"{HANDLER}{source}start_time = {now}\n", name="second"))
    site.await_run("new", "succeeded")
    site.until(f"sum(position) = 2 FROM @schema@.intake_positions WHERE topic = '{site.topic('orders')}'")
    assert sorted(inputs(site)) == ["new", "other"]


def test_events_after_the_first_declaration_are_no_history(site):
    query = json.dumps({"topics": [site.topic("orders")]})
    site.db.sql("SELECT @iface@.declare_sources(%s::jsonb)", query)
    site.produce("orders", "k", {"id": "later"})
    start(site)
    site.await_run("later", "succeeded")
