"""A pod leases only what its handlers can start, and a run that never reached a handler is not charged."""

import collections
import json

import pytest

from tests.integration.handlers.capacity_pods import (
    await_count,
    await_received,
    count_runs,
    enqueue,
    received,
    start,
    touch,
)
from tests.lib.stack import wait_until


@pytest.fixture
def cluster(new_site, tmp_path):
    with new_site(tmp_path, program="holdfast-test", log_level="info") as made:
        yield made


@pytest.mark.full
def test_an_added_pod_and_an_idle_handler_get_work_during_a_backlog(cluster):
    enqueue(cluster, "a", 600, input={"wait": "never"})
    enqueue(cluster, "b", 600, input={"wait": "never"})
    start(cluster)
    await_received(cluster, 4)
    cluster.submit("idle", "other")
    cluster.await_run("idle", "succeeded")
    start(cluster)
    await_received(cluster, 9)
    assert [count_runs(cluster, f"starts_with(owner, '{pod}/')") for pod in ("p1", "p2")] == [4, 4]
    assert count_runs(cluster, "status = 'pending' AND attempts = 0") == 1192


def test_the_highest_priority_gets_the_next_free_slot(cluster):
    start(cluster, "processes = 1")
    for n in range(10):
        cluster.submit(f"t{n}", "work", wait="go")
    await_received(cluster, 1)
    cluster.produce("tasks", "urgent", {"task_id": "urgent", "handler": "work", "input": {}, "priority": 1000})
    await_count(cluster, "true", 11)
    touch(cluster, "go")
    await_count(cluster, "status = 'succeeded'", 11)
    assert received(cluster)[1][0] == "urgent"


@pytest.mark.full
def test_only_the_run_that_kills_its_pod_fails(cluster):
    enqueue(cluster, "poison", 1, input={"kill_pod": True}, max_attempts=3)
    enqueue(cluster, "t", 100, input={"wait": "go"}, max_attempts=3)
    sessions = "SELECT pid FROM pg_stat_activity WHERE usename = 'pod' AND datname = current_database()"
    for _ in range(3):
        assert start(cluster).wait(60) == -9
        wait_until(lambda: not cluster.db.sql(sessions), 60, "the last statements of the killed pod have ended")
        cluster.db.sql("UPDATE @schema@.worker_leases SET expires_at = clock_timestamp() WHERE owner IS NOT NULL")
        cluster.db.sql("UPDATE @schema@.service_leases SET expires_at = clock_timestamp()")
        cluster.db.sweep()
    touch(cluster, "go")
    start(cluster)
    cluster.await_run("poison0", "failed")
    await_count(cluster, "status = 'succeeded'", 100)


@pytest.mark.full
def test_prefetched_runs_are_released_when_a_step_turns_out_slow(cluster):
    enqueue(cluster, "quick", 60)
    enqueue(cluster, "slow", 20, input={"wait": "go"})
    start(cluster, "processes = 1\nprefetch_ms = 200")
    await_received(cluster, 61)
    wait_until(
        lambda: count_runs(cluster, "status = 'running' AND owner IS NULL AND attempts = 0"),
        60,
        "a prefetched run is released",
    )
    await_count(cluster, "owner IS NOT NULL", 1)
    touch(cluster, "go")
    await_count(cluster, "status = 'succeeded'", 80)
    assert len(received(cluster)) == 80


@pytest.mark.full
def test_single_attempt_runs_share_a_commit_lane_and_pass_a_stuck_one(cluster):
    enqueue(cluster, "early", 80, max_attempts=1)
    enqueue(cluster, "stuck", 1, max_attempts=1, input={"wait": "go"})
    enqueue(cluster, "late", 40, max_attempts=1)
    start(cluster)
    await_count(cluster, "status = 'succeeded'", 120)
    touch(cluster, "go")
    await_count(cluster, "status = 'succeeded' AND epoch = 1", 121)
    assert len(received(cluster)) == 121
    lanes = "SELECT pid FROM pg_stat_activity WHERE usename = 'pod' AND datname = current_database() AND query ~ 'commit_step'"
    assert len(cluster.db.sql(lanes)) == 1


@pytest.mark.full
def test_a_full_pod_announces_a_backlog_and_not_each_run(cluster):
    start(cluster, "[pool]\nmax_running = 2")
    enqueue(cluster, "held", 2, input={"wait": "go"})
    await_received(cluster, 2)
    for n in range(20):
        cluster.submit(f"t{n}", "work")
    await_count(cluster, "true", 22)
    assert {json.loads(record.value())["epoch"] for record in cluster.read("wakeups", 1)} == {0}
    touch(cluster, "go")
    await_count(cluster, "status = 'succeeded'", 22)


@pytest.mark.full
def test_a_handler_that_exits_after_each_step_fails_no_run(cluster):
    enqueue(cluster, "t", 20, max_attempts=1)
    start(cluster, "processes = 1", argument="once")
    await_count(cluster, "status = 'succeeded'", 20)
    assert len(received(cluster)) == 20


@pytest.mark.full
def test_a_handler_that_cannot_start_leaves_its_runs_to_other_pods(cluster):
    enqueue(cluster, "t", 4, max_attempts=1)
    start(cluster, before="false &&")
    wait_until(lambda: "before reading its first step" in cluster.logs(), 60, "the log names the cause")
    start(cluster)
    await_count(cluster, "status = 'succeeded'", 4)


@pytest.mark.full
def test_a_process_is_replaced_after_max_steps(cluster):
    enqueue(cluster, "t", 10, max_attempts=1)
    start(cluster, "processes = 1\nmax_steps = 3")
    await_count(cluster, "status = 'succeeded'", 10)
    assert list(collections.Counter(pid for _, pid in received(cluster)).values()) == [3, 3, 3, 1]
