"""What a whole pod holds in memory, on real services: records on their way from Kafka to PostgreSQL, and dead letters."""
import signal

import pytest
from confluent_kafka import Consumer, TopicPartition

from tests.lib.stack import wait_until

CONFIG = """\
[pool]
enabled = false
[ingest]
max_bytes = {max_bytes}
[handler.any]
kind = exec
command = cat
"""


def pod(site, max_bytes):
    return site.start_pod(site.admin_section() + CONFIG.format(max_bytes=max_bytes), HOLDFAST_STOP_DIR=site.stops)

def metric(site, name):
    lines = [line.rpartition(" ") for line in site.get("/metrics").splitlines()]
    return sum(float(value) for series, _, value in lines if series.split("{")[0] == name)

def tasks(site):
    return {row.task_id for row in site.db.sql("SELECT task_id FROM @schema@.agent_runs")}

def committed(site, partition):
    consumer = Consumer({"bootstrap.servers": site.kafka.bootstrap, "group.id": site.topic("pods")})
    try:
        return consumer.committed([TopicPartition(site.topic("tasks"), partition)], 20)[0].offset
    finally:
        consumer.close()


@pytest.fixture
def house(new_site, tmp_path):
    with new_site(tmp_path, program="holdfast-test", log_level="info") as made:
        yield made


@pytest.mark.full
def test_large_records_wait_in_kafka_and_go_in_short_statements(house):
    large, wanted = "x" * 800_000, {f"t{i}" for i in range(40)}
    house.arm("submit.before_statement", "hold")
    pod(house, max_bytes=20_000_000)
    for task in sorted(wanted):
        house.submit(task, "any", large=large)
    house.await_reached("submit.before_statement")
    wait_until(lambda: '"queue_full":true' in house.logs(), 60, "there is no room for more")
    assert metric(house, "holdfast_records_total") < 30
    house.disarm("submit.before_statement", "hold")
    wait_until(lambda: tasks(house) == wanted, 120, "all are durable")
    wait_until(lambda: metric(house, "holdfast_submit_batch_seconds_count") >= 4, 60, "8 MB in a statement at most")


@pytest.mark.full
def test_a_record_larger_than_the_bound_goes_alone(house):
    pod(house, max_bytes=1)
    for task in ("one", "two", "three"):
        house.submit(task, "any", large="x" * 10_000)
    wait_until(lambda: tasks(house) == {"one", "two", "three"}, 60, "all are durable")


@pytest.mark.full
def test_a_dead_letter_that_kafka_refuses_holds_its_partition(house):
    house.set_topic("dead-letters", "max.message.bytes", "1")
    house.produce("tasks", "k", {"task_id": "before", "handler": "any", "input": {}}, partition=0)
    house.produce("tasks", "k", "no JSON", partition=0)
    pod(house, max_bytes=20_000_000)
    wait_until(lambda: "ingest.partition_waits" in house.logs(), 60, "its partition is paused")
    house.produce("tasks", "k", {"task_id": "behind", "handler": "any", "input": {}}, partition=0)
    for i in range(3):  # several rounds of the pod
        house.produce("tasks", "k", {"task_id": f"beside-{i}", "handler": "any", "input": {}}, partition=1)
        wait_until(lambda i=i: f"beside-{i}" in tasks(house), 60, "the other partition goes on")
    assert "behind" not in tasks(house)
    assert committed(house, 0) <= 1, "the offset stays before what nobody has kept"
    wait_until(lambda: "Kafka rejects dead-letter records" in house.get("/readyz?verbose"), 60, "readiness names the cause")

    house.set_topic("dead-letters", "max.message.bytes", "1000000")
    [letter] = house.read("dead-letters", 1)
    assert ("reason", b"not_json") in letter.headers()
    wait_until(lambda: "behind" in tasks(house), 60, "the partition goes on")
    wait_until(lambda: committed(house, 0) == 3, 60, "its offset passes")
    wait_until(lambda: house.get("/readyz") == "ready\n", 60, "the pod is ready")


@pytest.mark.full
def test_large_dead_letters_of_a_partition_leave_room_for_the_others(house):
    house.set_topic("dead-letters", "max.message.bytes", "1")
    for _ in range(60):
        house.produce("tasks", "k", "x" * 100_000, partition=0)  # more than there is room for
    pod(house, max_bytes=4_000_000)
    wait_until(lambda: "ingest.partition_waits" in house.logs(), 60, "their partition is paused")
    for i in range(3):
        house.produce("tasks", "k", {"task_id": f"beside-{i}", "handler": "any", "input": {}}, partition=1)
        wait_until(lambda i=i: f"beside-{i}" in tasks(house), 60, "the other partition goes on")
    house.set_topic("dead-letters", "max.message.bytes", "1000000")
    wait_until(lambda: committed(house, 0) == 60, 60, "all letters are kept, a few at a time")


@pytest.mark.full
def test_a_pod_that_ends_lets_no_record_overtake_what_it_leaves_to_others(house):
    """Its submission is interrupted, and the retry behind it would find no task."""
    with house.db.another().connection.transaction() as held:
        held.connection.execute("LOCK TABLE holdfast.agent_tasks IN SHARE MODE")   # one may look, and not write
        house.submit("t", "any")
        house.produce("tasks", "t", {"type": "retry", "task_id": "t", "request_id": "y", "reason": "again"})
        first = pod(house, max_bytes=20_000_000)
        blocked = "SELECT FROM pg_locks JOIN pg_database d ON d.oid = database WHERE NOT granted AND datname = current_database()"
        wait_until(lambda: house.db.sql(blocked), 60, "the submission waits")
        first.send_signal(signal.SIGTERM)
        assert first.wait(60) == 0
        assert not house.db.sql("SELECT FROM @schema@.requests")
    pod(house, max_bytes=20_000_000)
    wait_until(lambda: len(house.db.sql("SELECT FROM @schema@.requests")) == 2, 60, "both are answered")
    assert {row.outcome for row in house.db.sql("SELECT outcome FROM @schema@.requests")} == {"created", "task_active"}
