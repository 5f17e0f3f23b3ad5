"""Code in a connected worker that does not stop neither holds its run for ever nor overlaps the next attempt."""

import contextlib
import os
import re
import shutil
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
        yield made


def await_next_attempt(cluster, task_id, first):
    query = """SELECT 1 FROM holdfast.worker_leases l JOIN holdfast.agent_runs r USING (run_id)
        WHERE r.task_id = %s AND l.epoch > 1"""
    wait_until(lambda: cluster.db.sql(query, task_id), PATIENCE, "the next attempt")
    assert first.wait(1) is not None  # its socket closes just before it can be reaped
    assert "would overlap its next attempt" in first.log.read_text()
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


@pytest.mark.full
@pytest.mark.parametrize("end", ["SIGKILL", "SIGTERM"])
@pytest.mark.parametrize("language", LANGUAGES)
def test_a_process_that_loses_its_pod_exits_before_the_next_attempt(request, cluster, language, end):
    words, pod = command(request, language, "attempts"), cluster.start({"pool.grace_ms": 100})
    with with_subprocess(cluster, words) as (first, subprocess_runs), contextlib.ExitStack() as others:
        work = begin(cluster, "long", "orphan")
        idle = others.enter_context(running_app(cluster, words))
        cluster.socket = cluster.socket.with_name("other.sock")
        cluster.start({"worker.app.listen": cluster.socket})
        with running_app(cluster, words) as second:
            pod.signal(signal.Signals[end])
            await_next_attempt(cluster, "orphan", first)
            assert (work.result(PATIENCE), first.wait(PATIENCE)) == (second.pid, STUCK_STATUS)
            assert idle.alive()
            wait_until(lambda: not subprocess_runs(), 10, "the end of the subprocess")


@pytest.mark.full
@pytest.mark.parametrize("language", LANGUAGES)
def test_a_process_whose_code_stops_in_time_keeps_its_subprocesses(request, cluster, language):
    def is_watched():
        found = False
        for path in Path("/proc").glob("[0-9]*/cmdline"):
            with contextlib.suppress(OSError):
                found |= path.read_bytes().endswith(b"\0holdfast\0%d\0" % app.pid)
        return found

    pod = cluster.start({"lease.ttl_ms": 20000})
    with with_subprocess(cluster, command(request, language, "attempts")) as (app, subprocess_runs):
        begin(cluster, "long", "late")
        pod.signal(signal.SIGKILL)
        wait_until(is_watched, PATIENCE, "the shell that would end them")
        unblock(cluster, "late")
        wait_until(lambda: not is_watched(), PATIENCE, "the end of that shell")
        assert subprocess_runs()


def test_every_sdk_ends_subprocesses_with_the_same_script():
    files = ["python/src/holdfast/_worker/_watchdog.py", "typescript/src/worker/watchdog.ts", "go/subprocesses.go"]
    files += ["java/src/main/java/holdfast/internal/Subprocesses.java"]
    scripts = [re.search(r"trap .*\$last; do .*?done", (ROOT / "sdk" / f).read_text(), re.DOTALL)[0] for f in files]
    assert len({tuple(script.split()) for script in scripts}) == 1


@pytest.mark.full
def test_a_stuck_process_finishes_its_other_work_and_exits(request, cluster):
    words = command(request, "python", "attempts")
    pod = cluster.start({"worker.app.stop_timeout_ms": 4000})
    with running_app(cluster, words) as first:
        other, job = begin(cluster, "long", "other"), begin(cluster, "job", "job", {})
        pod.await_events("attempt.stuck", PATIENCE)
        with running_app(cluster, words) as second:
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
    with with_subprocess(cluster, words) as (first, subprocess_runs):
        work = begin(cluster, "render", "render", {"timeout": "1s"})
        with running_app(cluster, words) as second:
            await_next_attempt(cluster, "render", first)
            assert work.result(PATIENCE) == second.pid
            wait_until(lambda: not subprocess_runs(), 10, "the end of the subprocess")


@contextlib.contextmanager
def frozen(pid):
    """Like a paused container, it includes Python's watchdog process."""
    pids = [pid]
    for status in Path("/proc").glob("[0-9]*/status"):
        with contextlib.suppress(OSError):
            if f"\nPPid:\t{pid}\n" in status.read_text():
                pids.append(int(status.parent.name))
    with contextlib.ExitStack() as stack:
        for each in pids:
            os.kill(each, signal.SIGSTOP)
            stack.callback(os.kill, each, signal.SIGCONT)
        yield


