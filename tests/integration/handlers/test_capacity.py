"""A pod leases only what its handlers can start, and a run that never reached a handler is not charged."""

import collections
import json

import pytest

from tests.integration.handlers.capacity_pods import Cluster
from tests.lib.stack import wait_until


@pytest.fixture
def cluster(build, postgres, kafka, tmp_path):
    made = Cluster(build, postgres, kafka, tmp_path)
    yield made
    made.close()


def test_an_added_pod_and_an_idle_handler_get_work_during_a_backlog(cluster):
    cluster.enqueue("a", 600, input={"wait": "never"})
    cluster.enqueue("b", 600, input={"wait": "never"})
    cluster.start()
    cluster.await_received(4)
    cluster.submit("idle", "other")
    cluster.await_run("idle", "succeeded")
    cluster.start()
    cluster.await_received(9)
    assert [cluster.count(f"starts_with(owner, '{pod}/')") for pod in ("p1", "p2")] == [4, 4]
    assert cluster.count("status = 'pending' AND attempts = 0") == 1192


def test_the_highest_priority_gets_the_next_free_slot(cluster):
    cluster.start("processes = 1")
    for n in range(10):
        cluster.submit(f"t{n}", "work", wait="go")
    cluster.await_received(1)
    cluster.produce("tasks", "urgent", {"task_id": "urgent", "handler": "work", "input": {}, "priority": 1000})
    cluster.await_count("true", 11)
    cluster.touch("go")
    cluster.await_count("status = 'succeeded'", 11)
    assert cluster.received()[1][0] == "urgent"


@pytest.mark.full
def test_only_the_run_that_kills_its_pod_fails(cluster):
    cluster.enqueue("poison", 1, input={"kill_pod": True})
    cluster.enqueue("t", 100, input={"wait": "go"})
    sessions = "SELECT pid FROM pg_stat_activity WHERE usename = 'pod' AND datname = current_database()"
    for _ in range(3):
        assert cluster.start().wait(60) == -9
        wait_until(lambda: not cluster.db.sql(sessions), 60, "the last statements of the killed pod have ended")
        cluster.db.sql("UPDATE @schema@.worker_leases SET expires_at = clock_timestamp() WHERE owner IS NOT NULL")
        cluster.db.sql("UPDATE @schema@.service_leases SET expires_at = clock_timestamp()")
        cluster.db.sweep()
    cluster.touch("go")
    cluster.start()
    cluster.await_run("poison0", "failed")
    cluster.await_count("status = 'succeeded'", 100)


@pytest.mark.full
def test_prefetched_runs_are_released_when_a_step_turns_out_slow(cluster):
    cluster.enqueue("quick", 60)
    cluster.enqueue("slow", 20, input={"wait": "go"})
    cluster.start("processes = 1\nprefetch_ms = 200")
    cluster.await_received(61)
    wait_until(
        lambda: cluster.count("status = 'running' AND owner IS NULL AND attempts = 0"),
        60,
        "a prefetched run is released",
    )
    cluster.await_count("owner IS NOT NULL", 1)
    cluster.touch("go")
    cluster.await_count("status = 'succeeded'", 80)
    assert len(cluster.received()) == 80


@pytest.mark.full
def test_single_attempt_runs_share_a_commit_lane_and_pass_a_stuck_one(cluster):
    cluster.enqueue("early", 80, max_attempts=1)
    cluster.enqueue("stuck", 1, max_attempts=1, input={"wait": "go"})
    cluster.enqueue("late", 40, max_attempts=1)
    cluster.start()
    cluster.await_count("status = 'succeeded'", 120)
    cluster.touch("go")
    cluster.await_count("status = 'succeeded' AND epoch = 1", 121)
    assert len(cluster.received()) == 121
    lanes = "SELECT pid FROM pg_stat_activity WHERE usename = 'pod' AND datname = current_database() AND query ~ 'commit_step'"
    assert len(cluster.db.sql(lanes)) == 1


def test_a_full_pod_announces_a_backlog_and_not_each_run(cluster):
    cluster.start("[pool]\nmax_running = 2")
    cluster.enqueue("held", 2, input={"wait": "go"})
    cluster.await_received(2)
    for n in range(20):
        cluster.submit(f"t{n}", "work")
    cluster.await_count("true", 22)
    assert {json.loads(record.value())["epoch"] for record in cluster.read("wakeups", 1)} == {0}
    cluster.touch("go")
    cluster.await_count("status = 'succeeded'", 22)


def test_a_handler_that_exits_after_each_step_fails_no_run(cluster):
    cluster.enqueue("t", 20, max_attempts=1)
    cluster.start("processes = 1", argument="once")
    cluster.await_count("status = 'succeeded'", 20)
    assert len(cluster.received()) == 20


def test_a_handler_that_cannot_start_leaves_its_runs_to_other_pods(cluster):
    cluster.enqueue("t", 4, max_attempts=1)
    cluster.start("kind = exec", before="false &&")
    wait_until(lambda: "before reading its first step" in cluster.logs(), 60, "the log names the cause")
    cluster.start()
    cluster.await_count("status = 'succeeded'", 4)


@pytest.mark.full
def test_a_failing_script_without_a_kind_runs_at_most_max_attempts_times(cluster):
    cluster.enqueue("t", 1, max_attempts=1)
    cluster.start(before="echo acted >> $D/received && false &&")
    cluster.await_run("t0", "failed")
    assert cluster.received() == [["acted"]]


def test_a_process_is_replaced_after_max_steps(cluster):
    cluster.enqueue("t", 10, max_attempts=1)
    cluster.start("processes = 1\nmax_steps = 3")
    cluster.await_count("status = 'succeeded'", 10)
    assert list(collections.Counter(pid for _, pid in cluster.received()).values()) == [3, 3, 3, 1]
