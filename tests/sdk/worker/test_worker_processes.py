"""Workers that the pod starts: one that holds a port, its environment and grace period, and one that computes."""

import json
import signal

import pytest

import holdfast
from tests.lib.deployment import execute
from tests.lib.stack import free_port, wait_until
from tests.sdk.cluster import PATIENCE, with_worker, worker_pid
from tests.sdk.connecting import begin, notes, unblock
from tests.sdk.languages import worker

pytestmark = pytest.mark.timeout(600)


@pytest.fixture
def cluster(new_site, request, tmp_path):
    with new_site(tmp_path, with_worker, f"LISTEN={free_port()} {worker(request, *request.param)}") as made:
        made.settings |= {"pool.grace_ms": 60000}
        yield made


@pytest.mark.full
@pytest.mark.parametrize("cluster", [("python", "hosted")], indirect=True)
def test_a_worker_with_a_port_fails_only_the_run_that_crashes_it(cluster, monkeypatch):
    monkeypatch.setenv("SENTRY_DSN", "secret-value")
    monkeypatch.setenv("PASSED_ON", "1")
    pod = cluster.start({"worker.app.env": "PASSED_ON"})
    [notice] = pod.await_events("worker.environment", PATIENCE)
    assert {"SENTRY_DSN", "PASSED_ON", "PATH"} & set(notice["not_inherited"].split(", ")) == {"SENTRY_DSN"}
    assert "secret-value" not in str(notice)

    healthy = begin(cluster, "long", "healthy")
    replay = execute(cluster.command("replay", "--json"))
    assert json.loads(replay.stdout)["checked"] == 1
    assert "starts again on free ports" in replay.stderr
    faulty = cluster.client.submit("crash")
    pod.await_events("worker.no_extra_process", PATIENCE)
    unblock(cluster, "healthy")
    assert healthy.result(PATIENCE)
    with pytest.raises(holdfast.TaskFailed):
        faulty.result(PATIENCE)

    assert cluster.client.submit("pid").result(PATIENCE) == worker_pid(pod)
    pod.signal(signal.SIGTERM)
    assert pod.wait(PATIENCE) == 0
    assert notes(cluster, "hook") == ["flushed"]  # it takes two seconds


@pytest.mark.full
@pytest.mark.parametrize("cluster", [("python", "hosted")], indirect=True)
def test_a_worker_with_a_port_is_replaced_after_a_hung_step(cluster):
    pod = cluster.start({"worker.app.stop_timeout_ms": 100})
    begin(cluster, "hung", "hung")
    wait_until(lambda: len(notes(cluster, "hung")) == 2, PATIENCE, "an attempt in a new process")
    unblock(cluster, "hung")
    assert len(pod.events("worker.no_extra_process")) == 1


@pytest.mark.full
@pytest.mark.parametrize("cluster", [("typescript", "computing")], indirect=True)
def test_a_step_may_block_the_event_loop_within_its_timeout(cluster):
    pod = cluster.start({"worker.app.heartbeat_timeout_ms": 5000})
    mail, render = begin(cluster, "welcome", "mail"), begin(cluster, "render", "render", {"timeout": "10m"})
    pod.await_events("worker.unresponsive", PATIENCE)
    unblock(cluster, "render")
    assert render.result(PATIENCE) == mail.result(PATIENCE) == worker_pid(pod)
    assert not pod.events("worker.ended")

    begin(cluster, "render", "endless", {"timeout": "1s"})
    assert "heartbeat_timeout_ms" in pod.await_events("worker.ended", PATIENCE)[0]["detail"]
    unblock(cluster, "endless")