@pytest.mark.full
@pytest.mark.parametrize("language", LANGUAGES)
def test_a_frozen_process_keeps_its_run_and_then_shuts_down_gracefully(request, cluster, language):
    words, pod = command(request, language, "attempts"), cluster.start({"worker.app.stop_timeout_ms": 4000})
    in_background = [*(word for word in words if word not in ("-m", "holdfast")), "background"]
    with running_app(cluster, in_background) as first, contextlib.ExitStack() as others:
        # Node.js may be computing, so it is evicted only after the step's timeout.
        work = begin(cluster, "long", "frozen", {"timeout": "5s"} if language == "typescript" else None)
        with frozen(first.pid):
            pod.await_events("worker.evicted", PATIENCE)
            second = others.enter_context(running_app(cluster, words))
            time.sleep(5)  # a pod that trusted exit_ms would now start the next attempt before the exit
        await_next_attempt(cluster, "frozen", first)
        assert "shutting down" in first.log.read_text()
        assert (work.result(PATIENCE), first.wait(PATIENCE)) == (second.pid, STUCK_STATUS)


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
    cluster.start({"tool.slow.kind": "worker", "tool.slow.timeout_ms": 1000})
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


@pytest.mark.full
@pytest.mark.parametrize(("end", "live_ms"), [("SIGKILL", 1000), ("SIGTERM", 0)])  # claimed by the commit, or later
@pytest.mark.parametrize("language", LANGUAGES)
def test_a_tool_function_that_loses_its_pod_ends_before_its_undo(request, cluster, language, end, live_ms):
    words = command(request, language, "attempts")
    cluster.settings |= {"tool.slow.kind": "worker", "tool.slow.timeout_ms": 5000, "dispatch.claim_ttl_ms": 6000}
    pod = cluster.start({"pool.grace_ms": 100, "pool.live_ms": live_ms})
    with running_app(cluster, words) as first:
        begin(cluster, "undone", "order")
        wait_until(lambda: cluster.db.sql("SELECT 1 FROM holdfast.lingering_calls"), PATIENCE, "the report")
        assert cluster.db.sql("SELECT 1 FROM holdfast.tool_operations WHERE status = 'dispatching'")
        pod.signal(signal.Signals[end])
        assert first.wait(PATIENCE) == STUCK_STATUS
        assert cluster.db.sql("SELECT 1 FROM holdfast.lingering_calls WHERE expires_at > now()")
    cluster.start()
    with running_app(cluster, words):
        resolve_call(cluster)
        await_undo(cluster, "order")


SAGA = """
import os, holdfast
from attempts import app, release, slow

@app.task
async def order(ctx):
    undo = {"undo": holdfast.Undo(release, ctx.task_id)} if "UNDO" in os.environ else {}
    await ctx.call("slow", slow, **undo)
    await ctx.rollback()
"""


@pytest.mark.full
def test_a_tool_function_that_loses_its_pod_ends_before_an_undo_that_is_deployed_later(request, cluster):
    *python, original = command(request, "python", "attempts")
    shutil.copy(original, cluster.folder)
    words = [*python, Path(cluster.folder, "saga.py")]
    words[-1].write_text(SAGA)
    cluster.settings |= {"tool.slow.kind": "worker", "tool.slow.timeout_ms": 1000}
    pod = cluster.start({"pool.grace_ms": 100})
    with running_app(cluster, words):
        begin(cluster, "order", "order")
        wait_until(lambda: cluster.db.sql("SELECT 1 FROM holdfast.lingering_calls"), PATIENCE, "the report")
        pod.signal(signal.SIGKILL)
        pod.wait(PATIENCE)
        cluster.start()
        with running_app(cluster, words, UNDO="1"):
            resolve_call(cluster)
            wait_until(lambda: "released" in notes(cluster, "order"), PATIENCE, "the undo")
            time.sleep(0.5)  # a function that still executes would write again
            assert notes(cluster, "order") == ["call 1", "released"]


@pytest.mark.full
def test_a_tool_function_that_is_safe_to_repeat_outlives_its_pod(request, cluster):
    cluster.settings |= {"tool.slow.kind": "worker", "tool.slow.capability": "safe_to_repeat"}
    pod = cluster.start({"lease.ttl_ms": 6000, "lease.heartbeat_timeout_ms": 2000})
    with running_app(cluster, command(request, "python", "attempts")) as app:
        begin(cluster, "called", "order")
        pod.signal(signal.SIGKILL)
        time.sleep(4)  # beyond the time for which a step may go on
        assert app.alive()
        unblock(cluster, "order")
