"""Services, builds and slots of the workers that share a pod."""

import contextlib
import shutil
import urllib.request

import pytest

from tests.lib.certificates import certificates  # noqa: F401
from tests.lib.stack import free_port, wait_until
from tests.sdk.cluster import PATIENCE, with_worker
from tests.sdk.connecting import begin, running_app, unblock, with_socket
from tests.sdk.fleet import add_pod, all_notes, status, with_balancer, workers
from tests.sdk.languages import LANGUAGES, command, worker
from tests.sdk.local import await_output
from tests.sdk.remote import TOKEN, serving

pytestmark = pytest.mark.timeout(900)


@pytest.fixture(scope="module")
def words(request):
    return command(request, "python", "fleet")


@pytest.fixture(scope="module")
def site(new_site, tmp_path_factory):
    with new_site(tmp_path_factory.mktemp("registry"), with_balancer) as made:
        made.settings |= {"pool.live_ms": 0, "handler.a_nap.kind": "worker", "handler.a_nap.timeout_ms": 200000}
        add_pod(made)
        yield made


def page(pod, path):
    with contextlib.suppress(OSError), urllib.request.urlopen(f"http://{pod.admin_address()}{path}") as response:
        return response.read().decode()
    return None


def test_services_share_an_address_and_call_each_other(site, words):
    wait_until(lambda: page(site.pods[0], "/readyz") is not None, PATIENCE, "readiness without a worker")
    with serving(site, words, PREFIX="a") as first:
        running = begin(site, "a_step", "running", {})
        with serving(site, words, PREFIX="b") as second:
            assert site.client.submit("b_nap", {}).result(PATIENCE) == second.pid
            unblock(site, "across")
            assert site.client.submit("a_call", {"tool": "b_send"}, task_id="across").result(PATIENCE) == second.pid
        unblock(site, "running")
        assert running.result(PATIENCE) == first.pid


def test_builds_serve_side_by_side_and_a_run_returns_to_one_that_can_replay_it(site, words, tmp_path):
    changed = shutil.copy(words[-1], tmp_path)
    with open(changed, "a") as file:
        file.write("CHANGED = True\n")
    with serving(site, words, PREFIX="c") as old:
        waiting = site.client.submit("c_versioned", task_id="versioned")
        site.until("EXISTS (SELECT FROM holdfast.agent_runs WHERE wait_signal = 'go')")
        with serving(site, [*words[:-1], changed], PREFIX="c", EXTRA="added") as new:
            assert site.client.submit("added").result(PATIENCE) == new.pid
            site.client.signal("versioned", "go")
            assert waiting.result(PATIENCE) == old.pid


def assert_backlog_stays_ready(site, prefix, slots):
    """Returns the submissions by task ID, and a function that counts those that have begun."""
    work = {f"{prefix}{n}": site.client.submit(f"{prefix}_step", {}, task_id=f"{prefix}{n}") for n in range(8)}

    def begun():
        return sum(bool(all_notes(site, task_id)) for task_id in work)

    wait_until(lambda: begun() >= slots, PATIENCE, "full slots")
    site.until(f"(SELECT count(*) FROM holdfast.ready WHERE handler = '{prefix}_step') = {8 - slots}")
    assert begun() == slots
    return work, begun


def finish_all(site, work):
    for task_id in work:
        unblock(site, task_id)
    return {submission.result(PATIENCE) for submission in work.values()}


@pytest.mark.full_except("python")
@pytest.mark.parametrize("language", LANGUAGES)
def test_an_added_worker_gets_the_backlog(request, site, language):
    words, names = command(request, language, "fleet"), {"PREFIX": language, "HOLDFAST_WORKER_SERVICE": language}
    with serving(site, words, HOLDFAST_WORKER_SLOTS="2", **names) as first:
        work, begun = assert_backlog_stays_ready(site, language, 2)
        with serving(site, words, HOLDFAST_WORKER_SLOTS="3", **names) as second:
            wait_until(lambda: begun() == 5, PATIENCE, "the new slots")

            def listed():
                return sorted((w["slots"], w["runs"]) for w in workers(site) if w["service"] == language)

            wait_until(lambda: listed() == [(2, 2), (3, 3)], PATIENCE, "the report", every=1)
            assert f":{second.pid}, serving on p1" in status(site)
            assert finish_all(site, work) == {first.pid, second.pid}


