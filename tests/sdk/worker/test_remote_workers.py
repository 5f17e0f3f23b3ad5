"""Workers over TCP: tokens, TLS, clocks, and connections that end without proof that the worker has stopped."""

import contextlib
import json
import os
import select
import signal
import socket
import subprocess
import sys
import time

import pytest

from tests.lib.certificates import certificates  # noqa: F401
from tests.lib.deployment import execute
from tests.lib.stack import SHARED_KAFKA, wait_until
from tests.sdk.cluster import PATIENCE, ROOT, run
from tests.sdk.connecting import begin, notes, running_app, unblock, with_socket
from tests.sdk.languages import LANGUAGES, command
from tests.sdk.local import await_output
from tests.sdk.remote import PRODUCTION, TOKEN, listen, serving

pytestmark = pytest.mark.timeout(1800)
DECLARED = {"defaults": "0.7"}


@pytest.fixture
def cluster(new_site, tmp_path):
    with new_site(tmp_path, with_socket) as made:
        yield made


@pytest.mark.full_except("python")
@pytest.mark.parametrize("language", LANGUAGES)
def test_a_worker_checks_the_certificate_presents_its_token_and_drains(request, cluster, language, tmp_path):
    words, files = command(request, language, "attempts"), request.getfixturevalue("certificates")
    served, trust = tmp_path / "pod.pem", {"HOLDFAST_WORKER_CA_FILE": str(files / "ca.pem")}
    served.write_text((files / "name.both").read_text())
    cluster.settings |= {"tool.slow.kind": "worker", "tool.slow.timeout_ms": 120000}
    pod = listen(cluster, "tls://127.0.0.1", cert_file=served, key_file=served)
    with running_app(cluster, words, None, HOLDFAST_WORKER_TOKEN=TOKEN.upper(), **trust) as app:
        await_output(app, "waiting for a pod")
        assert "HOLDFAST_WORKER_TOKEN" not in app.log.read_text()
        (tmp_path / "new.pem").write_text((files / "good.both").read_text())
        (tmp_path / "new.pem").replace(served)
        await_output(app, "check HOLDFAST_WORKER_TOKEN")
    assert not pod.events("worker.authenticated")
    with serving(cluster, words, **trust) as app:
        large = {"card": "é€" * 100_000}
        failed = {"task_id": "t", "run_id": "r", "handler": "h", "input": large, "failure": {"reason": "r"}}
        assert cluster.client.submit("hook", failed).result(PATIENCE) == ["t", "h", large, "r"]
        work = begin(cluster, "neighbour", "graceful")
        wait_until(lambda: len(set(notes(cluster, "graceful"))) == 2, PATIENCE, "the call and the step")
        app.signal(signal.SIGTERM)
        pod.await_events("worker.draining", PATIENCE)
        unblock(cluster, "graceful")
        assert app.wait(PATIENCE) in (0, 143), app.tail()
    with serving(cluster, words, **trust):
        assert work.result(PATIENCE) == [app.pid, app.pid]


def connect(cluster):
    return socket.create_connection(("127.0.0.1", cluster.port), PATIENCE)


def assert_closed_in_silence(peer):
    with contextlib.suppress(ConnectionResetError):
        assert peer.recv(1) == b""


@contextlib.contextmanager
def scripted_worker(cluster, skew_ms=0):
    """Yields a function that returns the body of the pod's next message with a verb."""

    def send(verb, id=0, **body):
        if verb != "hello":
            body["now_ms"] = int(time.time() * 1000) + skew_ms
        peer.sendall(f"{id} {verb} {json.dumps(body)}\n".encode())

    def expect(wanted):
        for id, verb, body in (line.split(" ", 2) for line in lines):
            if verb == wanted:
                return json.loads(body)
            if verb == "offer":
                send("ready", id)
            else:
                send("resumed" if verb == "resume" else "pong")
        raise AssertionError(f"the connection ended before {wanted}")

    with connect(cluster) as peer, peer.makefile() as lines:
        send("token", token=TOKEN)
        tasks, tools = {"task": DECLARED}, {"tool": DECLARED | {"timeout_ms": 100_000}}
        send("hello", protocol=3, build="b", connection=1, last_id=0, tasks=tasks, tools=tools)
        expect("serving")
        yield expect


