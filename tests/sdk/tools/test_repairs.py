"""Rollback, retry from a step, corrections, step details and logs: both SDKs, on a pod that encrypts."""

import json
import os
import signal
import subprocess
from pathlib import Path

import pytest
from confluent_kafka import Producer

import holdfast
from tests.lib.stack import wait_until
from tests.sdk.cluster import APPS, PATIENCE, python_worker, replace_worker, with_worker

TRACE = "0af7651916cd43dd8448eb211c80319c"
DONE = ["do reserve", "do pay", "do ship"]
UNDONE = ["undo ship SHIP", "undo pay PAY", "undo reserve RESERVE"]


# Each test has one task, in a tenant of the same name.


def cli(site, *words, code=0):
    settings = {"postgres.dsn": site.db.dsn, "worker.app.command": "false"}  # an operator has no application
    done = subprocess.run(site.command(*words, settings=settings), capture_output=True, text=True, check=False)
    assert done.returncode == code, done.stdout + done.stderr
    return done.stdout + done.stderr


def on(site, verb, task, *words, code=0):
    return cli(site, verb, task, *words, "--tenant", task, code=code)


def begin(site, task, handler):
    record = json.dumps({"task_id": task, "tenant_id": task, "handler": handler})
    producer = Producer({"bootstrap.servers": site.kafka.bootstrap})
    producer.produce(site.topic("tasks"), record, task, headers={"traceparent": f"00-{TRACE}-{TRACE[:16]}-01"})
    assert producer.flush(60) == 0


def until(site, task, condition):
    query = (
        "SELECT r.* FROM @schema@.agent_tasks k JOIN @schema@.agent_runs r ON r.run_id = k.active_run_id "
        f"WHERE k.task_id = %s AND ({condition})"
    )
    return wait_until(lambda: site.db.sql(query, task), PATIENCE, f"{task}: {condition}")[0]


def await_rollback(site, task):
    until(site, task, "r.run_id IN (SELECT run_id FROM @schema@.rollbacks WHERE ended_at IS NOT NULL)")


def file(site, name):
    return Path(site.folder, name)


def effects(site, task):
    return file(site, f"{task}.effects").read_text().splitlines()


def steps(site, task):
    return json.loads(on(site, "steps", task, "--json"))["items"]


def unknown_call(site, task):
    begin(site, task, "doubt")
    run = until(site, task, "r.run_id IN (SELECT run_id FROM @schema@.unknown_operations)")
    return f"{task}/{run.run_id}/pay/1"


def decide(site, verb, operation, result, code=0):
    verdict = ["--succeeded", "--result", json.dumps(result)] if result != "failed" else ["--failed"]
    revision = str(site.db.operation(operation).revision)
    words = "--revision", revision, "--evidence", "statement", "--reason", "outage"
    return cli(site, "op", verb, operation, *verdict, *words, code=code)


@pytest.fixture(scope="module", params=["python", pytest.param("node", marks=pytest.mark.full)])
def site(new_site, request, tmp_path_factory):
    folder = tmp_path_factory.mktemp("repairs")
    if request.param == "python":
        command = python_worker(request.getfixturevalue("python_site"), APPS / "repairs.py")
    else:
        command = f"exec node {request.getfixturevalue('node_project')}/repairs.mjs"
    with new_site(folder, with_worker, command) as made:
        (folder / "key").write_text(os.urandom(32).hex())
        (folder / "label").write_text("first")
        made.settings |= {"key.k1.file": folder / "key", "encryption.write_key": "k1", "privacy.mask": "/card"}
        made.settings["encryption.program_output"] = "false"
        made.start()
        yield made