@pytest.mark.full
def test_the_slots_of_processes_that_the_pod_starts(request, new_site, tmp_path):
    line = "PREFIX=s HOLDFAST_WORKER_SLOTS=2 " + worker(request, "python", "fleet")
    with new_site(tmp_path, with_worker, line) as site:
        site.start({"worker.app.processes": 2})
        assert len(finish_all(site, assert_backlog_stays_ready(site, "s", 4)[0])) == 2


@pytest.mark.full
@pytest.mark.parametrize(
    ("environment", "problem"),
    [
        ({"HOLDFAST_WORKER_SERVICE": "other"}, "of service other declares d_call, which belongs to service owner"),
        ({"HOLDFAST_WORKER_SERVICE": "two words"}, "invalid service name"),
        ({"HOLDFAST_WORKER_SLOTS": "many"}, "invalid number of slots"),
    ],
)
def test_a_refusal_says_why_and_leaves_the_other_service_alone(site, words, environment, problem):
    with serving(site, words, PREFIX="d", HOLDFAST_WORKER_SERVICE="owner") as owner:
        with running_app(site, words, None, PREFIX="d", HOLDFAST_WORKER_TOKEN=TOKEN, **environment) as refused:
            assert refused.wait(PATIENCE) == 2 and problem in refused.log.read_text()
        assert site.client.submit("d_nap", {}).result(PATIENCE) == owner.pid


@pytest.mark.full
@pytest.mark.parametrize("development", ["false", "true"])
def test_a_sidecar_keeps_an_early_task_for_its_first_application(new_site, tmp_path, words, development):
    with new_site(tmp_path, with_socket) as site:
        pod = site.start({"pod.development": development, "admin.listen": "127.0.0.1:0"})
        early = site.client.submit("e_nap", {})
        wait_until(lambda: any("handler" in event for event in pod.events("pod.waiting")), PATIENCE, "the record")
        assert development == "true" or page(pod, "/readyz") is None
        with running_app(site, words, PREFIX="e") as app:
            assert early.result(PATIENCE) == app.pid


@pytest.mark.full
def test_tokens_rotate_and_failed_handshakes_are_reported(request, new_site, tmp_path, words):
    files, tokens = request.getfixturevalue("certificates"), tmp_path / "tokens"
    tokens.write_text(f"the-previous-token\n# {TOKEN}\n")
    with new_site(tmp_path, with_socket) as site:
        site.socket, both = f"tls://127.0.0.1:{free_port()}", files / "good.both"
        options = {"listen": site.socket, "token_file": tokens, "cert_file": both, "key_file": both}
        pod = site.start({"admin.listen": "127.0.0.1:0"} | {f"worker.app.{k}": v for k, v in options.items()})
        with running_app(site, words, None, PREFIX="t"):
            assert "TLS handshake failed" in pod.await_events("worker.not_authenticated", PATIENCE)[0]["detail"]
        trust = {"HOLDFAST_WORKER_CA_FILE": str(files / "ca.pem"), "HOLDFAST_WORKER_TOKEN": TOKEN}
        with running_app(site, words, None, PREFIX="t", **trust) as app:
            await_output(app, "check HOLDFAST_WORKER_TOKEN")
            tokens.write_text(f"\ufeff{TOKEN} \r\n\r\nthe-previous-token")
            await_output(app, "is serving")
        values = dict(
            line.split() for line in page(pod, "/metrics").splitlines() if line.startswith("holdfast_worker_")
        )
        assert float(values['holdfast_worker_handshakes_failed_total{worker="app"}']) >= 2
        assert (
            float(values['holdfast_worker_certificate_expiry_timestamp_seconds{worker="app"}']) > tokens.stat().st_mtime
        )
