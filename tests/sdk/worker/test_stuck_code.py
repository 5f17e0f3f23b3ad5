"""Code in a connected worker that does not stop neither holds its run for ever nor overlaps the next attempt."""

import contextlib
import os
import re
import signal
import subprocess
import time
from pathlib import Path

import pytest

import holdfast
from tests.lib.stack import wait_until
from tests.sdk.cluster import PATIENCE, ROOT, is_running
from tests.sdk.connecting import begin, notes, running_app, unblock, with_socket
from tests.sdk.languages import LANGUAGES, command

pytestmark = pytest.mark.timeout(600)
STUCK_STATUS = 75


@pytest.fixture
def cluster(new_site, tmp_path):
    with new_site(tmp_path, with_socket) as made:
        made.settings |= {"worker.app.on_stuck": "exit", "lease.ttl_ms": 15000, "lease.heartbeat_timeout_ms": 6900}
        made.settings |= {"dispatch.grace_ms": 0}  # a worker that exits waits for pool.grace_ms alone
        yield made


def await_next_attempt(cluster, task_id, first):
    query = """SELECT 1 FROM holdfast.worker_leases l JOIN holdfast.agent_runs r USING (run_id)
        WHERE r.task_id = %s AND l.epoch > 1"""
    wait_until(lambda: cluster.db.sql(query, task_id), PATIENCE, "the next attempt")
    assert first.wait(1) == STUCK_STATUS  # its socket closes just before it can be reaped
    assert "stop_timeout_ms" in first.log.read_text()
    unblock(cluster, task_id)


@contextlib.contextmanager
def with_subprocess(cluster, words):
    """Yields an application that has a child and a grandchild, and a function that tells whether the latter runs."""
    mark = Path(cluster.folder, "subprocess.pid")
    script = f"""timeout 600 sh -c 'echo $$ >{mark}; exec sleep 600' & exec "$@" """
    with running_app(cluster, ["sh", "-c", script, "sh", *words]) as app:
        pid = int(wait_until(mark.read_text, PATIENCE, "the subprocess"))
        try:
            yield app, lambda: is_running(pid)
        finally:
            if is_running(pid):
                os.kill(pid, signal.SIGKILL)


def test_every_sdk_ends_subprocesses_with_the_same_script():
    files = ["python/src/holdfast/_worker/_watchdog.py", "typescript/src/worker/watchdog.ts", "go/subprocesses.go"]
    files += ["java/src/main/java/holdfast/internal/Subprocesses.java"]
    scripts = [re.search(r"trap .*\$last; do .*?done", (ROOT / "sdk" / f).read_text(), re.DOTALL)[0] for f in files]
    assert len({tuple(script.split()) for script in scripts}) == 1


@pytest.mark.full
@pytest.mark.parametrize(("language", "app"), [("typescript", "computing"), ("python", "hosted")])
def test_a_process_whose_event_loop_stays_blocked_exits(request, cluster, language, app):
    words = command(request, language, app)
    cluster.start({"worker.app.stop_timeout_ms": 1000, "pool.grace_ms": 1000})
    with with_subprocess(cluster, words) as (first, subprocess_runs):
        work = begin(cluster, "render", "render", {"timeout": "1s"})
        with running_app(cluster, words) as second:
            await_next_attempt(cluster, "render", first)
            assert work.result(PATIENCE) == second.pid
            wait_until(lambda: not subprocess_runs(), 10, "the end of the subprocess")


@pytest.mark.full
def test_abandoned_code_ends_no_process_and_its_run_fails(request, cluster):
    cluster.start({"worker.app.on_stuck": "abandon", "worker.app.stop_timeout_ms": 100})
    with running_app(cluster, command(request, "python", "attempts")) as app:
        with pytest.raises(holdfast.TaskFailed, match="timeout"):
            begin(cluster, "job", "job", {}).result(PATIENCE)
        assert app.alive()


def resolve_call(cluster):
    def resolve(call):
        words = (
            f"op resolve {call.operation_id} --succeeded --result 1 -r test --evidence seen --revision {call.revision}"
        )
        argv = cluster.command(*words.split(), settings={"postgres.dsn": cluster.boss_dsn})
        return subprocess.run(argv, check=False).returncode == 0  # the pod may have changed the revision

    query = "SELECT operation_id, revision FROM holdfast.tool_operations WHERE status = 'unknown'"
    wait_until(lambda: any(map(resolve, cluster.db.sql(query))), PATIENCE, "the unknown call")
    wait_until(lambda: cluster.db.sql("SELECT 1 FROM holdfast.rollbacks"), PATIENCE, "the rollback")


def await_undo(cluster, task_id):
    """Skips the time for which the ledger waits after the function has been lost."""

    def released():
        cluster.db.sql("UPDATE holdfast.lingering_calls SET expires_at = now()")
        return "released" in notes(cluster, task_id)

    assert notes(cluster, task_id) == ["call 1"]
    wait_until(released, PATIENCE, "the undo")
    assert notes(cluster, task_id) == ["call 1", "released"]


@pytest.mark.full
@pytest.mark.parametrize("language", LANGUAGES)
def test_a_tool_function_that_holds_up_an_undo_ends_its_process(request, cluster, language):
    words = command(request, language, "attempts")
    cluster.start({"tool.slow.kind": "worker", "tool.slow.timeout_ms": 1000, "pool.grace_ms": 1000})
    with running_app(cluster, words) as first:
        begin(cluster, "undone", "order")
        resolve_call(cluster)
        with running_app(cluster, words):
            cluster.db.sql("UPDATE holdfast.lingering_calls SET since = since - interval '10 min'")
            assert first.wait(PATIENCE) == STUCK_STATUS
            await_undo(cluster, "order")


@pytest.mark.full
def test_an_undo_waits_for_the_timeout_of_a_tool_function_whose_pod_has_stopped(request, cluster):
    words = command(request, "python", "attempts")
    cluster.settings["worker.app.on_stuck"] = "abandon"
    pod = cluster.start({"tool.slow.kind": "worker", "tool.slow.timeout_ms": 300000, "pool.grace_ms": 100})
    with running_app(cluster, words) as first:
        begin(cluster, "undone", "order")
        pod.signal(signal.SIGTERM)
        assert pod.wait(PATIENCE) == 0
        assert cluster.db.sql("SELECT 1 FROM holdfast.lingering_calls WHERE expires_at > now() + interval '3 min'")
        cluster.start()
        with running_app(cluster, words):
            resolve_call(cluster)
            time.sleep(1)  # ten dispatch intervals
            first.kill()
            await_undo(cluster, "order")
