"""The pod's side of workers that connect: builds, pauses, crashes, and the socket itself."""

import json
import signal
import socket
import stat
import subprocess

import psycopg
import pytest

import holdfast
from tests.lib.deployment import execute
from tests.lib.pod import Pod
from tests.lib.stack import wait_until
from tests.sdk.cluster import PATIENCE
from tests.sdk.connecting import await_event, begin, notes, running_app, unblock, with_socket
from tests.sdk.languages import command
from tests.sdk.local import await_output, local_client, up

pytestmark = pytest.mark.timeout(600)


@pytest.fixture(scope="module")
def words(request):
    return command(request, "python", "hosted")


@pytest.fixture(scope="module")
def cluster(new_site, tmp_path_factory):
    with new_site(tmp_path_factory.mktemp("socket"), with_socket) as made:
        made.settings |= {"dispatch.claim_ttl_ms": 5000}
        made.start().await_events("worker.listening", PATIENCE)
        yield made


@pytest.mark.full
def test_a_new_build_takes_over_without_interrupting_a_step_and_the_old_one_returns(cluster, words):
    with running_app(cluster, words) as old:
        running = begin(cluster, "long", "running")
        with running_app(cluster, words, EXTRA="added") as new:
            assert cluster.client.submit("added").result(PATIENCE) == new.pid
            unblock(cluster, "running")
            assert running.result(PATIENCE) == old.pid
            await_output(old, "gets no work")
            assert cluster.client.submit("pid").result(PATIENCE) == new.pid
        assert cluster.client.submit("pid").result(PATIENCE) == old.pid


@pytest.mark.full
def test_the_next_attempt_waits_for_code_that_cannot_be_interrupted(cluster, words):
    with running_app(cluster, words) as app:
        job = begin(cluster, "job", "job", {})
        await_output(app, "task job was told to stop")
        assert notes(cluster, "job") == ["1 false"]
        unblock(cluster, "job")
        assert job.result(PATIENCE) == app.pid
        assert notes(cluster, "job") == ["1 false", "2 true"]


@pytest.mark.full
def test_a_paused_process_keeps_its_work_and_a_call_that_it_had_not_entered_is_sent_again(cluster, words):
    with running_app(cluster, words) as app:
        step, call = begin(cluster, "long", "paused"), begin(cluster, "welcome", "late")
        app.freeze()
        await_event(cluster, "worker.unresponsive", app)
        wait_until(lambda: "does not respond" in execute(cluster.command("status")).stdout, PATIENCE, "the finding")
        with running_app(cluster, words) as other:
            assert {cluster.client.submit("pid").result(PATIENCE) for _ in range(6)} == {other.pid}
            unblock(cluster, "paused")
            unblock(cluster, "late")
            app.signal(signal.SIGCONT)
            assert (step.result(PATIENCE), call.result(PATIENCE)) == (app.pid, None)
            assert notes(cluster, "late") == ["waiting", "sent by attempt 2"]


@pytest.mark.full
def test_a_python_process_that_exits_drains_while_executors_still_work(cluster, words):
    with running_app(cluster, [word for word in words if word not in ("-m", "holdfast")]) as app:
        work = begin(cluster, "pooled", "pooled")
        app.process.stdin.close()
        unblock(cluster, "pooled")
        assert work.result(PATIENCE) == app.pid
        assert app.wait(PATIENCE) == 0


@pytest.mark.full
def test_an_option_that_needs_a_kill_is_refused_by_name(cluster, words):
    with running_app(cluster, words, until=None, NEEDS_KILL="1") as app:
        assert app.wait(PATIENCE) == 2
        assert "absent_is_final_after_ms needs a worker that the pod can kill" in app.log.read_text()
    for option in "heartbeat_timeout_ms", "processes":
        refused = execute(cluster.command("run", settings={f"worker.app.{option}": 200}), 2)
        assert f"{option} needs command" in refused.stderr
    production = {"pod.development": "false", "lease.takeover_grace_ms": 750}
    assert "takeover_grace_ms needs a worker" in execute(cluster.command("run", settings=production), 2).stderr


@pytest.mark.full
def test_the_socket_is_private_and_replaces_no_other_file(cluster):
    assert stat.S_IMODE(cluster.socket.stat().st_mode) == 0o600
    file = cluster.socket.with_name("file")
    file.write_text("data")
    for path, problem in (cluster.socket, "a pod is listening"), (file, "not a socket"), ("/" + "x" * 107, "107 bytes"):
        assert problem in execute(cluster.command("run", settings={"worker.app.listen": path}), 2).stderr
    assert file.read_text() == "data"
    assert cluster.socket.is_socket()


@pytest.mark.full
@pytest.mark.parametrize("line", ["GET / HTTP/1.1", "0 hello {", '0 hello {"protocol":2}', '0 hello {"protocol":3}'])
def test_an_invalid_greeting_ends_only_its_connection(cluster, line):
    with socket.socket(socket.AF_UNIX) as peer:
        peer.connect(str(cluster.socket))
        peer.sendall(f"{line}\n".encode())
        [reply] = peer.makefile().readlines()
    assert json.loads(reply.removeprefix("0 refused "))["detail"].startswith("worker app ")
    assert cluster.pods[-1].alive()


@pytest.mark.full
def test_replay_waits_for_the_application_to_connect(cluster, words):
    with running_app(cluster, words):
        begin(cluster, "welcome", "open")
    path = cluster.socket.with_name("replay.sock")
    with running_app(cluster, ["env", f"HOLDFAST_WORKER_SOCKET={path}", *words], until=None):
        report = json.loads(execute(cluster.command("replay", "--json", settings={"worker.app.listen": path})).stdout)
    assert (report["checked"], report["diverged"]) == (1, 0)


@pytest.mark.full
def test_an_application_finds_up_and_its_database(build, project, words, monkeypatch):
    monkeypatch.delenv("DATABASE_URL", raising=False)
    script = [word for word in words if word not in ("-m", "holdfast")]
    app = Pod("app", project / "app.log").launch(script, {"D": str(project)}, stdin=subprocess.PIPE)
    try:
        await_output(app, "holdfast up")
        with up(build, "--set", "api.listen=127.0.0.1:0") as stack, local_client() as client:
            await_output(stack, "is serving")
            with psycopg.connect(holdfast.database_url()) as connection:
                connection.execute("CREATE TABLE orders (id int)")
                connection.execute("SELECT holdfast_v1.enqueue(task_id => 'first', handler => 'pid', input => '{}')")
            assert client.submit("pid").result(PATIENCE) == app.process.pid
        assert not (project / ".holdfast").exists()
    finally:
        app.kill()
        app.process.stdin.close()
