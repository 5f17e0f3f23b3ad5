"""The names of services, the settings that need them, and code that blocks or ends a connected worker."""

import json
import re
import subprocess
import time
import urllib.request

import pytest
from psycopg.conninfo import make_conninfo

from tests.lib.deployment import execute
from tests.lib.stack import free_port, wait_until
from tests.sdk.cluster import APPS, PATIENCE, with_worker
from tests.sdk.connecting import begin, running_app, unblock, with_socket
from tests.sdk.fleet import add_pod, all_notes, await_notes, status, with_balancer, workers
from tests.sdk.languages import LANGUAGES, command, worker
from tests.sdk.remote import PRODUCTION, TOKEN, serving
from tests.sdk.services import with_services

pytestmark = pytest.mark.timeout(900)
SECTIONS = {
    "tool.payout": {"approval": "required", "compensate_tool": "refund"},
    "tool.lookup": {"mask": "/iban"},
    "tool.typo": {"service": "strict"},
    "handler.m_step": {"max_in_flight": 2},
    "tool.m_send": {"max_in_flight": 2},
}


@pytest.fixture(scope="module")
def words(request):
    return command(request, "python", "service")


@pytest.fixture(scope="module")
def site(new_site, tmp_path_factory):
    with new_site(tmp_path_factory.mktemp("services"), with_balancer) as made:
        for section, options in SECTIONS.items():
            made.settings |= {f"{section}.{name}": value for name, value in ({"kind": "worker"} | options).items()}
        made.settings |= {"worker.app.stop_timeout_ms": 500, "pool.grace_ms": 1000, "dispatch.grace_ms": 1000}
        add_pod(made)
        yield made


def service(site, words, name, tools=""):
    return serving(site, words, HOLDFAST_WORKER_SERVICE=name, TOOLS=tools)


def refusal(site, words, name, tools=""):
    with running_app(site, words, None, HOLDFAST_WORKER_TOKEN=TOKEN, HOLDFAST_WORKER_SERVICE=name, TOOLS=tools) as app:
        assert app.wait(PATIENCE) == 2, app.tail()
        return app.log.read_text()


def operate(site, *words, code=0):
    done = execute(site.command(*words, settings={"postgres.dsn": site.boss_dsn}), code)
    return done.stdout + done.stderr


def test_a_build_cannot_drop_a_protected_name_and_unused_sections_are_reported(site, words):
    with service(site, words, "billing", "payout lookup"):
        dropped = "[tool.payout] would apply to nothing"
        assert dropped in refusal(site, words, "billing", "wire lookup")
        wait_until(lambda: dropped in status(site), PATIENCE, "the pod reports the refusal", every=1)
    assert "[tool.lookup] would apply to nothing" in refusal(site, words, "billing", "payout")
    assert "does not declare typo" in refusal(site, words, "strict")
    unused = "[tool.typo]: no build of service strict declares the tool typo"
    assert unused in [event["detail"] for event in site.pods[0].await_events("config.undeclared", PATIENCE)]
    for report in status(site), operate(site, "doctor", code=None):
        # The refusals name the same sections, so only the sentences about unused settings are compared.
        sentences = re.findall(r"\S*tool\.(?:payout|lookup|typo)\S*: no build .*", report)
        assert set(sentences) == {unused, "tool.payout.compensate_tool: no build declares the tool refund"}


def test_a_name_moves_to_another_service_and_back(site, words):
    def sender():
        return site.client.submit("shop_call", {"tool": "email"}).result(PATIENCE)

    with service(site, words, "shop", "email"):
        assert "belongs to service shop" in refusal(site, words, "crm", "email")
        assert "has workers" in operate(site, "service", "release", "shop", "-r", "split", code=1)
        operate(site, "service", "move", "shop", "crm", "email", "-r", "split")
    with service(site, words, "crm", "email"), service(site, words, "shop"):
        assert sender() == "crm"
    with service(site, words, "shop", "email"):
        assert sender() == "shop"
    assert "tools  email, shop_fatal" in operate(site, "service", "list")


def test_replay_checks_a_connecting_application_and_a_gauge_counts_its_work(site, words, monkeypatch):
    with service(site, words, "books"):
        site.client.submit("books_counter", {"id": "a"}, ordered=True).result(PATIENCE)
    site.client.submit("books_counter", {"id": "b"}, ordered=True)
    metrics, line = f"http://{site.pods[0].admin_address()}/metrics", b'holdfast_service_work{service="books"} 1\n'
    wait_until(lambda: line in urllib.request.urlopen(metrics).read(), PATIENCE, "the gauge", every=0.5)
    site.db.sql(f"CREATE ROLE {site.database} LOGIN IN ROLE holdfast_replayer")
    monkeypatch.setattr(site, "socket", f"tcp://127.0.0.1:{free_port()}")
    settings = {"postgres.dsn": make_conninfo(site.pod_dsn, user=site.database), "worker.app.listen": site.socket}
    with (
        subprocess.Popen(site.command("replay", "--json", settings=settings), stdout=subprocess.PIPE) as replay,
        service(site, words, "books"),
    ):
        report = json.loads(replay.communicate(timeout=PATIENCE)[0])
    assert (replay.returncode, report["checked"], report["states"]) == (0, 1, 1)


