"""Compressed records that are far larger than their topic's limit."""

import json
import re
from pathlib import Path

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition

from tests.lib.stack import wait_until

pytestmark = pytest.mark.full
HUGE = 120_000_000


@pytest.fixture(autouse=True)
def tasks_topic(house):
    house.create_topics("tasks")


def send(house, codec, *tasks):
    """Writes one batch to partition 0. A task is its ID and the size of its input."""
    limits = {"message.max.bytes": 200_000_000, "batch.size": 200_000_000, "linger.ms": 30_000}
    producer = Producer({"bootstrap.servers": house.kafka.bootstrap, "compression.type": codec, **limits})
    producer.list_topics(house.topic("tasks"), 60)
    for task, size in tasks:
        record = {"task_id": task, "handler": "plan", "input": {"steps": []}}
        producer.produce(house.topic("tasks"), json.dumps(record) + " " * size, task, partition=0)
    assert producer.flush(60) == 0


def await_tasks(house, *tasks):
    query = "SELECT task_id FROM @schema@.agent_tasks"
    wait_until(lambda: {row.task_id for row in house.db.sql(query)} == set(tasks), 90, f"{tasks} are stored")


@pytest.mark.parametrize("codec, omitted", [("zstd", b"unknown"), ("gzip", b"1200000")])
def test_a_huge_record_becomes_a_dead_letter(house, codec, omitted):
    for task in ("before", 0), ("huge", HUGE), ("after", 0):
        send(house, codec, task)
    pod = house.start_pod()
    await_tasks(house, "before", "after")
    [letter] = house.read("dead-letters", 1, settle=True)
    headers = dict(letter.headers())
    assert (headers["reason"], headers["original_offset"], letter.value()) == (b"too_large", b"1", None)
    assert headers["omitted"].startswith(omitted)
    peak_kb = int(re.search(r"VmHWM:\s*(\d+)", Path(f"/proc/{pod.pid}/status").read_text())[1])
    assert peak_kb * 1024 < 2 * HUGE, "only librdkafka holds the value"


def test_a_batch_with_other_records_waits_until_it_is_skipped(house):
    send(house, "zstd", ("before", 0))
    send(house, "zstd", *((f"valid-{n}", 0) for n in range(11)), ("huge", HUGE))
    send(house, "zstd", ("after", 0))
    house.start_pod()
    pattern = r"offsets 1 to 12 of .* --group (\S+) --topic (\S+):0 --reset-offsets --to-offset 13 --execute"
    found = wait_until(
        lambda: re.search(pattern, house.cli("status", dsn=house.boss_dsn)), 90, "status has the command", every=1
    )
    await_tasks(house, "before")
    house.end_pods()
    operator = Consumer({"bootstrap.servers": house.kafka.bootstrap, "group.id": found[1]})
    operator.commit(offsets=[TopicPartition(found[2], 0, 13)], asynchronous=False)
    operator.close()
    house.start_pod()
    await_tasks(house, "before", "after")


def test_doctor_warns_of_a_source_topic_that_can_be_cut_back(house):
    house.create_topics("orders")
    house.set_topic("orders", "unclean.leader.election.enable", "true")
    house.config = house.write_config(
        f"[source.orders]\ntopic = {house.topic('orders')}\nhandler = plan\nordered = false\ntask_id = key"
    )
    [check] = [c for c in house.doctor_checks(dsn=house.boss_dsn) if c["check"] == f"topic {house.topic('orders')}"]
    assert check["result"] == "warn" and "unclean.leader.election.enable" in check["fix"]


def test_every_named_topic_is_checked(house):
    house.create_topics("rows", "acme", "control")
    for name in "rows", "acme":
        house.set_topic(name, "cleanup.policy", "compact")
    house.set_topic("control", "retention.ms", "3600000")
    rows, acme, control, absent, out = map(house.topic, ("rows", "acme", "control", "absent", "out"))
    sources = "".join(f"[source.s{n}]\ntopic = {t}\nhandler = plan\n" for n, t in enumerate((rows, absent)))
    house.config = house.write_config(
        f"[ingest]\ntenants = {acme}=acme\ncontrol_topic = {control}\n[publish]\ntopics = {out}\n{sources}"
    )
    results = {check["check"]: check["result"] for check in house.doctor_checks(dsn=house.boss_dsn)}
    assert {t for t in (rows, acme, control, absent, out) if results[f"topic {t}"] == "fail"} == {acme, absent, out}
    assert results[f"retention {control}"] == "warn"
    listed = json.loads(house.cli("topics", "check", "--json", code=1))["topics"]
    ok = {t["topic"]: t["ok"] for t in listed}
    assert [ok[t] for t in (rows, acme, control, absent, out)] == [True, False, True, False, False]


def test_a_pod_reports_what_doctor_finds_on_those_topics(house):
    house.create_topics("rows", "acme")
    house.set_topic("rows", "unclean.leader.election.enable", "true")
    house.set_topic("acme", "cleanup.policy", "compact")
    rows, acme = house.topic("rows"), house.topic("acme")
    source = f"[source.rows]\ntopic = {rows}\nhandler = plan\nordered = false\n"
    house.start_pod(f"[ingest]\ntenants = {acme}=acme\n{source}", HOLDFAST_POD_DEVELOPMENT="false")

    def reported():
        lines = [json.loads(line) for line in house.logs().splitlines() if "pod.not_durable" in line]
        details = {line["check"]: line["detail"] for line in lines}
        return "unclean" in details[f"topic {rows}"] and "compact" in details[f"topic {acme}"]

    wait_until(reported, 60, "both reports")
