"""SIGTERM to a worker cuts off no call, hides no crash loop, and still ends that worker's own children."""

import contextlib
import os
import signal

import pytest

import holdfast
from tests.lib.stack import wait_until
from tests.sdk.cluster import PATIENCE, with_worker, worker_pid
from tests.sdk.connecting import begin, notes, running_app, unblock, with_socket
from tests.sdk.languages import LANGUAGES, command, worker

pytestmark = pytest.mark.timeout(600)


@pytest.fixture
def start(new_site, request, tmp_path):
    def start(line, grace_ms=300000):
        cluster = new_site(tmp_path, with_worker, line)
        request.addfinalizer(cluster.finish)
        settings = {"pool.grace_ms": grace_ms, "tool.slow.kind": "worker", "tool.slow.timeout_ms": 120000}
        return cluster, cluster.start(settings)

    return start


def signal_during_work(cluster, pod, task_id, *others):
    work = begin(cluster, "neighbour", task_id)
    wait_until(lambda: {"call 1", "step"} == set(notes(cluster, task_id)), PATIENCE, "the call and the step")
    pid = worker_pid(pod)
    os.killpg(os.getpgid(pid), signal.SIGTERM)
    for other in others:
        other.signal(signal.SIGTERM)
    wait_until(lambda: any(event["pid"] == pid for event in pod.events("worker.draining")), PATIENCE, "the drain")
    return work, pid


@pytest.mark.full
@pytest.mark.parametrize("language", LANGUAGES)
def test_a_signalled_worker_finishes_its_work_and_is_restarted(request, start, language):
    cluster, pod = start(worker(request, language, "attempts"))
    work, pid = signal_during_work(cluster, pod, "work")
    os.kill(pid, signal.SIGTERM)  # launchers forward the signal
    unblock(cluster, "work")
    assert work.result(PATIENCE) == [pid, pid]
    wait_until(lambda: worker_pid(pod) != pid, PATIENCE, "a new process")
    assert not pod.events("worker.ended")


@pytest.mark.full
def test_a_signal_to_the_whole_service_ends_only_the_shell_at_once(request, start):
    cluster, pod = start(worker(request, "python", "hosted").removeprefix("exec ") + "; exit $?")
    signal_during_work(cluster, pod, "work", pod)
    unblock(cluster, "work")
    assert pod.wait(PATIENCE) == 0
    assert [row.status for row in cluster.db.sql("SELECT status FROM @schema@.tool_operations")] == ["succeeded"]
    assert notes(cluster, "hook") == ["flushed"]
    assert len(pod.events("worker.started")) == 1


@pytest.mark.full
@pytest.mark.parametrize("language", LANGUAGES)
def test_the_stop_of_a_background_worker_waits_for_its_work(request, start, language, tmp_path):
    os.mkfifo(tmp_path / "input")  # on which the application waits
    line = worker(request, language, "attempts").replace(" -m holdfast", "")
    cluster, pod = start(f"{line} background <>{tmp_path}/input")
    work, pid = signal_during_work(cluster, pod, "work")
    assert "shutting down" not in str(pod.events("worker.output"))
    unblock(cluster, "work")
    wait_until(lambda: "shutting down" in str(pod.events("worker.output")), PATIENCE, "the return of stop()")
    with contextlib.suppress(ProcessLookupError):  # only the JVM exits by itself
        os.kill(pid, signal.SIGKILL)
    assert work.result(PATIENCE) == [pid, pid]
    pod.kill()  # the new process would outlast the grace period


@pytest.mark.full
def test_the_grace_period_limits_the_drain(request, start):
    cluster, pod = start(worker(request, "python", "attempts"), 100)
    work, pid = begin(cluster, "long", "work"), worker_pid(pod)
    os.kill(pid, signal.SIGTERM)
    assert "pool.grace_ms" in pod.await_events("worker.ended", PATIENCE)[0]["detail"]
    unblock(cluster, "work")
    assert work.result(PATIENCE) != pid


@pytest.fixture
def cluster(new_site, request, tmp_path):
    made = new_site(tmp_path, with_socket)
    request.addfinalizer(made.finish)
    made.start({"pool.grace_ms": 100})
    return made


@pytest.mark.full
@pytest.mark.parametrize("language", ["python", pytest.param("java", marks=pytest.mark.java)])
def test_a_run_that_always_shuts_its_application_down_fails(request, cluster, language):
    words, work = command(request, language, "attempts"), None
    for _ in range(10):
        with running_app(cluster, words, until=None if work else "worker.serving") as app:
            work = work or cluster.client.submit("quits")
            assert app.wait(PATIENCE) is not None
    with pytest.raises(holdfast.TaskFailed, match="keeps shutting down"):
        work.result(PATIENCE)


@pytest.mark.full
def test_a_task_can_terminate_its_forked_children_and_use_a_process_pool(request, cluster):
    with running_app(cluster, command(request, "python", "hosted")) as app:
        assert cluster.client.submit("forks").result(PATIENCE) == [-signal.SIGTERM] * 2
        assert cluster.client.submit("squares").result(PATIENCE) == [4, 9]
        assert cluster.client.submit("pid").result(PATIENCE) == app.pid
