"""Background jobs on pods, with encryption and connected workers."""

import json
import signal
import time
from datetime import UTC, datetime, timedelta
from pathlib import Path
from types import SimpleNamespace

import pytest

import holdfast
from tests.lib.stack import wait_until
from tests.sdk.cluster import PATIENCE, with_worker
from tests.sdk.connecting import await_event, running_app, with_socket
from tests.sdk.jobs import EXPECTED
from tests.sdk.languages import PYTHON_BY_DEFAULT, command, worker
from tests.sdk.streaming import operate, serve, with_streams

pytestmark = pytest.mark.timeout(600)


def with_api(site):
    with_socket(site)
    listening = site.settings
    site.client.close()
    with_streams(site, "", SimpleNamespace(url=""))
    site.settings |= listening


@pytest.fixture(scope="module", params=PYTHON_BY_DEFAULT)
def site(request, new_site, tmp_path_factory):
    with new_site(tmp_path_factory.mktemp("jobs"), with_api) as made:
        made.words = command(request, request.param, "jobs")
        made.start().await_events("pod.running", PATIENCE)
        serve(made)
        yield made


@pytest.fixture
def app(site):
    with running_app(site, site.words) as process:
        yield process


def notes(site, task_id):
    path = Path(site.folder, f"{task_id}.notes")
    return path.read_text().splitlines() if path.exists() else []


def await_notes(site, task_id, count):
    wait_until(lambda: len(notes(site, task_id)) >= count, PATIENCE, f"{count} notes of {task_id}")


def hold(site, name):
    (path := Path(site.folder, f"{name}.hold")).touch()
    return path


def outcome(submission):
    try:
        return submission.result(PATIENCE)
    except holdfast.TaskFailed:
        return "failed"


def test_jobs_end_as_in_the_runner(site, app):
    expected = {task: facts for task, facts in EXPECTED.items() if task != "stop_hooked"}  # it sleeps for a minute
    started = {task: site.client.submit(task, task_id=task) for task in expected}
    assert {task: (outcome(one), notes(site, task)) for task, one in started.items()} == expected
    assert [run.task_id.split(":")[2] for run in site.client.list(label=["part=7"])] == ["late"]
    assert site.client.progress("flaky_steps") == site.client.progress("flaky") == {}


def test_a_cancellation_starts_the_hook(site, app):
    site.client.submit("hooked", task_id="hooked")
    site.client.cancel("hooked")
    await_notes(site, "stop_hooked", 1)
    assert notes(site, "stop_hooked") == ["cancelled"]


def test_an_export_repeats_one_part_after_a_kill(site, app):
    exports = {"export": "$task", "export_step": "parts"}
    holds = [hold(site, f"{task}-3") for task in exports]
    started = [site.client.submit(task, task_id=task, max_attempts=2) for task in exports]
    for task, key in exports.items():
        await_notes(site, task, 4)
        assert site.client.progress(task) == {key: 3}
    app.kill()
    for path in holds:
        path.unlink()
    with running_app(site, site.words):
        assert [(outcome(one), notes(site, one.task_id)) for one in started] == [("done", list("0123345"))] * 2


def test_a_long_step_is_named_by_its_worker(site, app):
    held = hold(site, "long-2")
    started = site.client.submit("export_step", task_id="long")

    def executing():
        shown = operate(site, "show", "long", "--json").stdout
        return json.loads(shown)["runs"][0].get("executing")

    await_notes(site, "long", 3)
    [step] = wait_until(executing, PATIENCE, "the step is reported", every=1)["steps"]
    assert (step["name"], step["attempt"], step["progress"]) == ("parts", 1, 2)
    report = site.db.one("SELECT workers FROM @schema@.pod_reports WHERE expires_at > now()")
    [stored] = [step for process in report for run in process.get("executing", []) for step in run["steps"]]
    assert stored["name"].startswith("$sealed:")
    held.unlink()
    assert outcome(started) == "done" and executing() is None


def begin_exports(site):
    started = []
    for task in ("export", "export_step"):
        hold(site, f"moved-{task}-2")
        started.append(site.client.submit(task, task_id=f"moved-{task}"))
        await_notes(site, f"moved-{task}", 3)
    return started


def leave(site, process, started):
    for one in started:
        Path(site.folder, f"{one.task_id}-2.hold").unlink()
    process.wait(PATIENCE)
    assert [notes(site, one.task_id) for one in started] == [list("012")] * 2