@pytest.mark.full
def test_a_cancelled_order_is_undone_and_its_retry_repeats_it(site):
    begin(site, "cancelled", "order")
    until(site, "cancelled", "r.wait_signal = 'go'")
    assert "ship (tool do) of task cancelled: to be undone" in on(
        site, "cancel", "cancelled", "--rollback", "--dry-run"
    )
    assert "without an undo; nothing was changed" in on(site, "cancel", "cancelled", "--dry-run")
    on(site, "rollback", "cancelled", "--reason", "too early", code=1)
    on(site, "cancel", "cancelled", "--rollback", "--reason", "withdrawn")
    await_rollback(site, "cancelled")
    assert effects(site, "cancelled") == DONE + UNDONE
    assert "ended: 3 of 3 calls undone, 0 kept" in on(site, "show", "cancelled")

    file(site, "label").write_text("second")
    on(site, "retry", "cancelled")
    until(site, "cancelled", "r.wait_signal = 'go'")
    assert effects(site, "cancelled") == DONE + UNDONE + DONE
    assert [step["result"] for step in steps(site, "cancelled")] == ["second"]


@pytest.mark.full
def test_a_rollback_after_a_failure_survives_a_crash(site, kafka):
    file(site, "hold-pay").touch()
    begin(site, "crashed", "saga")
    until(site, "crashed", "r.wait_signal = 'go'")
    on(site, "signal", "crashed", "go", "--payload", '"fail"')
    wait_until(lambda: "undo pay PAY" in effects(site, "crashed"), PATIENCE, "the second compensation")
    site.pods[-1].signal(signal.SIGKILL)
    site.pods[-1].wait(PATIENCE)
    assert "a rollback is in progress" in on(site, "retry", "crashed", code=1)
    file(site, "hold-pay").unlink()
    site.start()
    await_rollback(site, "crashed")
    assert list(dict.fromkeys(effects(site, "crashed"))) == DONE + UNDONE
    assert [effects(site, "crashed").count(effect) for effect in (UNDONE[0], UNDONE[2])] == [1, 1]
    with holdfast.Client(kafka.bootstrap, topic_prefix=site.prefix, tenant_id="crashed") as client:
        ending = next(event for event in client.events() if isinstance(event, holdfast.events.RolledBack))
    assert (ending.rollback["undone"], ending.rollback["kept"]) == (3, 0)


@pytest.mark.full
@pytest.mark.parametrize(("task", "handler"), [("stopped", "middle"), ("expired", "middle"), ("nested", "top")])
def test_one_retry_of_an_interrupted_parent_retries_its_failed_child(site, task, handler):
    def latest(handler, condition):
        query = (
            "SELECT r.* FROM @schema@.agent_tasks k JOIN @schema@.agent_runs r ON r.run_id = k.active_run_id "
            f"WHERE k.tenant_id = %s AND r.handler = %s AND ({condition})"
        )
        return wait_until(lambda: site.db.sql(query, task, handler), PATIENCE, f"{handler}: {condition}")[0]

    begin(site, task, handler)
    latest("fragile", "r.status = 'failed'")
    parent = latest("middle", "r.wait_signal = 'go' AND coalesce(cardinality(r.wait_operations), 0) = 0")
    if task == "expired":
        site.db.sql("UPDATE @schema@.agent_runs SET deadline = now() WHERE run_id = %s", parent.run_id)
        site.db.sql("INSERT INTO @schema@.deadlines (run_id, at) VALUES (%s, now())", parent.run_id)
    else:
        on(site, "cancel", task)
    latest("middle", "r.status IN ('cancelled', 'failed')")
    file(site, f"{task}.fixed").touch()
    assert "fragile" not in str(json.loads(on(site, "retry", task, "--dry-run", "--json"))["reused"])
    on(site, "retry", task)
    latest("fragile", "r.status = 'succeeded'")
    cli(site, "signal", parent.task_id, "go", "--tenant", task)
    until(site, task, "r.status = 'succeeded'")
    assert handler != "top" or effects(site, task) == ["do pay"]