@pytest.mark.full
def test_connections_without_the_token_get_nothing_and_are_limited(cluster):
    listen(cluster)
    tokens = [f"0 token {json.dumps({'token': token})}\n" for token in ("", None, TOKEN[:-1], TOKEN + "x")]
    for text in ["GET / HTTP/1.1\r\n", '0 hello {"protocol":3}\n', "0 token {\n", "\n", "x" * 1024, *tokens]:
        with connect(cluster) as peer:
            peer.sendall(text.encode())
            assert_closed_in_silence(peer)
    with contextlib.ExitStack() as stack:
        idle = [stack.enter_context(connect(cluster)) for _ in range(70)]
        with scripted_worker(cluster):
            assert len(select.select(idle, [], [], 0)[0]) >= 7
        for peer in idle:
            assert_closed_in_silence(peer)


@pytest.mark.full
def test_a_deadline_is_given_by_the_clock_of_the_worker(cluster):
    listen(cluster)
    with scripted_worker(cluster, skew_ms=-3_600_000) as expect:
        cluster.client.submit("plan", {"steps": [{"tool": "tool", "id": "a", "request": {}}]})
        assert -PATIENCE < expect("invoke")["start_before_ms"] / 1000 - (time.time() - 3600) <= 100


@pytest.mark.full
def test_the_pod_keeps_the_runs_of_a_closed_connection_for_a_lease(cluster):
    cluster.settings |= PRODUCTION
    listen(cluster)
    with scripted_worker(cluster) as expect:
        cluster.client.submit("task")
        assert "sent_ms" not in expect("start")
        closed = time.monotonic()
    with scripted_worker(cluster) as expect:
        expect("start")
        assert time.monotonic() - closed > PRODUCTION["lease.ttl_ms"] / 1000
        cluster.pods[-1].kill()  # a shutdown would wait for this run too


@pytest.mark.parametrize(
    ("options", "problem"),
    [
        ({"listen": "tcp://0.0.0.0:7400"}, "allow_plaintext"),
        ({"listen": "tcp://[::]:7400"}, "allow_plaintext"),
        ({"listen": "tcp://0.0.0.0:7400", "allow_plaintext": "true"}, None),
        ({"listen": "tcp://[::1]:7400"}, None),
        ({"listen": "tls://127.0.0.1:7400"}, "needs cert_file"),
        ({"listen": "tcp://127.0.0.1:7400", "token": "short"}, "16 to 256"),
        *[({"listen": text}, "listen must be") for text in ("127.0.0.1:1", "tcp://", "tcp://:1", "tcp://[::1]:65536")],
    ],
)
def test_the_address_is_checked(build, options, problem):
    sets = [f"--set=worker.app.{name}={value}" for name, value in ({"token": TOKEN} | options).items()]
    done = execute([f"{build}/cli/holdfast-test", "config", "print", *sets], 2 if problem else 0)
    assert (problem or "") in done.stderr and TOKEN not in done.stdout


def test_python_imports_without_the_functions_that_windows_lacks():
    remove = "del os.fork, os.register_at_fork, os.killpg, select.poll, signal.SIGKILL, socket.AF_UNIX"
    program = f"import asyncio, os, select, signal, socket; {remove}; import holdfast.testing; print('imported')"
    assert run(sys.executable, "-c", program, cwd=ROOT / "sdk/python/src") == "imported\n"


@pytest.mark.go
@pytest.mark.full
@pytest.mark.parametrize("system", ["darwin", "windows"])
def test_go_compiles_for_other_systems(system):
    assert run("go", "build", ".", cwd=ROOT / "sdk/go", env=os.environ | {"GOOS": system}, timeout=1500) == ""


@pytest.mark.full
@pytest.mark.parametrize("selection", [*LANGUAGES, "image"])
def test_between_network_namespaces(build, selection):
    if subprocess.call("unshare --net nft list ruleset && command -v ip socat", shell=True):
        pytest.skip("needs root, nftables, iproute2 and socat")
    inner = [sys.executable, "-m", "pytest", "-q", "tests/sdk/worker/check_namespaces.py", "-k", selection]
    env = {name: value for name, value in os.environ.items() if name != SHARED_KAFKA and "PYTEST" not in name}
    assert " passed" in run("unshare", "--net", *inner, cwd=ROOT, env=env, timeout=1500)