def test_a_deploy_repeats_no_part_and_uses_no_attempt(site, app):
    started = begin_exports(site)
    app.signal(signal.SIGTERM)
    await_event(site, "worker.draining", app)
    leave(site, app, started)
    with running_app(site, site.words):
        assert [(outcome(one), notes(site, one.task_id)) for one in started] == [("done", list("012345"))] * 2


@pytest.mark.full
def test_a_started_worker_learns_of_its_pods_shutdown(request, new_site, tmp_path):
    with new_site(tmp_path, with_worker, worker(request, "python", "jobs")) as site:
        pod = site.start({"pool.grace_ms": 60000})
        started = begin_exports(site)
        pod.signal(signal.SIGTERM)
        site.until("count(*) = 0 FROM holdfast.pod_reports WHERE expires_at > now()")
        leave(site, pod, started)
        site.start()
        assert [(outcome(one), notes(site, one.task_id)) for one in started] == [("done", list("012345"))] * 2


@pytest.mark.only("python")
@pytest.mark.parametrize("saves", [50, pytest.param(10_000, marks=pytest.mark.full)])
def test_progress_is_private_and_adds_no_history(site, app, saves):
    task = site.client.submit("many_saves", {"saves": saves})
    assert outcome(task) == "failed"
    assert site.client.progress(task.task_id) == {"$task": {"row": saves - 1, "card": "[masked]"}}
    shown = operate(site, "show", task.task_id).stdout
    assert "[masked]" in shown
    assert "hunter2" not in shown
    run = site.client.status(task.task_id).run_id
    assert site.db.one("SELECT checkpoint ? '$sealed' FROM holdfast.agent_runs WHERE run_id = %s", run)
    assert site.db.one("SELECT count(*) FROM holdfast.run_journal WHERE run_id = %s", run) == 1  # the failure
    assert site.db.one("SELECT count(*) FROM holdfast.run_history WHERE run_id = %s", run) == 3


@pytest.mark.only("python")
def test_a_retry_starts_without_progress(site, app):
    assert outcome(site.client.submit("flaky", task_id="again", max_attempts=2)) == "failed"
    assert site.client.progress("again") == {"$task": datetime.fromtimestamp(2, UTC)}
    operate(site, "retry", "again", "--resume")
    await_notes(site, "again", 4)
    assert notes(site, "again") == list("0101")


@pytest.mark.only("python")
def test_an_undone_step_starts_again_without_progress(site, app):
    assert outcome(site.client.submit("undone", task_id="undone")) == "done"
    assert notes(site, "undone") == [*"012", "undone"] * 2


@pytest.mark.only("python")
def test_a_restart_follows_the_cleanup(site, app):
    held = hold(site, "restart-0")
    site.client.submit("hooked_export", task_id="restart")
    await_notes(site, "restart", 1)
    site.client.cancel("restart")
    again = site.client.submit("hooked_export", task_id="restart", on_active="join")
    site.until("count(*) = 2 FROM holdfast.agent_runs WHERE task_id = 'restart'")
    held.unlink()
    assert (outcome(again), notes(site, "restart")) == ("done", ["0", "deleted", *"012345"])


@pytest.mark.only("python")
def test_a_plain_job_sets_its_state(site, app):
    held = hold(site, "plain")
    task = site.client.submit("plain_state", task_id="plain")
    wait_until(lambda: site.client.state("plain") == "begun", PATIENCE, "the state")
    held.unlink()
    task.result(PATIENCE)
    assert site.client.state("plain") == "ended"


@pytest.mark.only("python")
def test_cancelling_a_child_waits_for_its_descendants(site, app):
    task = site.client.submit("stop_family", task_id="family")
    await_notes(site, "family", 1)
    site.client.signal("family", "stop")
    task.result(PATIENCE)
    assert notes(site, "family") == ["began", "stopped", "cleaned"]


@pytest.mark.only("python")
def test_a_submission_joins_only_an_open_run(site, app):
    held = hold(site, "sync-0")
    both = [site.client.submit("export", task_id="sync", on_active="join") for _ in range(2)]
    site.until("count(*) > 0 FROM holdfast.requests WHERE detail ? 'joined'")
    held.unlink()
    assert ([outcome(one) for one in both], len(notes(site, "sync"))) == (["done"] * 2, 6)
    assert outcome(site.client.submit("export", task_id="sync", on_active="join")) == "done"
    assert len(notes(site, "sync")) == 12


