"""Whole pods on real Kafka: recreated topics, records removed unread, and the metrics for autoscalers."""

import json
import signal
from contextlib import closing

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition

from tests.lib.installation import FullPods
from tests.lib.stack import freeze, wait_until


class Intake(FullPods):
    program = "holdfast-test"

    def start(self, more=""):
        return self.start_pod(self.admin_section() + more)

    def send(self, name, count, topic="tasks", producer=None):
        if producer is None:
            producer = Producer({"bootstrap.servers": self.kafka.bootstrap})
        for n in range(count):
            record = {"task_id": f"{name}-{n}", "handler": "plan", "input": {"steps": []}}
            producer.produce(self.topic(topic), key=record["task_id"], value=json.dumps(record), partition=0)
        assert producer.flush(60) == 0

    def await_offset(self, offset, topic="tasks", group="pods"):
        with closing(
            Consumer({"bootstrap.servers": self.kafka.bootstrap, "group.id": self.prefix + group})
        ) as consumer:
            wait_until(
                lambda: consumer.committed([TopicPartition(self.topic(topic), 0)], 10)[0].offset == offset,
                60,
                f"offset {offset} is committed",
            )

    def runs(self):
        return self.db.one("SELECT count(*) FROM @schema@.agent_runs")

    def create(self, topic="tasks", partitions=2):
        self.create_topics(topic, partitions=partitions)

    def delete(self, topic="tasks"):
        self.admin.delete_topics([self.topic(topic)])[self.topic(topic)].result(60)
        wait_until(lambda: self.topic(topic) not in self.admin.list_topics(timeout=60).topics, 60, "the topic is gone")

    def remove_before(self, offset):
        for done in self.admin.delete_records([TopicPartition(self.topic("tasks"), 0, offset)]).values():
            done.result(60)

    def metric(self, name, **labels):
        [(label, value)] = (labels or {"topic": self.topic("tasks")}).items()
        series = dict(line.rsplit(" ", 1) for line in self.get("/metrics").splitlines())
        return float(series[f'holdfast_{name}{{{label}="{value}"}}'])

    def events(self, name):
        return [json.loads(line) for line in self.logs().splitlines() if f'"{name}"' in line]

    def doctor(self, *arguments):
        return next(c for c in self.doctor_checks(*arguments) if c["check"] == f"offsets {self.topic('tasks')}")


@pytest.fixture
def intake(build, postgres, kafka, tmp_path):
    with Intake(build, postgres, kafka, tmp_path) as made:
        yield made
        made.assert_clean_exit()


@pytest.mark.full_except("running-300")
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
    pod = intake.start()
    intake.send("old", 101)
    intake.await_offset(101)
    if state == "stopped":
        intake.end_pods()
    elif state in ("paused", "terminating"):
        freeze(pod.pid)
    intake.delete()
    if state == "noticed":
        wait_until(lambda: "Subscribed topic not available" in intake.logs(), 90, "the pod misses the topic")
    intake.create()
    intake.send("new", count)
    pod.send_signal(signal.SIGCONT)
    if state == "terminating":  # the last commit must not carry an old position into the new topic
        wait_until(lambda: intake.runs() > 101, 90, "the pod reads the new topic")
    if state in ("stopped", "terminating"):
        intake.end_pods()
        intake.start()
    intake.await_offset(count)
    assert intake.runs() == 101 + count
    assert intake.events("kafka.topic_recreated") or state in ("stopped", "terminating")
    assert intake.events("kafka.records_lost") == []
    assert sum(intake.written("dead-letters")) == 0


@pytest.mark.full
def test_a_recreated_completions_topic_is_read_from_its_start(intake):
    intake.create("completions")
    pod = intake.start("[dispatch]\ncompletions = true\n")
    intake.send("old", 3, "completions")  # invalid there, so each record that is read leaves a dead letter
    intake.await_offset(3, "completions", "dispatch-completions")
    freeze(pod.pid)
    intake.delete("completions")
    intake.create("completions", partitions=1)
    intake.send("new", 5, "completions")
    pod.send_signal(signal.SIGCONT)
    intake.await_offset(5, "completions", "dispatch-completions")
    assert len({record.value() for record in intake.read("dead-letters", 8, settle=True)}) == 8


