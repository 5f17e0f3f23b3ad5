"""Whole pods on real Kafka: recreated topics, records removed unread, and the metrics for autoscalers."""

import json
import signal
from contextlib import closing

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import ConfigResource

from tests.lib.stack import freeze, wait_until


def start(site, more=""):
    return site.start_pod(site.admin_section() + more)


def send(site, name, count, topic="tasks", producer=None):
    if producer is None:
        producer = Producer({"bootstrap.servers": site.kafka.bootstrap})
    for n in range(count):
        record = {"task_id": f"{name}-{n}", "handler": "plan", "input": {"steps": []}}
        producer.produce(site.topic(topic), key=record["task_id"], value=json.dumps(record), partition=0)
    assert producer.flush(60) == 0


def await_offset(site, offset, topic="tasks", group="pods"):
    with closing(Consumer({"bootstrap.servers": site.kafka.bootstrap, "group.id": site.prefix + group})) as consumer:
        wait_until(
            lambda: consumer.committed([TopicPartition(site.topic(topic), 0)], 10)[0].offset == offset,
            60,
            f"offset {offset} is committed",
        )


def count_runs(site):
    return site.db.one("SELECT count(*) FROM @schema@.agent_runs")


def create(site, topic="tasks", partitions=2):
    site.create_topics(topic, partitions=partitions)


def delete(site, topic="tasks"):
    site.admin.delete_topics([site.topic(topic)])[site.topic(topic)].result(60)
    wait_until(lambda: site.topic(topic) not in site.admin.list_topics(timeout=60).topics, 60, "the topic is gone")


def remove_before(site, offset):
    for done in site.admin.delete_records([TopicPartition(site.topic("tasks"), 0, offset)]).values():
        done.result(60)


def metric(site, name, **labels):
    [(label, value)] = (labels or {"topic": site.topic("tasks")}).items()
    series = dict(line.rsplit(" ", 1) for line in site.get("/metrics").splitlines())
    return float(series[f'holdfast_{name}{{{label}="{value}"}}'])


def events(site, name):
    return [json.loads(line) for line in site.logs().splitlines() if f'"{name}"' in line]


def doctor(site, *arguments):
    return next(c for c in site.doctor_checks(*arguments) if c["check"] == f"offsets {site.topic('tasks')}")


@pytest.fixture
def intake(new_site, tmp_path):
    with new_site(tmp_path, program="holdfast-test") as made:
        yield made
        made.assert_clean_exit()


@pytest.mark.full
@pytest.mark.parametrize(
    ("state", "count"),
    [
        ("paused", 300),
        ("paused", 101),
        ("paused", 20),
        ("running", 300),
        ("stopped", 300),
        ("terminating", 300),
        ("noticed", 20),
    ],
)
def test_every_task_of_a_recreated_topic_becomes_one_run(intake, state, count):
    pod = start(intake)
    send(intake, "old", 101)
    await_offset(intake, 101)
    if state == "stopped":
        intake.end_pods()
    elif state in ("paused", "terminating"):
        freeze(pod.pid)
    delete(intake)
    if state == "noticed":
        wait_until(lambda: "Subscribed topic not available" in intake.logs(), 90, "the pod misses the topic")
    create(intake)
    send(intake, "new", count)
    pod.send_signal(signal.SIGCONT)
    if state == "terminating":  # the last commit must not carry an old position into the new topic
        wait_until(lambda: count_runs(intake) > 101, 90, "the pod reads the new topic")
    if state in ("stopped", "terminating"):
        intake.end_pods()
        start(intake)
    await_offset(intake, count)
    assert count_runs(intake) == 101 + count
    assert events(intake, "kafka.topic_recreated") or state in ("stopped", "terminating")
    assert events(intake, "kafka.records_lost") == []
    assert sum(intake.written("dead-letters")) == 0


@pytest.mark.full
def test_a_recreated_completions_topic_is_read_from_its_start(intake):
    create(intake, "completions")
    pod = start(intake, "[dispatch]\ncompletions = true\n")
    send(intake, "old", 3, "completions")  # invalid there, so each record that is read leaves a dead letter
    await_offset(intake, 3, "completions", "dispatch-completions")
    freeze(pod.pid)
    delete(intake, "completions")
    create(intake, "completions", partitions=1)
    send(intake, "new", 5, "completions")
    pod.send_signal(signal.SIGCONT)
    await_offset(intake, 5, "completions", "dispatch-completions")
    assert len({record.value() for record in intake.read("dead-letters", 8, settle=True)}) == 8


