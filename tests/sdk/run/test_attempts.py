"""In every SDK: attempts do not overlap, a failure starts its hook, and a losing branch withdraws its approvals."""

import json
import time
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest

import holdfast
from tests.lib.deployment import execute
from tests.lib.stack import wait_until
from tests.sdk.cluster import APPS, PATIENCE, replace_worker, run, with_worker, worker_pid
from tests.sdk.connecting import begin, notes, unblock
from tests.sdk.languages import PYTHON_BY_DEFAULT, worker
from tests.sdk.services import CONNECTED, with_services

pytestmark = pytest.mark.timeout(600)


@pytest.fixture(scope="module", params=[*PYTHON_BY_DEFAULT, CONNECTED])
def cluster(new_site, request, tmp_path_factory):
    folder = tmp_path_factory.mktemp("attempts")
    if request.param == "connected":
        setup = with_services, APPS / "attempts.py"
    else:
        setup = with_worker, worker(request, request.param, "attempts")
    with new_site(folder, *setup) as made:
        (folder / "key").write_text("ab" * 32)
        (folder / "key").chmod(0o600)
        made.settings |= {"worker.app.stop_timeout_ms": 100, "key.k.file": folder / "key", "encryption.write_key": "k"}
        made.settings |= {"tool.slow.kind": "worker", "tool.slow.timeout_ms": 120000}
        made.start().await_events("pod.running", PATIENCE)
        yield made


def reason(submission):
    with pytest.raises(holdfast.TaskFailed) as raised:
        submission.result(PATIENCE)
    return raised.value.failure["reason"]


def sql(cluster, text, *parameters):
    return cluster.db.sql(text, *parameters)


def test_a_job_that_times_out_runs_alone_and_then_starts_its_hook(cluster):
    job = begin(cluster, "job", "job", {"card": "4111"})
    assert reason(job) == "timeout"
    assert notes(cluster, "job") == ["1 false", "2 true"]
    query = "SELECT r.status, d.input FROM holdfast.agent_runs r JOIN holdfast.run_data d USING (run_id) WHERE handler = 'hook'"
    [hook] = wait_until(lambda: [r for r in sql(cluster, query) if r.status == "succeeded"], PATIENCE, "the hook")
    assert "$sealed" in hook.input
    [failed] = sql(cluster, "SELECT run_id FROM holdfast.agent_runs WHERE task_id = 'job'")
    shown = json.loads(run(*cluster.command("show", f"failure:{failed.run_id}", "--json")))
    assert shown["runs"][0]["output"] == ["job", "job", {"card": "4111"}, "timeout"]


@pytest.mark.full
@pytest.mark.parametrize("cluster", PYTHON_BY_DEFAULT, indirect=True)
def test_the_worker_of_a_hung_step_is_replaced_once_its_neighbours_have_finished(cluster):
    [pod] = cluster.pods
    old = worker_pid(pod)
    neighbour = begin(cluster, "neighbour", "neighbour", max_attempts=1)
    wait_until(lambda: len(set(notes(cluster, "neighbour"))) == 2, PATIENCE, "its call and its step")
    hung = begin(cluster, "hung", "hung")
    wait_until(lambda: worker_pid(pod) != old, PATIENCE, "a new worker process")
    new = worker_pid(pod)
    unblock(cluster, "meanwhile")
    assert cluster.client.submit("long", task_id="meanwhile").result(PATIENCE) in (old, new)
    assert notes(cluster, "hung") == [str(old)]
    unblock(cluster, "neighbour")
    assert neighbour.result(PATIENCE) == [old, old]
    wait_until(lambda: len(notes(cluster, "hung")) > 1, PATIENCE, "the second attempt")
    assert reason(hung) == "step_failed"
    assert notes(cluster, "hung") == [str(old), str(new)]
    assert sql(cluster, "SELECT 1 FROM holdfast.operation_evidence WHERE kind = 'unknown'") == []
    assert pod.events("worker.ended") == []


@pytest.mark.parametrize("ending", ["cancelled", "deadline_exceeded"])
def test_the_next_holder_of_a_key_starts_after_the_code_has_stopped(cluster, ending):
    old = cluster.service.process.pid if hasattr(cluster, "service") else worker_pid(cluster.pods[0])
    options = {} if ending == "cancelled" else {"deadline": datetime.now(UTC) + timedelta(seconds=3)}
    first = cluster.client.submit("long", task_id=ending, concurrency_key=ending, **options)
    unblock(cluster, f"after-{ending}")
    second = cluster.client.submit("long", task_id=f"after-{ending}", concurrency_key=ending)
    if ending == "cancelled":
        wait_until(lambda: notes(cluster, ending), PATIENCE, "the step")
        cluster.client.cancel(ending)
    assert reason(first) == ending
    if notes(cluster, ending):  # on a slow machine, the deadline may precede the step
        assert second.result(PATIENCE) != old
        assert not Path(f"/proc/{old}").exists()
        written = [Path(cluster.folder, f"{name}.notes").stat().st_mtime_ns for name in (ending, f"after-{ending}")]
        assert written == sorted(written)