@pytest.mark.only("python")
def test_a_task_declares_an_interval_with_expiry_and_jitter(site, app):
    site.until("count(*) = 1 FROM holdfast.schedules WHERE handler = 'yearly'")
    [shown] = [one for one in site.client.schedules() if one["handler"] == "yearly"]
    assert (shown["cron"], shown["expire_ms"], shown["jitter_ms"]) == ("@every 365d", 60000, 500)


def test_backfilled_and_manual_firings_know_their_time(site, app):
    site.client.set_schedule("sales", "@every 90m", "report", expire_ms=1, jitter_ms=5, overlap="skip")
    site.client.change_schedule("sales", "pause")
    began = int(time.time())
    manual = json.loads(operate(site, "schedule", "run", "sales", "--json").stdout)["task_id"]
    assert began <= int(outcome(site.client.task(manual))) <= time.time()
    backfill = "schedule", "backfill", "sales", "--since", "4h", "--until", "1h"
    preview = json.loads(operate(site, *backfill, "--dry-run", "--json").stdout)
    assert (preview["created"], preview["skipped"], len(preview["times"])) == (2, 0, 2)
    assert "created 2 tasks" in operate(site, *backfill).stdout
    assert "and skip 2 times" in operate(site, *backfill, "--dry-run").stdout
    for run in site.client.list(label=["schedule=sales"]):
        at = time.strftime("%Y%m%dT%H%M%SZ", time.gmtime(int(outcome(site.client.task(run.task_id)))))
        assert run.task_id in (manual, f"schedule:sales:{at}")


@pytest.mark.only("python")
def test_an_expired_request_can_be_replayed(site, app):
    with pytest.raises(TimeoutError):
        site.client.request("early", "add", 1, timeout=1)
    site.until("count(*) = 1 FROM holdfast.requests WHERE outcome = 'waiting'")
    site.db.sql("UPDATE holdfast.requests SET waiting_until = now() WHERE outcome = 'waiting'")
    site.read("dead-letters", 1)
    [letter] = [line for line in operate(site, "dlq", "list").stdout.splitlines() if "bytes)" in line]
    assert "missing" in letter
    task = site.client.submit("cart", task_id="early")
    operate(site, "dlq", "replay", letter.split()[0], "--reason", "the task exists now")
    assert outcome(task) == 1


@pytest.mark.only("python")
def test_a_delayed_job_can_expire_or_be_promoted(site, app):
    now = datetime.now(UTC)
    site.client.submit("report", task_id="later", not_before=now + timedelta(hours=1))
    with pytest.raises(holdfast.TaskFailed, match="deadline"):
        site.client.submit("sleeper", deadline=now + timedelta(seconds=1)).result(PATIENCE)
    site.await_run("later", "pending")
    operate(site, "cancel", "later")
    operate(site, "retry", "later")
    site.await_run("later", "succeeded")


@pytest.mark.parametrize("language", PYTHON_BY_DEFAULT)
def test_pools_share_one_application(request, new_site, tmp_path, language):
    def pool(service, only, **options):
        return running_app(site, words, HOLDFAST_WORKER_SERVICE=service, HOLDFAST_WORKER_ONLY=only, **options)

    def begun():
        return sum(bool(notes(site, f"e{n}")) for n in range(5))

    words = command(request, language, "jobs")
    with new_site(tmp_path, with_socket) as site:
        pod = site.start({"handler.export.kind": "worker", "handler.export.max_per_worker": 2})
        with pool("typo", "export,reprot", until=None):
            assert '"reprot", which selects none' in pod.await_events("worker.refused", PATIENCE)[0]["detail"]
        with pool("shop", "!export*, !worker"), pool("exports", "export*,worker", HOLDFAST_WORKER_SLOTS="3"):
            holds = [hold(site, f"e{n}-0") for n in range(5)]
            exports = [site.client.submit("export", task_id=f"e{n}") for n in range(5)]
            wait_until(lambda: begun() >= 2, PATIENCE, "two exports")
            assert outcome(site.client.submit("boss", task_id="boss")) == EXPECTED["boss"][0]  # it uses both pools
            assert begun() == 2
            with pool("exports", "export*,worker"):
                wait_until(lambda: begun() >= 4, PATIENCE, "two more exports")
                assert (outcome(site.client.submit("export_step")), begun()) == ("done", 4)
                for path in holds:
                    path.unlink()
                assert [outcome(one) for one in exports] == ["done"] * 5