@pytest.mark.full_cases("12")
@pytest.mark.parametrize("removed", [20, 12])
def test_records_removed_while_no_pod_ran_are_reported(intake, removed):
    intake.start()
    intake.send("read", 5)
    intake.await_offset(5)
    intake.end_pods()
    intake.send("unread", 20)
    intake.remove_before(5)
    assert intake.doctor()["result"] == "ok"
    intake.remove_before(5 + removed)
    finding = intake.doctor()
    assert finding["result"] == "fail" and f"removed {removed} records" in finding["says"]
    assert intake.doctor("--set", "ingest.group=expired")["result"] == "warn"
    intake.start()
    intake.await_offset(25)
    assert intake.runs() == 25 - removed
    assert intake.metric("kafka_records_lost_total") == removed
    assert [(e["level"], e["offset"], e["count"]) for e in intake.events("kafka.records_lost")] == [
        ("error", 5, removed)
    ]


@pytest.mark.full
def test_a_pod_with_a_full_backlog_reports_lag_and_loss(intake):
    intake.create("control")
    intake.send("read", 3)  # before the start: a running pod could pause after the second record
    intake.start(f"[pool]\nenabled = false\n[ingest]\nmax_due = 2\ncontrol_topic = {intake.topic('control')}\n")
    intake.await_offset(3)
    wait_until(lambda: intake.events("ingest.slowed"), 60, "the tasks topic is paused")
    intake.send("unread", 20)
    wait_until(lambda: intake.metric("kafka_consumer_lag") == 20, 60, "the lag is exported")
    intake.remove_before(22)
    for n in range(3):
        intake.produce("control", f"read-{n}", {"type": "cancel", "task_id": f"read-{n}"})
    wait_until(lambda: intake.metric("kafka_consumer_lag") == 0, 60, "the lag is gone")
    assert wait_until(lambda: intake.metric("kafka_records_lost_total"), 60, "the loss is counted") == 19


@pytest.mark.full
def test_transaction_gaps_are_not_lost_records(intake):
    intake.start()
    producer = Producer({"bootstrap.servers": intake.kafka.bootstrap, "transactional.id": intake.prefix})
    producer.init_transactions(60)
    for n, end in enumerate((producer.commit_transaction, producer.abort_transaction, producer.commit_transaction)):
        producer.begin_transaction()
        intake.send(f"batch{n}", 2, producer=producer)
        end(60)
    intake.await_offset(9)
    assert intake.runs() == 4
    assert intake.metric("kafka_records_lost_total") == 0
    assert intake.events("kafka.topic_recreated") == []


def test_ready_runs_and_oldest_wait_are_exported_per_handler(intake):
    def backlog(handler):
        return tuple(
            intake.metric(name, handler=handler) for name in ("handler_ready_runs", "handler_oldest_wait_seconds")
        )

    runs = [intake.db.submit(task=f"t{n}", handler="unserved")[0].run_id for n in range(3)]
    intake.db.sql("UPDATE @schema@.ready SET since = since - interval '1 hour' WHERE run_id = %s RETURNING 1", runs[1])
    intake.start()
    wait_until(lambda: backlog("plan") == (0, 0), 60, "an idle handler has zeros")
    ready, wait = wait_until(lambda: backlog("unserved"), 60, "the gauges are exported")
    assert ready == 3 and 3600 <= wait < 4200
    intake.produce("tasks", "t1", {"type": "cancel", "task_id": "t1"})
    wait_until(lambda: backlog("unserved")[0] == 2, 60, "the oldest run is gone")
    wait_until(lambda: 0 < backlog("unserved")[1] < 600, 60, "the wait is that of a newer run")
