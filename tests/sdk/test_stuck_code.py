"""Code in a connected worker that does not stop neither holds its run for ever nor overlaps the next attempt."""

import contextlib
import signal

import pytest

import holdfast
from tests.lib.stack import wait_until
from tests.sdk.cluster import PATIENCE
from tests.sdk.connecting import Listening, begin, notes, unblock
from tests.sdk.languages import LANGUAGES, command

pytestmark = pytest.mark.timeout(600)
STUCK_STATUS = 75


@pytest.fixture
def cluster(build, postgres, kafka, tmp_path):
    made = Listening(build, postgres, kafka, tmp_path)
    made.settings |= {"worker.app.on_stuck": "exit", "lease.ttl_ms": 15000, "lease.heartbeat_timeout_ms": 6900}
    yield made
    made.finish()


def await_next_attempt(cluster, task_id, first):
    query = """SELECT 1 FROM holdfast.worker_leases l JOIN holdfast.agent_runs r USING (run_id)
        WHERE r.task_id = %s AND l.epoch > 1"""
    wait_until(lambda: cluster.db.sql(query, task_id), PATIENCE, "the next attempt")
    assert not first.alive()
    assert "would overlap its next attempt" in first.log.read_text()
    unblock(cluster, task_id)


@pytest.mark.full_except("python-SIGKILL")
@pytest.mark.parametrize("end", ["SIGKILL", "SIGTERM"])
@pytest.mark.parametrize("language", LANGUAGES)
def test_a_process_that_loses_its_pod_exits_before_the_next_attempt(request, cluster, language, end):
    words, pod = command(request, language, "attempts"), cluster.start({"pool.grace_ms": 100})
    with cluster.application(words) as first, contextlib.ExitStack() as others:
        work = begin(cluster, "long", "orphan")
        idle = others.enter_context(cluster.application(words))
        cluster.socket = cluster.socket.with_name("other.sock")
        cluster.start({"worker.app.listen": cluster.socket})
        with cluster.application(words) as second:
            pod.signal(signal.Signals[end])
            await_next_attempt(cluster, "orphan", first)
            assert (work.result(PATIENCE), first.wait(PATIENCE)) == (second.pid, STUCK_STATUS)
            assert idle.alive()


def test_a_stuck_process_finishes_its_other_work_and_exits(request, cluster):
    words = command(request, "python", "attempts")
    pod = cluster.start({"worker.app.stop_timeout_ms": 4000})
    with cluster.application(words) as first:
        other, job = begin(cluster, "long", "other"), begin(cluster, "job", "job", {})
        pod.await_events("attempt.stuck", PATIENCE)
        with cluster.application(words) as second:
            assert not pod.events("worker.evicted")
            unblock(cluster, "other")
            assert other.result(PATIENCE) == first.pid
            await_next_attempt(cluster, "job", first)
            assert (job.result(PATIENCE), notes(cluster, "job")) == (second.pid, ["1 false", "2 true"])


@pytest.mark.full
@pytest.mark.parametrize(("language", "app"), [("typescript", "computing"), ("python", "hosted")])
def test_a_process_whose_event_loop_stays_blocked_exits(request, cluster, language, app):
    words = command(request, language, app)
    cluster.start({"worker.app.stop_timeout_ms": 4000})
    with cluster.application(words) as first:
        work = begin(cluster, "render", "render", {"timeout": "1s"})
        with cluster.application(words) as second:
            await_next_attempt(cluster, "render", first)
            assert work.result(PATIENCE) == second.pid


def test_abandoned_code_ends_no_process_and_its_run_fails(request, cluster):
    cluster.start({"worker.app.on_stuck": "abandon", "worker.app.stop_timeout_ms": 100})
    with cluster.application(command(request, "python", "attempts")) as app:
        with pytest.raises(holdfast.TaskFailed, match="timeout"):
            begin(cluster, "job", "job", {}).result(PATIENCE)
        assert app.alive()
