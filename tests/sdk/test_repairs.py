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
from tests.sdk.cluster import APPS, PATIENCE, Cluster, python_worker, replace_worker

TRACE = "0af7651916cd43dd8448eb211c80319c"
DONE = ["do reserve", "do pay", "do ship"]
UNDONE = ["undo ship SHIP", "undo pay PAY", "undo reserve RESERVE"]


class Site(Cluster):
    """Each test has one task, in a tenant of the same name."""

    def cli(self, *words, code=0):
        settings = {"postgres.dsn": self.db.dsn, "worker.app.command": "false"}  # an operator has no application
        done = subprocess.run(self.command(*words, settings=settings), capture_output=True, text=True, check=False)
        assert done.returncode == code, done.stdout + done.stderr
        return done.stdout + done.stderr

    def on(self, verb, task, *words, code=0):
        return self.cli(verb, task, *words, "--tenant", task, code=code)

    def begin(self, task, handler):
        record = json.dumps({"task_id": task, "tenant_id": task, "handler": handler})
        producer = Producer({"bootstrap.servers": self.kafka.bootstrap})
        producer.produce(self.topic("tasks"), record, task, headers={"traceparent": f"00-{TRACE}-{TRACE[:16]}-01"})
        assert producer.flush(60) == 0

    def until(self, task, condition):
        query = (
            "SELECT r.* FROM @schema@.agent_tasks k JOIN @schema@.agent_runs r ON r.run_id = k.active_run_id "
            f"WHERE k.task_id = %s AND ({condition})"
        )
        return wait_until(lambda: self.db.sql(query, task), PATIENCE, f"{task}: {condition}")[0]

    def await_rollback(self, task):
        self.until(task, "r.run_id IN (SELECT run_id FROM @schema@.rollbacks WHERE ended_at IS NOT NULL)")

    def file(self, name):
        return Path(self.folder, name)

    def effects(self, task):
        return self.file(f"{task}.effects").read_text().splitlines()

    def steps(self, task):
        return json.loads(self.on("steps", task, "--json"))["items"]

    def unknown_call(self, task):
        self.begin(task, "doubt")
        run = self.until(task, "r.run_id IN (SELECT run_id FROM @schema@.unknown_operations)")
        return f"{task}/{run.run_id}/pay/1"

    def decide(self, verb, operation, result, code=0):
        verdict = ["--succeeded", "--result", json.dumps(result)] if result != "failed" else ["--failed"]
        revision = str(self.db.operation(operation).revision)
        words = "--revision", revision, "--evidence", "statement", "--reason", "outage"
        return self.cli("op", verb, operation, *verdict, *words, code=code)


@pytest.fixture(scope="module", params=["python", pytest.param("node", marks=pytest.mark.full)])
def site(request, build, postgres, kafka, tmp_path_factory):
    folder = tmp_path_factory.mktemp("repairs")
    if request.param == "python":
        command = python_worker(request.getfixturevalue("python_site"), APPS / "repairs.py")
    else:
        command = f"exec node {request.getfixturevalue('node_project')}/repairs.mjs"
    made = Site(build, postgres, kafka, folder, command)
    (folder / "key").write_text(os.urandom(32).hex())
    (folder / "label").write_text("first")
    made.settings |= {"key.k1.file": folder / "key", "encryption.write_key": "k1", "privacy.mask": "/card"}
    made.settings["encryption.program_output"] = "false"
    made.start()
    yield made
    made.finish()


def test_a_cancelled_order_is_undone_and_its_retry_repeats_it(site):
    site.begin("cancelled", "order")
    site.until("cancelled", "r.wait_signal = 'go'")
    assert "ship (tool do) of task cancelled: to be undone" in site.on("cancel", "cancelled", "--rollback", "--dry-run")
    site.on("cancel", "cancelled", "--dry-run", code=2)
    site.on("rollback", "cancelled", "--reason", "too early", code=1)
    site.on("cancel", "cancelled", "--rollback", "--reason", "withdrawn")
    site.await_rollback("cancelled")
    assert site.effects("cancelled") == DONE + UNDONE
    assert "ended: 3 of 3 calls undone, 0 kept" in site.on("show", "cancelled")

    site.file("label").write_text("second")
    site.on("retry", "cancelled")
    site.until("cancelled", "r.wait_signal = 'go'")
    assert site.effects("cancelled") == DONE + UNDONE + DONE
    assert [step["result"] for step in site.steps("cancelled")] == ["second"]


@pytest.mark.full
def test_a_rollback_after_a_failure_survives_a_crash(site, kafka):
    site.file("hold-pay").touch()
    site.begin("crashed", "saga")
    site.until("crashed", "r.wait_signal = 'go'")
    site.on("signal", "crashed", "go", "--payload", '"fail"')
    wait_until(lambda: "undo pay PAY" in site.effects("crashed"), PATIENCE, "the second compensation")
    site.pods[-1].signal(signal.SIGKILL)
    site.pods[-1].wait(PATIENCE)
    assert "a rollback is in progress" in site.on("retry", "crashed", code=1)
    site.file("hold-pay").unlink()
    site.start()
    site.await_rollback("crashed")
    assert list(dict.fromkeys(site.effects("crashed"))) == DONE + UNDONE
    assert [site.effects("crashed").count(effect) for effect in (UNDONE[0], UNDONE[2])] == [1, 1]
    with holdfast.Client(kafka.bootstrap, topic_prefix=site.prefix, tenant_id="crashed") as client:
        ending = next(event for event in client.events() if isinstance(event, holdfast.events.RolledBack))
    assert (ending.rollback["undone"], ending.rollback["kept"]) == (3, 0)