@pytest.mark.full
@pytest.mark.parametrize("kind", ["step", "call"])
def test_two_builds_share_max_in_flight(request, site, kind):
    fleet = command(request, "python", "fleet")
    with serving(site, fleet, PREFIX="m"), serving(site, fleet, PREFIX="m", EXTRA="more"):
        work = {f"{kind}{n}": site.client.submit(f"m_{kind}", {}, task_id=f"{kind}{n}") for n in range(6)}
        wait_until(lambda: sum(len(all_notes(site, task_id)) for task_id in work) >= 2, PATIENCE, "two starts")
        time.sleep(3)  # for the other build to take more
        begun = sum(len(all_notes(site, task_id)) for task_id in work)
        for task_id in work:
            unblock(site, task_id)
        assert all(submission.result(PATIENCE) for submission in work.values()) and begun == 2


@pytest.mark.full_cases("loop")
@pytest.mark.parametrize("where", ["thread", "loop"])
def test_a_dedicated_worker_exits_when_its_code_hangs(site, words, where):
    with service(site, words, where) as app:
        begin(site, f"{where}_block", where, {"seconds": 600, "timeout": "1s", "thread": where == "thread"})
        assert app.wait(PATIENCE) == 75 and "stop_timeout_ms" in app.log.read_text()


@pytest.mark.full
def test_a_worker_in_the_background_is_not_ended(site, words):
    with service(site, [*words[:-3], words[-1]], "web", "ping") as app:
        site.until("EXISTS (SELECT FROM holdfast.registry WHERE name = 'ping')")
        begin(site, "web_block", "web", {"seconds": 600, "timeout": "1s", "thread": True})
        wait_until(lambda: ["web"] in [w["stuck"] for w in workers(site)], PATIENCE, "the listing", every=1)
        assert site.client.submit("web_call", {"tool": "ping"}).result(PATIENCE) == "web" and app.alive()


@pytest.mark.full
@pytest.mark.parametrize("language", LANGUAGES)
def test_a_worker_with_stuck_code_finishes_its_other_work_and_exits(request, new_site, tmp_path, language):
    with new_site(tmp_path, with_socket) as site:
        site.settings |= {"pool.grace_ms": 10000, "dispatch.grace_ms": 10000}
        pod = site.start({"worker.app.on_stuck": "exit", "worker.app.stop_timeout_ms": 100})
        with running_app(site, command(request, language, "fleet"), PREFIX="a") as app:
            begin(site, "a_step", "stuck", {})
            begin(site, "a_call", "neighbour", {})
            site.client.cancel("stuck")
            pod.await_events("worker.draining", PATIENCE)
            unblock(site, "neighbour")
            site.until("EXISTS (SELECT FROM holdfast.tool_operations WHERE status = 'succeeded')")
            assert app.wait(PATIENCE) == 75, app.tail()


@pytest.mark.full
@pytest.mark.parametrize("setup", [with_balancer, with_socket])
def test_a_step_may_block_the_loop_but_a_frozen_worker_loses_its_run(new_site, tmp_path, words, setup):
    with new_site(tmp_path, setup) as site:
        pod = add_pod(site, PRODUCTION) if setup is with_balancer else site.start(PRODUCTION)
        with service(site, words, "a") as app:
            begin(site, "a_block", "slow", {"seconds": 20}).result(PATIENCE)
            assert all_notes(site, "slow") == ["began"] and not pod.events("worker.evicted")
            begin(site, "a_block", "frozen", {"seconds": 600})
            app.freeze()
            with service(site, words, "a"):
                await_notes(site, "frozen", ["began"] * 2)


@pytest.mark.full
def test_a_step_may_block_the_loop_of_a_worker_that_the_pod_starts(request, new_site, tmp_path):
    with new_site(tmp_path, with_worker, "HOLDFAST_WORKER_SERVICE=a " + worker(request, "python", "service")) as site:
        pod = site.start({"worker.app.heartbeat_timeout_ms": 4000})
        begin(site, "a_block", "slow", {"seconds": 8}).result(PATIENCE)
        assert not pod.events("worker.ended")


@pytest.mark.full
@pytest.mark.parametrize("kind", ["connected", "started"])
def test_a_keyed_call_that_ends_its_worker_waits_for_an_operator(request, new_site, tmp_path, kind):
    started = with_worker, "HOLDFAST_WORKER_SERVICE=main " + worker(request, "python", "service")
    with new_site(tmp_path, *(started if kind == "started" else (with_services, APPS / "service.py"))) as site:
        (tmp_path / "key").write_text("ab" * 32)
        site.settings |= {"key.k.file": tmp_path / "key", "encryption.write_key": "k"}
        site.start({"dispatch.claim_ttl_ms": 10000})
        call = begin(site, "main_call", "fatal", {"tool": "main_fatal"})
        wait_until(lambda: "keeps crashing its worker" in operate(site, "show", "fatal"), 300, "the wait", every=2)
        assert all_notes(site, "fatal") == ["began"] * 5
        unblock(site, "fatal")
        operate(site, "retry", "fatal")
        assert call.result(PATIENCE) is True


def test_submit_warns_if_the_database_cannot_say_which_tasks_are_ordered(site):
    def warns(dsn, *flags):
        words = "submit", "--handler", "absent", "--task", "unordered", *flags
        return "will become dead letters" in execute(site.command(*words, settings={"postgres.dsn": dsn}), 0).stderr

    broken = make_conninfo(site.boss_dsn, dbname="absent")
    assert warns(broken)
    assert not warns(broken, "--ordered") and not warns(site.boss_dsn)