@pytest.mark.full
@pytest.mark.parametrize("removed", [20, 12])
def test_records_removed_while_no_pod_ran_are_reported(intake, removed):
    start(intake)
    send(intake, "read", 5)
    await_offset(intake, 5)
    intake.end_pods()
    send(intake, "unread", 20)
    remove_before(intake, 5)
    assert doctor(intake)["result"] == "ok"
    remove_before(intake, 5 + removed)
    finding = doctor(intake)
    assert finding["result"] == "fail" and f"removed {removed} records" in finding["says"]
    assert doctor(intake, "--set", "ingest.group=expired")["result"] == "warn"
    start(intake)
    await_offset(intake, 25)
    assert count_runs(intake) == 25 - removed
    assert metric(intake, "kafka_records_lost_total") == removed
    assert [(e["level"], e["offset"], e["count"]) for e in events(intake, "kafka.records_lost")] == [
        ("error", 5, removed)
    ]
    message = f"Kafka removed {removed} records of topic {intake.topic('tasks')}"
    wait_until(lambda: message in intake.cli("status"), 60, "the finding")


def test_unread_records_are_kept_for_thirty_days(new_site, tmp_path):
    def short_topics():
        return [check["check"].split()[1] for check in site.doctor_checks() if check["check"].startswith("retention ")]

    with new_site(tmp_path, installed=False) as site:
        site.pod_dsn = site.postgres.url(site.database)
        site.install()
        site.config = site.write_config()
        resources = [ConfigResource("topic", site.topic(name)) for name in ("tasks", "completions", "dead-letters")]
        described = site.admin.describe_configs(resources).values()
        assert [settings.result(60)["retention.ms"].value for settings in described] == ["2592000000"] * 3
        site.set_topic("tasks", "retention.ms", "604800000")
        site.set_topic("dead-letters", "retention.ms", "604799999")
        site.set_topic("wakeups", "retention.ms", "60000")
        assert short_topics() == [site.topic("dead-letters")]


@pytest.mark.full
def test_a_pod_with_a_full_backlog_reports_lag_and_loss(intake):
    create(intake, "control")
    send(intake, "read", 3)  # before the start: a running pod could pause after the second record
    start(intake, f"[pool]\nenabled = false\n[ingest]\nmax_ready = 2\ncontrol_topic = {intake.topic('control')}\n")
    await_offset(intake, 3)
    wait_until(lambda: events(intake, "ingest.slowed"), 60, "the tasks topic is paused")
    send(intake, "unread", 20)
    wait_until(lambda: metric(intake, "kafka_consumer_lag") == 20, 60, "the lag is exported")
    remove_before(intake, 22)
    for n in range(3):
        intake.produce("control", f"read-{n}", {"type": "cancel", "task_id": f"read-{n}"})
    wait_until(lambda: metric(intake, "kafka_consumer_lag") == 0, 60, "the lag is gone")
    assert wait_until(lambda: metric(intake, "kafka_records_lost_total"), 60, "the loss is counted") == 19


@pytest.mark.full
def test_transaction_gaps_are_not_lost_records(intake):
    start(intake)
    producer = Producer({"bootstrap.servers": intake.kafka.bootstrap, "transactional.id": intake.prefix})
    producer.init_transactions(60)
    for n, end in enumerate((producer.commit_transaction, producer.abort_transaction, producer.commit_transaction)):
        producer.begin_transaction()
        send(intake, f"batch{n}", 2, producer=producer)
        end(60)
    await_offset(intake, 9)
    assert count_runs(intake) == 4
    assert metric(intake, "kafka_records_lost_total") == 0
    assert events(intake, "kafka.topic_recreated") == []


@pytest.mark.full
def test_ready_runs_and_oldest_wait_are_exported_per_handler(intake):
    def backlog(handler):
        return tuple(
            metric(intake, name, handler=handler) for name in ("handler_ready_runs", "handler_oldest_wait_seconds")
        )

    runs = [intake.db.submit(task=f"t{n}", handler="unserved")[0].run_id for n in range(3)]
    intake.db.sql("UPDATE @schema@.ready SET since = since - interval '1 hour' WHERE run_id = %s RETURNING 1", runs[1])
    start(intake)
    wait_until(lambda: backlog("plan") == (0, 0), 60, "an idle handler has zeros")
    ready, wait = wait_until(lambda: backlog("unserved"), 60, "the gauges are exported")
    assert ready == 3 and 3600 <= wait < 4200
    intake.produce("tasks", "t1", {"type": "cancel", "task_id": "t1"})
    wait_until(lambda: backlog("unserved")[0] == 2, 60, "the oldest run is gone")
    wait_until(lambda: 0 < backlog("unserved")[1] < 600, 60, "the wait is that of a newer run")
