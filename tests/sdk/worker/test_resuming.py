"""Steps and calls outlive the connection and the pod on which they began."""

import signal
import sys

import pytest

from tests.lib.stack import wait_until
from tests.sdk.cluster import APPS, PATIENCE
from tests.sdk.connecting import begin, running_app, unblock, with_socket
from tests.sdk.fleet import add_pod, all_notes, await_notes, status, unknown_attempts, with_balancer, workers
from tests.sdk.languages import LANGUAGES, PYTHON_BY_DEFAULT, command
from tests.sdk.local import await_output
from tests.sdk.remote import PRODUCTION, serving

pytestmark = pytest.mark.timeout(900)
ONCE = ["began", "returned"]


@pytest.fixture
def site(new_site, tmp_path):
    with new_site(tmp_path, with_balancer) as made:
        yield made


def begin_both(site, name):
    return {f"{name}-{kind}": begin(site, f"a_{kind}", f"{name}-{kind}", {}) for kind in ("step", "call")}


def let_return(site, work):
    for task_id in work:
        unblock(site, task_id)
        await_notes(site, task_id, ONCE)


def assert_done_once(site, work, app):
    for task_id, submission in work.items():
        assert (submission.result(PATIENCE), all_notes(site, task_id)) == (app.pid, ONCE)
    assert not unknown_attempts(site)


@pytest.mark.parametrize("language", LANGUAGES)
def test_work_goes_on_whichever_message_is_lost(request, site, language):
    add_pod(site)
    lost = {"step": ["save", "saved", "decide"], "call": ["offer", "ready", "invoke", "succeeded"]}
    with serving(site, command(request, language, "fleet"), PREFIX="a") as app:
        for kind, verb in ((kind, verb) for kind, verbs in lost.items() for verb in verbs):
            unblock(site, verb)
            site.balancer.lose_from = f" {verb} ".encode()
            work = site.client.submit(f"a_{kind}", {}, task_id=verb)
            assert site.balancer.losing.wait(PATIENCE), verb
            site.balancer.drop()
            assert_done_once(site, {verb: work}, app)


@pytest.mark.parametrize("language", PYTHON_BY_DEFAULT)
def test_work_moves_when_its_pod_stops_and_results_wait_for_the_next_pod(request, site, language):
    first, second = add_pod(site), add_pod(site)
    with serving(site, command(request, language, "fleet"), PREFIX="a") as app:
        work = begin_both(site, "moving")
        first.signal(signal.SIGTERM)
        assert first.wait(PATIENCE) == 0 and not first.events("pool.grace_over")
        second.await_events("lease.moved", PATIENCE)
        second.signal(signal.SIGTERM)
        assert second.wait(PATIENCE) == 0
        let_return(site, work)
        app.signal(signal.SIGTERM)  # it still delivers them
        add_pod(site)
        assert app.wait(PATIENCE) in (0, 143), app.tail()
    with serving(site, command(request, language, "fleet"), PREFIX="a"):
        assert_done_once(site, work, app)


@pytest.mark.full
@pytest.mark.parametrize("language", LANGUAGES)
def test_work_survives_the_death_of_a_sidecar(request, new_site, tmp_path, language):
    with new_site(tmp_path, with_socket) as site:
        site.settings |= {"pod.development": "false", "pod.newest_build_only": "false", "pool.live_ms": 0}
        pod = site.start()
        with running_app(site, command(request, language, "fleet"), PREFIX="a") as app:
            work = begin_both(site, "held")
            pod.kill()
            site.start().await_events("lease.moved", PATIENCE)
            let_return(site, work)
            assert_done_once(site, work, app)


@pytest.mark.full
@pytest.mark.parametrize("language", ["python", "typescript"])
def test_a_worker_that_is_frozen_past_its_lease_changes_nothing_and_is_not_ended(request, site, language):
    pod, words = add_pod(site, PRODUCTION | {"dispatch.claim_ttl_ms": 5000}), command(request, language, "fleet")
    with serving(site, words, PREFIX="a") as frozen:
        step, call = begin_both(site, "cold").values()
        frozen.freeze()
        with serving(site, words, PREFIX="a") as other:
            await_notes(site, "cold-step", ["began", "began"])
            wait_until(lambda: unknown_attempts(site), PATIENCE, "the end of the claim")
            frozen.signal(signal.SIGCONT)
            pod.await_events("lease.not_moved", PATIENCE)
            unblock(site, "cold-step")
            unblock(site, "cold-call")
            assert (step.result(PATIENCE), call.result(PATIENCE)) == (other.pid, frozen.pid)
            assert frozen.alive() and all_notes(site, "cold-call") == ONCE


@pytest.mark.full
def test_a_worker_that_stops_without_a_pod_reports_no_error_of_its_waiting_runs(request, site):
    pod = add_pod(site)
    with serving(site, command(request, "python", "fleet"), PREFIX="a") as app:
        site.client.submit("a_versioned")
        site.until("EXISTS (SELECT FROM holdfast.agent_runs WHERE wait_signal = 'go')")
        pod.signal(signal.SIGTERM)
        await_output(app, "waiting for a pod")
        app.signal(signal.SIGTERM)
        assert (app.wait(PATIENCE), pod.wait(PATIENCE)) == (0, 0) and "Traceback" not in app.log.read_text()


@pytest.mark.full
def test_code_that_does_not_stop_keeps_its_key_across_pods_and_is_listed(python_site, site):
    site.settings |= {"worker.app.stop_timeout_ms": 100}
    first, second = add_pod(site), add_pod(site)
    with serving(site, [sys.executable, APPS / "fleet.py"], PREFIX="a", PYTHONPATH=str(python_site)) as app:
        begin(site, "a_step", "stuck", {}, concurrency_key="k")
        follower = site.client.submit("a_nap", {}, task_id="next", concurrency_key="k")
        site.client.cancel("stuck")
        await_output(app, "task stuck was told to stop")
        first.signal(signal.SIGTERM)
        listed = [(second.name, ["stuck"])]
        wait_until(lambda: [(w["pod"], w["stuck"]) for w in workers(site)] == listed, PATIENCE, "the listing")
        assert "The code of task stuck does not stop." in status(site)
        assert site.client.submit("a_nap", {}).result(PATIENCE) == app.pid
        assert site.run_status("next").status == "pending"
        unblock(site, "stuck")
        assert follower.result(PATIENCE) == app.pid