def final_notes(cluster, task_id):
    time.sleep(0.1)  # code that still executes notes again meanwhile
    unblock(cluster, task_id)
    return notes(cluster, task_id)


@pytest.mark.full
@pytest.mark.parametrize("response", ["rollback", "call"])
def test_cleanup_waits_for_a_timed_out_step_beside_another_step(cluster, response):
    cluster.client.submit("overdue", task_id=response).result(PATIENCE)
    assert final_notes(cluster, response) == ["step", "released"]


@pytest.mark.full
def test_an_undo_waits_for_a_step_that_a_successful_child_abandoned(cluster):
    parent = begin(cluster, "parent", "child")
    [child] = sql(cluster, "SELECT task_id FROM holdfast.agent_runs WHERE task_id ^@ 'child:'")
    cluster.client.signal(child.task_id, "enough")
    parent.result(PATIENCE)
    assert final_notes(cluster, "child") == ["step", "released"]


@pytest.mark.full
@pytest.mark.parametrize("cluster", PYTHON_BY_DEFAULT, indirect=True)
def test_a_success_does_not_wait_for_a_step_without_an_undo_but_warns(cluster):
    [pod] = cluster.pods
    raced = begin(cluster, "raced", "loser", {"id": "loser"})
    cluster.client.signal("loser", "enough")
    raced.result(PATIENCE)
    unblock(cluster, "loser")

    def levels():  # the text is encrypted
        return [line["level"] for line in pod.events("worker.output") if line.get("task_id") == "loser"]

    assert wait_until(levels, PATIENCE, "the warning") == ["warn"]


@pytest.mark.full
@pytest.mark.parametrize("cluster", ["python"], indirect=True)
@pytest.mark.parametrize("where", ["in-job", "in-step", "own-pool"])
def test_the_next_attempt_waits_for_a_thread_that_wait_for_gave_up(cluster, where):
    reason(cluster.client.submit("impatient", task_id=where))
    assert len(final_notes(cluster, where)) == 2


@pytest.mark.full
def test_a_retry_keeps_the_generated_defaults_of_the_input(request, cluster):
    if request.node.callspec.params["cluster"] == "go":
        pytest.skip("a missing field is zero")
    first = cluster.client.submit("numbered", task_id="numbered").result(PATIENCE)
    run(*cluster.command("retry", "numbered", "--from", "read", "--allow-succeeded"))
    query = "SELECT 1 FROM holdfast.agent_runs WHERE task_id = 'numbered' AND status = 'succeeded'"
    wait_until(lambda: len(sql(cluster, query)) == 2, PATIENCE, "the retry")
    shown = json.loads(run(*cluster.command("show", "numbered", "--json")))
    assert [each["output"] for each in shown["runs"]] == [first, first]
    assert cluster.client.retry("numbered", fresh=True, allow_succeeded=True).result(PATIENCE) != first


def calls(cluster, task_id):
    rows = sql(
        cluster,
        "SELECT o.* FROM holdfast.tool_operations o JOIN holdfast.agent_runs r USING (run_id) WHERE task_id = %s",
        task_id,
    )
    return {row.step_id: row for row in rows}


def approve(cluster, call):
    words = "approval", "approve", call.operation_id, "--digest", call.request_digest, "--reason", "checked"
    run(*cluster.command(*words, settings={"postgres.dsn": cluster.db.dsn}))


@pytest.mark.full
@pytest.mark.parametrize("cluster", PYTHON_BY_DEFAULT, indirect=True)
def test_a_losing_branch_withdraws_its_approval_and_a_losing_handle_does_not(cluster):
    offer = cluster.client.submit("offer", task_id="offer")
    wait_until(lambda: len(calls(cluster, "offer")) == 2, PATIENCE, "both requests")
    cluster.client.signal("offer", "enough")
    wait_until(lambda: calls(cluster, "offer")["branch"].status == "cancelled", PATIENCE, "the withdrawal")
    replace_worker(cluster.pods[0])
    approve(cluster, calls(cluster, "offer")["direct"])
    assert offer.result(PATIENCE) == "signal"
    assert calls(cluster, "offer")["branch"].attempts == 0


@pytest.mark.full
@pytest.mark.parametrize("cluster", ["python"], indirect=True)
def test_a_retry_after_a_hook_needs_a_confirmation(cluster):
    assert reason(cluster.client.submit("hooked", task_id="hooked")) == "gave_up"
    with pytest.raises(holdfast.TaskFailed, match="--allow-after-hook"):
        cluster.client.retry("hooked").result(PATIENCE)
    preview = execute(cluster.command("retry", "hooked", "--dry-run", "--json"), None)
    assert "--allow-after-hook" in json.loads(preview.stdout)["refusal"]
    assert reason(cluster.client.retry("hooked", allow_after_hook=True)) == "gave_up"
