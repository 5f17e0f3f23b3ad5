"""Sources that wait for an option, because holdfast cannot know which value is right."""

import json
from contextlib import closing
from datetime import UTC, datetime

import pytest
from confluent_kafka import Consumer, TopicPartition

from tests.lib.stack import wait_until

SOURCE = "[source.orders]\ntopic = {topic}\nhandler = job\ntask_id = /id\nordered = false\n"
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


def test_a_source_waits_until_its_handler_keeps_an_order(site):
    source = SOURCE.format(topic=site.topic("orders")).replace("ordered = false", "start_time = 2020-01-01T00:00:00Z")
    site.start_pod(HANDLER + source)
    assert "or ordered = false in [source.orders]" in site.holdfast("config", "check").stderr
    site.produce("orders", "k", {"id": "change"})
    status = await_finding(site, "Source orders needs a choice of order")
    assert "ordered = true" in status and "ordered = false" in status and not inputs(site)
    site.end_pods()
    site.start_pod(f"{HANDLER}ordered = true\nkey_by = key\n{source}")
    site.await_run("change", "succeeded")
    assert "ordered = false" not in site.holdfast("config", "check").stderr


def read_two_events(site):
    """The source skips the first, which a later configuration would select."""
    start(site, "start_time = 2020-01-01T00:00:00Z\nfilter = /id\nfilter_value = read\n")
    for name in "skipped", "read":
        site.produce("orders", "k", {"id": name}, partition=0)
    site.until(f"sum(committed) = 2 FROM @schema@.intake_positions WHERE topic = '{site.topic('orders')}'")
    site.end_pods()


def set_offset(site, group, offset):
    with closing(Consumer({"bootstrap.servers": site.bootstrap, "group.id": group})) as consumer:
        consumer.commit(offsets=[TopicPartition(site.topic("orders"), 0, offset)], asynchronous=False)


@pytest.mark.full_cases("in doubt")
@pytest.mark.parametrize("position", ["fits", "in doubt"])
def test_a_group_without_offsets_starts_at_the_position_of_the_database(site, position):
    read_two_events(site)
    site.produce("orders", "k", {"id": "new"}, partition=0)
    if position == "in doubt":
        site.db.sql("UPDATE @schema@.intake_positions SET committed = 7 WHERE committed = 2")
    group = f"{site.prefix}pods"
    site.admin.delete_consumer_groups([group])[group].result(60)
    start(site)
    if position == "in doubt":
        assert site.topic("orders") in await_finding(site, "cannot tell where to go on")
        assert list(inputs(site)) == ["read"]
        set_offset(site, group, 2)
    site.await_run("new", "succeeded")
    assert sorted(inputs(site)) == ["new", "read"]


@pytest.mark.full
def test_an_added_source_waits_until_it_can_get_the_events_since_its_start_time(site):
    read_two_events(site)
    first = "filter = /id\nfilter_value = read\n"
    added = SOURCE.format(topic=site.topic("orders")).replace("source.orders", "source.added")
    start(site, f"{first}{added}task_id_prefix = added-\nstart_time = 2020-01-01T00:00:00Z\n")
    assert "set the offsets" in await_finding(site, "Source added needs another start_time")
    site.end_pods()
    set_offset(site, f"{site.prefix}pods", 0)
    start(site, f"{first}{added}task_id_prefix = added-\nstart_time = 2020-01-01T00:00:00Z\n")
    site.await_run("added-skipped", "succeeded")
    assert sorted(inputs(site)) == ["added-skipped", "read"]


@pytest.mark.full
def test_a_missing_topic_is_a_finding_until_it_exists(site):
    site.start_pod(HANDLER + SOURCE.format(topic=site.topic("typo")))
    assert site.topic("typo") in wait_until(
        lambda: "does not exist" in (s := site.cli("status")) and s, 180, "a finding"
    )
    site.create_topics("typo")
    wait_until(lambda: "does not exist" not in site.cli("status"), 60, "the finding ends")