def test_a_retry_from_a_step_executes_it_again_and_pays_once(site):
    file(site, "address").write_text("wrong")
    begin(site, "street", "address")
    until(site, "street", "r.status = 'failed'")
    file(site, "address").write_text("right")

    def preview(*words):
        made = json.loads(on(site, "retry", "street", "--dry-run", "--json", *words))
        return [[item["name"] for item in made[part]] for part in ("reused", "repeated")]

    everything = ["pay", "before", "street", "fee"]
    assert preview() == preview("--resume") == [everything, []]
    assert preview("--fresh") == [[], everything]
    assert preview("--from", "street") == [["pay", "before", "fee"], ["street"]]
    assert 'did you mean "street"' in on(site, "retry", "street", "--from", "stret", code=2)
    on(site, "retry", "street", "--from", "street", "--fresh", code=2)
    on(site, "retry", "street", "--from", "street")
    until(site, "street", "r.status = 'succeeded'")
    assert effects(site, "street") == ["do pay", "do fee", "do right"]
    assert [step["name"] for step in steps(site, "street")] == ["street"]

    file(site, "address").write_text("other")
    on(site, "retry", "street", "--from", "street", "--allow-succeeded")
    until(site, "street", "r.task_id IN (SELECT task_id FROM @schema@.pending_approvals WHERE held)")
    on(site, "cancel", "street")
    assert effects(site, "street") == ["do pay", "do fee", "do right"]


@pytest.mark.full
@pytest.mark.parametrize("mistake", [{"id": "wrong"}, "failed"], ids=["result", "verdict"])
def test_a_resolution_is_checked_and_can_be_corrected(site, mistake):
    task = "verdict" if mistake == "failed" else "result"
    operation = unknown_call(site, task)
    assert "result.id must be of type" in decide(site, "resolve", operation, {"id": 7}, code=2)
    decide(site, "resolve", operation, mistake)
    until(site, task, "r.status = 'failed'")
    decide(site, "correct", operation, None, code=2)
    decide(site, "correct", operation, {"id": "right"})
    on(site, "retry", task)
    until(site, task, "r.status = 'succeeded'")
    assert json.loads(on(site, "wait", task)) == {"id": "right"}
    assert "correctOperation" in cli(site, "audit", "--json")
    on(site, "rollback", task, "--reason", "refund")
    await_rollback(site, task)
    assert effects(site, task) == ["do lost", "undo lost right"]


def test_steps_and_log_lines_tell_what_happened(site):
    begin(site, "talk", "talk")
    run = until(site, "talk", "r.wait_signal = 'go'")
    replace_worker(site.pods[-1])
    on(site, "signal", "talk", "go")
    until(site, "talk", "r.status = 'succeeded'")

    first, second = steps(site, "talk")
    assert (first["status"], first["attempt"], second["status"], second["attempt"]) == (
        ("attempt_failed", 1, "succeeded", 2)
    )
    assert "first attempt" in first["error"]["detail"] and second["duration_ms"] >= 50
    assert second["result"] == {"card": "[masked]", "note": "plain-text"}
    assert '"card":"[masked]"' in on(site, "show", "talk")
    assert "plain-text" not in str(site.db.sql("SELECT * FROM @schema@.run_journal"))

    def lines():
        found = [line for line in site.pods[-1].events("worker.output") if line.get("task_id") == "talk"]
        return found if found and found[-1]["text"] == "after" else None

    logged = wait_until(lines, PATIENCE, "the last line")
    assert {(line["run_id"], line["trace_id"]) for line in logged} == {(str(run.run_id), TRACE)}
    assert [(line["level"], line.get("step")) for line in logged] == [
        ("info", None), ("info", "flaky"), ("warn", "flaky"), ("info", "flaky"), ("info", "pay"), ("error", None), ("info", None),
    ]  # fmt: skip
    trace = logged[2]["text"] + logged[2].get("traceback", "")
    assert "repairs." in next(line for line in trace.splitlines() if line.startswith(("  File ", "    at ")))
    between = logged[5]["text"] + logged[5].get("traceback", "")
    assert between.startswith("between") and "caught" in between and "repairs." in between
