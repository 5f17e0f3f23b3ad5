"""In every SDK: an application connects to a pod, stops gracefully, reconnects, and never runs two attempts at once."""

import contextlib
import json
import re
import shlex
import signal
import urllib.request

import pytest

from tests.lib.deployment import execute
from tests.lib.stack import free_port, wait_until
from tests.sdk.cluster import PATIENCE, ROOT
from tests.sdk.connecting import begin, notes, running_app, unblock, with_socket
from tests.sdk.languages import PYTHON_BY_DEFAULT, command
from tests.sdk.local import await_output

pytestmark = pytest.mark.timeout(600)


@pytest.fixture(scope="module", params=PYTHON_BY_DEFAULT)
def language(request):
    return request.param


@pytest.fixture(scope="module")
def words(request, language):
    return command(request, language, "attempts")


def as_script(words):
    return [word for word in words if word not in ("-m", "holdfast")]


@pytest.fixture(scope="module")
def cluster(new_site, words, tmp_path_factory):
    with new_site(tmp_path_factory.mktemp("connected"), with_socket) as made:
        made.settings |= {"tool.slow.kind": "worker", "tool.slow.timeout_ms": 120000}
        made.start()
        yield made


def epoch(cluster, task_id):
    query = (
        "SELECT l.epoch FROM holdfast.worker_leases l JOIN holdfast.agent_runs r USING (run_id) WHERE r.task_id = %s"
    )
    return cluster.db.sql(query, task_id)[0].epoch


def test_a_stopping_process_finishes_its_work_and_a_stopped_worker_keeps_a_run_whose_code_goes_on(cluster, words):
    in_background = [*as_script(words), "background"]
    with running_app(cluster, words) as first:
        work = begin(cluster, "neighbour", "graceful")
        wait_until(lambda: {"call 1", "step"} == set(notes(cluster, "graceful")), PATIENCE, "the call and the step")
        first.signal(signal.SIGTERM)
        with running_app(cluster, in_background) as web:
            unblock(cluster, "graceful")
            assert work.result(PATIENCE) == [first.pid, first.pid]
            assert first.wait(PATIENCE) in (0, 143), first.tail()  # 143 is the JVM's

            kept = begin(cluster, "long", "kept")
            web.process.stdin.write(b"\n")
            web.process.stdin.flush()
            await_output(web, "worker stopped")
            assert "connected: true" in web.log.read_text().lower()
            with running_app(cluster, words) as last:
                await_output(web, "task kept was told to stop")
                assert epoch(cluster, "kept") == 1
                unblock(cluster, "kept")
                assert kept.result(PATIENCE) == last.pid


def test_without_a_pod_or_a_socket_a_released_entry_point_still_exits(language, words, tmp_path):
    if language == "typescript":
        pytest.skip("serve() connects only on request")
    assert "a pod must start this" in execute(words, 2, cwd=tmp_path).stderr


@pytest.mark.full
def test_a_refused_process_says_why_and_exits(cluster, words):
    cluster.pods[-1].await_events("worker.listening", PATIENCE)  # it handles SIGTERM by then
    cluster.pods[-1].signal(signal.SIGTERM)
    assert cluster.pods[-1].wait(PATIENCE) == 0
    with running_app(cluster, words, until=None, HOLDFAST_WORKER_SERVICE="shop") as app:
        await_output(app, "waiting for a pod")
        cluster.start({"tool.misspelt.kind": "worker", "tool.misspelt.service": "shop", "pod.development": "false"})
        assert app.wait(PATIENCE) == 2
        assert "does not declare misspelt" in app.log.read_text()


@pytest.mark.full
@pytest.mark.parametrize("started_by", ["itself", "pod"])
def test_the_web_server_of_the_guide(new_site, request, language, started_by, tmp_path):
    def healthy():
        with contextlib.suppress(OSError), urllib.request.urlopen(f"http://127.0.0.1:{port}", timeout=10) as response:
            return response.read() in (b"", b"connected", b"connected: true")

    port, cluster = free_port(), new_site(tmp_path, with_socket)
    request.addfinalizer(cluster.finish)
    own, words = started_by == "itself", command(request, language, "web")
    web = ["env", f"PORT={port}", *map(str, as_script(words) if own else words)]
    settings = {} if own else {"worker.app.listen": "", "worker.app.command": "exec " + shlex.join(web)}
    pod = cluster.start(settings)
    with running_app(cluster, web) if own else contextlib.nullcontext(pod) as owner:
        wait_until(healthy, PATIENCE, "the web server")
        assert cluster.client.submit("greet", {"name": "Ada"}).result(PATIENCE) == "Hello Ada"
        if not own:  # a second process, which asks for the same port
            replay = execute(cluster.command("replay", "--json", settings=settings))
            assert json.loads(replay.stdout)["diverged"] == 0
        owner.signal(signal.SIGTERM)
        assert owner.wait(50) in (0, 143), owner.tail()  # within the grace period


def test_the_guide_shows_these_applications():
    sources = ["apps/web.py", "apps/web.mjs", "go/web/main.go", "java/apps/Web.java"]
    text = " ".join(" ".join((ROOT / "tests/sdk" / name).read_text().split()) for name in sources)
    examples = re.findall(
        r"```(?:python|ts|go|java)\n(.*?)```", (ROOT / "docs/guides/workers.md").read_text(), re.DOTALL
    )
    assert len(examples) == 4 and all(" ".join(example.split()) in text for example in examples)
