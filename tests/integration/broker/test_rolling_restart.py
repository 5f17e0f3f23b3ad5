"""Three Kafka brokers are restarted, killed and frozen while tasks arrive."""

import contextlib
import json
import threading
import types
from pathlib import Path

import pytest
from confluent_kafka import Producer

from tests.integration.broker.kafka_pods import current_librdkafka, published, start
from tests.lib.installation import Installation
from tests.lib.stack import HOST, Kafka, wait_until

pytestmark = pytest.mark.full


def await_published(site, task):
    wait_until(
        lambda: site.run_status(task).status == "succeeded" and not site.db.events(task=task),
        180,
        f"the result of {task} is published",
        every=0.5,
    )


def coordinator(site, topic):
    """The internal topics have one partition, whose leader coordinates every group or transaction."""
    return site.admin.list_topics(timeout=10).topics[topic].partitions[0].leader


def in_sync(site):
    return all(
        len(p.isrs) == 3
        for topic in site.admin.list_topics(timeout=10).topics.values()
        for p in topic.partitions.values()
    )


@pytest.fixture
def brokers():
    nodes = [Kafka(heap="384m") for _ in range(3)]
    with contextlib.ExitStack() as cleanup:
        for number, node in enumerate(nodes):
            node.settings |= {
                "node.id": number,
                "controller.quorum.voters": ",".join(f"{i}@{HOST}:{voter.controller}" for i, voter in enumerate(nodes)),
                "initial.broker.registration.timeout.ms": 300_000,
                "offsets.topic.replication.factor": 3,
                "offsets.topic.num.partitions": 1,
                "transaction.state.log.num.partitions": 1,
                "transaction.state.log.replication.factor": 3,
                "transaction.state.log.min.isr": 2,
                "min.insync.replicas": 2,
                "log.message.timestamp.type": "LogAppendTime",
            }
            cleanup.callback(node.close)
            node.launch()
        yield [node.wait_ready() for node in nodes]


@contextlib.contextmanager
def load(bootstrap, topics):
    """Submits a task to each topic every second, and yields the growing list of task IDs."""
    # With several requests in flight, Kafka can lose the first record of a new partition (KAFKA-15591).
    producer = Producer({"bootstrap.servers": bootstrap, "enable.idempotence": True, "max.in.flight": 1})
    tasks, errors, stop = [], [], threading.Event()

    def submit():
        while not stop.wait(1):
            tasks.append(f"t{len(tasks):05}")
            for topic in topics:
                record = json.dumps({"task_id": tasks[-1], "handler": "noop"})
                producer.produce(topic, record, tasks[-1], on_delivery=lambda error, _: errors.append(error))

    thread = threading.Thread(target=submit)
    thread.start()
    try:
        yield tasks
    finally:
        stop.set()
        thread.join()
    assert producer.flush(120) == 0
    assert errors == [None] * (len(tasks) * len(topics))


def test_every_result_is_published_once_with_both_client_versions(build, postgres, brokers, tmp_path_factory, request):
    cluster = types.SimpleNamespace(bootstrap=",".join(node.bootstrap for node in brokers))
    environments, installations = [{}], []
    with contextlib.suppress(pytest.skip.Exception):
        environments.append(current_librdkafka())
    for environment in environments:
        pods = Installation(
            build, postgres, cluster, tmp_path_factory.mktemp("pods"), program="holdfast-test", replicas=3
        )
        request.addfinalizer(pods.close)
        start(pods, **environment)
        installations.append(pods)

    def await_progress():
        for pods in installations:
            await_published(pods, f"t{len(tasks):05}")

    def await_recovery():
        await_progress()
        wait_until(lambda: in_sync(installations[0]), 180, "all replicas are in sync", every=0.5)

    with load(cluster.bootstrap, [pods.topic("tasks") for pods in installations]) as tasks:
        for node in brokers:
            await_recovery()
            node.stop(patience=120)
            node.start()
        for topic, fail, restore in (
            ("__consumer_offsets", Kafka.kill, Kafka.start),
            ("__transaction_state", Kafka.kill, Kafka.start),
            ("__transaction_state", Kafka.pause, Kafka.resume),
        ):
            await_recovery()
            node = brokers[coordinator(installations[0], topic)]
            fail(node)
            await_progress()
            restore(node)

    for pods, environment in zip(installations, environments, strict=True):
        for task in tasks:
            await_published(pods, task)
        assert published(pods, len(tasks)) == tasks
        [pod] = pods.processes
        assert environment.get("LD_LIBRARY_PATH", "") + "/librdkafka.so" in Path(f"/proc/{pod.pid}/maps").read_text()


def test_an_idle_pod_reports_too_few_replicas(build, postgres, brokers, tmp_path):
    def await_gauge(value):
        line = f'holdfast_outage{{dependency="kafka_replication"}} {value}'
        wait_until(lambda: line in pods.get("/metrics"), 180, line, every=1)

    cluster = types.SimpleNamespace(bootstrap=",".join(node.bootstrap for node in brokers))
    with Installation(build, postgres, cluster, tmp_path, replicas=3) as pods:
        pods.set_topic("results", "min.insync.replicas", "3")  # the controllers would not survive a second loss
        pods.start_pod(pods.admin_section())
        for n in range(3):
            pods.cli("topics", "apply", "--set", f"topics.prefix=new{n}.", "--set", "topics.partitions=1")
        pods.submit("t", "plan", steps=[])
        await_published(pods, "t")
        await_gauge(0)
        brokers[2].stop(patience=120)
        await_gauge(1)
        wait_until(lambda: "results has 2 in-sync replicas, and needs 3" in pods.cli("status"), 60, "status", every=2)
        checks = {check["check"]: check["result"] for check in pods.doctor_checks("--fail-on-outage")}
        assert [checks[f"replicas {pods.topic(name)}"] for name in ("results", "tasks")] == ["fail", "warn"]
        brokers[2].start()
        await_gauge(0)