@pytest.mark.parametrize(("task", "handler"), [("stopped", "middle"), ("expired", "middle"), ("nested", "top")])
def test_one_retry_of_an_interrupted_parent_retries_its_failed_child(site, task, handler):
    def latest(handler, condition):
        query = (
            "SELECT r.* FROM @schema@.agent_tasks k JOIN @schema@.agent_runs r ON r.run_id = k.active_run_id "
            f"WHERE k.tenant_id = %s AND r.handler = %s AND ({condition})"
        )
        return wait_until(lambda: site.db.sql(query, task, handler), PATIENCE, f"{handler}: {condition}")[0]

    site.begin(task, handler)
    latest("fragile", "r.status = 'failed'")
    parent = latest("middle", "r.wait_signal = 'go' AND coalesce(cardinality(r.wait_operations), 0) = 0")
    if task == "expired":
        site.db.sql("UPDATE @schema@.agent_runs SET deadline = now() WHERE run_id = %s", parent.run_id)
        site.db.sql("INSERT INTO @schema@.deadlines (run_id, at) VALUES (%s, now())", parent.run_id)
    else:
        site.on("cancel", task)
    latest("middle", "r.status IN ('cancelled', 'failed')")
    site.file(f"{task}.fixed").touch()
    assert "fragile" not in str(json.loads(site.on("retry", task, "--dry-run", "--json"))["reused"])
    site.on("retry", task)
    latest("fragile", "r.status = 'succeeded'")
    site.cli("signal", parent.task_id, "go", "--tenant", task)
    site.until(task, "r.status = 'succeeded'")
    assert handler != "top" or site.effects(task) == ["do pay"]


def test_a_retry_from_a_step_executes_it_again_and_pays_once(site):
    site.file("address").write_text("wrong")
    site.begin("street", "address")
    site.until("street", "r.status = 'failed'")
    site.file("address").write_text("right")

    def preview(*words):
        made = json.loads(site.on("retry", "street", "--dry-run", "--json", *words))
        return [[item["name"] for item in made[part]] for part in ("reused", "repeated")]

    everything = ["pay", "before", "street", "fee"]
    assert preview() == preview("--resume") == [everything, []]
    assert preview("--fresh") == [[], everything]
    assert preview("--from", "street") == [["pay", "before", "fee"], ["street"]]
    assert 'did you mean "street"' in site.on("retry", "street", "--from", "stret", code=2)
    site.on("retry", "street", "--from", "street", "--fresh", code=2)
    site.on("retry", "street", "--from", "street")
    site.until("street", "r.status = 'succeeded'")
    assert site.effects("street") == ["do pay", "do fee", "do right"]
    assert [step["name"] for step in site.steps("street")] == ["street"]

    site.file("address").write_text("other")
    site.on("retry", "street", "--from", "street")
    site.until("street", "r.status = 'failed'")
    assert "intent_conflict" in site.on("show", "street")
    assert site.effects("street") == ["do pay", "do fee", "do right"]


@pytest.mark.parametrize("mistake", [{"id": "wrong"}, "failed"], ids=["result", "verdict"])
def test_a_resolution_is_checked_and_can_be_corrected(site, mistake):
    task = "verdict" if mistake == "failed" else "result"
    operation = site.unknown_call(task)
    assert "result.id must be of type" in site.decide("resolve", operation, {"id": 7}, code=2)
    site.decide("resolve", operation, mistake)
    site.until(task, "r.status = 'failed'")
    site.decide("correct", operation, None, code=2)
    site.decide("correct", operation, {"id": "right"})
    site.on("retry", task)
    site.until(task, "r.status = 'succeeded'")
    assert json.loads(site.on("wait", task)) == {"id": "right"}
    assert "correctOperation" in site.cli("audit", "--json")
    site.on("rollback", task, "--reason", "refund")
    site.await_rollback(task)
    assert site.effects(task) == ["do lost", "undo lost right"]


def test_steps_and_log_lines_tell_what_happened(site):
    site.begin("talk", "talk")
    run = site.until("talk", "r.wait_signal = 'go'")
    replace_worker(site.pods[-1])
    site.on("signal", "talk", "go")
    site.until("talk", "r.status = 'succeeded'")

    first, second = site.steps("talk")
    assert (first["status"], first["attempt"], second["status"], second["attempt"]) == (
        ("attempt_failed", 1, "succeeded", 2)
    )
    assert "first attempt" in first["error"]["detail"] and second["duration_ms"] >= 50
    assert second["result"] == {"card": "[masked]", "note": "plain-text"}
    assert '"card":"[masked]"' in site.on("show", "talk")
    assert "plain-text" not in str(site.db.sql("SELECT * FROM @schema@.run_journal"))

    def lines():
        found = [line for line in site.pods[-1].events("worker.output") if line.get("task_id") == "talk"]
        return found if found and found[-1]["text"] == "after" else None

    logged = wait_until(lines, PATIENCE, "the last line")
    assert {(line["run_id"], line["trace_id"]) for line in logged} == {(str(run.run_id), TRACE)}
    assert [(line["level"], line.get("step")) for line in logged] == [
        ("info", None), ("info", "flaky"), ("warn", "flaky"), ("info", "flaky"), ("info", "pay"), ("error", None), ("info", None),
    ]  # fmt: skip
    between = logged[5]["text"] + logged[5].get("traceback", "")
    assert between.startswith("between") and "caught" in between and "repairs." in between
