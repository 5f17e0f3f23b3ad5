"""Searches a database dump and the pod's log for markers in every kind of user data.

test_sealed.py covers checkpoints, status queries and the storage format.
"""

import base64
import contextlib
import json
import os
import re
import signal
import subprocess
import urllib.request
from pathlib import Path

import pytest
from confluent_kafka.admin import NewTopic

from tests.lib.sealed import Sealed
from tests.lib.stack import free_port, wait_until
from tests.lib.web_api import WebApi, reply
from tests.sdk.cluster import APPS, PATIENCE, python_worker

OPTIONS = """
[admin]
listen = 127.0.0.1:{port}
token = a-token-for-the-tests
[relay]
enabled = false
[worker.app]
command = if [ -e {folder}/broken ]; then echo START-output; exit 1; fi; {worker}
[publish]
topics = markers
[source.paid]
topic = {events}
action = event
event = paid
event_key = /key
[handler.crashes]
kind = command
command = echo MARK-stdout; echo MARK-stderr >&2; exit 1
[handler.gives_up]
command = while read -r line; do echo '{{"decision": "fail", "failure": {{"reason": "MARK-failure-reason"}}}}'; done
[tool.accepts]
url = {api}/accepts/{{path}}
allow_private = true
timeout_ms = 25s
[tool.refuses]
url = {api}/refuses
allow_private = true
timeout_ms = 25s
[tool.without_id]
url = {api}/private
allow_private = true
timeout_ms = 25s
remote_id = /none
[tool.prints]
kind = exec
command = printf MARK-tool-stderr >&2; echo {{}}; true
timeout_ms = 25s
"""
TOOLS = "accepts", "refuses", "without_id", "prints"
APP = APPS / "markers.py"
PROGRAM_OUTPUT = {"worker.output", "handler.stderr", "handler.stdout"}
REASONS = {"MARK-cancel-reason", "MARK-operator-reason", "MARK-retry-reason", "MARK-pause-reason", "MARK-gate-reason"}
LONGEST_REASON = 'MARK-cancel-reason "\\'.ljust(998, ".") + "é"
DOCUMENTED_PLAINTEXT = {"PLAIN-label", "PLAIN-remote-id", "PLAIN-concurrency-key", "PLAIN-event-key", "PLAIN-filter"}


def markers(text, kind="MARK"):
    """Also finds markers in base64, the form of published messages."""
    for encoded in re.findall(r'"(TUFSSy[\w+/]+=*)\\?"', text):
        text += " " + base64.b64decode(encoded + "==").decode(errors="replace")
    return set(re.findall(kind + r"-[a-z-]*[a-z]", text))


with open(__file__, encoding="utf-8") as source:
    MARKERS = markers(source.read() + APP.read_text()) - {"MARK-tool-stderr"}  # that one is only logged


class Site(Sealed):
    def configure(self, name, keys, dsn=None, more=""):
        return self.config(name, keys, keys[-1] if keys else "", dsn, self.options + more)

    def operation(self, step):
        query = (
            "SELECT o.* FROM @schema@.tool_operations o JOIN @schema@.operation_evidence e USING (operation_id) "
            "WHERE o.step_id = %s AND e.detail ? 'evidence'"
        )
        return wait_until(lambda: self.db.sql(query, step), PATIENCE, f"an attempt of {step} is recorded")[0]

    def store_markers(self, keys):
        self.full_pod(self.configure("pod", keys))
        operator = self.configure("operator", keys, self.boss_dsn)
        steps = [{"id": tool, "tool": tool, "request": {"path": "MARK-url"}} for tool in TOOLS]
        for task, record in {
            "finishes": {"input": {"text": "MARK-input"}, "labels": {"a": "PLAIN-label"}},
            "stuck": {"concurrency_key": "PLAIN-concurrency-key"},
            "repaired": {},
            "typed": {"input": {"count": "MARK-invalid-input"}},
            "without_id": {"handler": "plan", "input": {"steps": steps[2:]}},
            "crashes": {},
            "gives_up": {},
            "accepts": {"handler": "plan", "input": {"steps": steps[:1]}},
            "refuses": {"handler": "plan", "input": {"steps": steps[1:2]}},
            "rejected": {"handler": "plan", "input": {"MARK-rejected-key": "\0"}},
        }.items():
            self.produce("tasks", task, {"task_id": task, "handler": task, "max_attempts": 1} | record)
        self.tell("finishes", "MARK-signal")
        self.tell("absent", "MARK-early-signal")
        self.produce("events", "k", {"key": "PLAIN-event-key", "text": "MARK-source-event"})

        accepted = self.operation("accepts")
        completion = {"operation_id": accepted.operation_id, "run_id": str(accepted.run_id), "verdict": "succeeded"}
        completion |= {"request_digest": accepted.request_digest, "result": "MARK-completion"}
        headers = {"Authorization": "Bearer a-token-for-the-tests"}
        url = f"http://127.0.0.1:{self.port}/v1/completions"
        urllib.request.urlopen(
            urllib.request.Request(url, json.dumps(completion).encode(), headers), timeout=60
        ).close()

        self.operation("declines")
        raised = self.operation("raises")
        words = f"--succeeded --revision {raised.revision} --reason MARK-operator-reason --evidence MARK-seen"
        self.command(operator, "op", "resolve", raised.operation_id, *words.split(), "--result", '"MARK-resolved"')
        self.produce("tasks", "stuck", {"type": "cancel", "task_id": "stuck", "reason": LONGEST_REASON})
        schedule = ("--cron", "0 0 29 2 *", "--handler", "child", "--input", '{"text": "MARK-schedule"}')
        self.command(operator, "schedule", "set", "rare", *schedule)
        self.command(operator, "schedule", "run", "rare")
        wait_until(lambda: self.db.sql("SELECT 1 FROM @schema@.keyed_events"), PATIENCE, "the event is stored")
        self.repair(operator)
        for status, tasks in ("succeeded", "finishes accepts without_id"), ("failed", "crashes gives_up refuses typed"):
            for task in tasks.split():
                self.await_run(task, status, PATIENCE)
        self.await_run("stuck", "cancelled", PATIENCE)
        self.command(operator, "retry", "gives_up", "--reason", "MARK-retry-reason")
        self.db.sql("""SELECT @iface@.enqueue('child', '{"text": "MARK-enqueued"}', 'enqueued')""")
        self.await_run("enqueued", "succeeded", PATIENCE)
        idle = "SELECT NOT EXISTS (SELECT FROM @schema@.followups UNION SELECT FROM @schema@.agent_runs WHERE status IN ('pending', 'running'))"
        wait_until(lambda: self.db.one(idle), PATIENCE, "all work is done")
        if keys:
            wait_until(lambda: '"tool.stderr"' in self.logs(), PATIENCE, "the tool's unfinished line is logged")
        self.end_pods()
        self.command(operator, "tool", "pause", "accepts", "--reason", "MARK-pause-reason")
        self.command(operator, "handler", "pause", "child", "--reason", "MARK-pause-reason")
        self.command(operator, "gate", "close", "--reason", "MARK-gate-reason")
        self.raised, self.accepted = raised.operation_id, accepted.operation_id

    def repair(self, operator):
        lost = self.operation("lost").operation_id
        for verb, result in ("resolve", "MARK-mistaken"), ("correct", "MARK-corrected"):
            words = f"--revision {self.db.operation(lost).revision} --reason MARK-why --evidence MARK-statement"
            self.command(operator, "op", verb, lost, "--succeeded", *words.split(), "--result", f'"{result}"')
            if verb == "resolve":
                self.command(operator, "signal", "repaired", "go", "--payload", '"MARK-operator-signal"')
                self.await_run("repaired", "succeeded", PATIENCE)
        self.command(operator, "rollback", "repaired", "--reason", "MARK-rollback-reason")
        self.command(operator, "bulk", "cancel", "--label", "a=PLAIN-filter", "--reason", "MARK-bulk-reason")

    def own_log(self):
        lines = self.logs().replace("MARK-tool-stderr", "").splitlines()  # without encryption, it passes through
        return "\n".join(x for x in lines if json.loads(x)["event"] not in PROGRAM_OUTPUT)

    def reasons(self, config):
        commands = ("show", "stuck"), ("show", "gives_up"), ("op", "show", self.raised), ("status",)
        return markers("".join(self.command(config, *words, "--json", code=None) for words in commands)) & REASONS

    def shown(self, config):
        return markers("".join(self.command(config, "op", "show", o) for o in (self.raised, self.accepted)))


@pytest.fixture
def site(build, postgres, kafka, tmp_path, python_site):
    with WebApi() as api, contextlib.closing(Site(build, postgres, kafka, tmp_path)) as made:
        api.scripts["accepts"] = [reply({"id": "PLAIN-remote-id", "a": "MARK-body"}, 202, Location="/MARK-header")]
        api.scripts["refuses"] = [reply({"error": "MARK-refusal"}, 400)]
        api.scripts["private"] = [reply({"id": "MARK-private-id"})]
        made.port, events, worker = free_port(), made.topic("events"), python_worker(python_site, APP)
        made.admin.create_topics([NewTopic(events, 1, 1)])[events].result(PATIENCE)
        made.options = OPTIONS.format(port=made.port, worker=worker, api=api.url, folder=made.folder, events=events)
        made.key("k1")
        made.key("k2")
        yield made


def test_no_payload_is_stored_or_logged_in_plaintext(site):
    site.store_markers(["k1"])
    dump = site.dump()
    assert markers(dump) == markers(site.logs()) == set()
    assert markers(dump, "PLAIN") == DOCUMENTED_PLAINTEXT

    decrypt = [f"{site.build}/cli/holdfast", "decrypt", "-c", site.configure("old", ["k1"])]
    log = subprocess.run(decrypt, input=site.logs(), capture_output=True, text=True, check=True, timeout=60).stdout
    printed = markers(str([json.loads(line) for line in log.splitlines()]))
    assert printed >= {"MARK-stderr", "MARK-child-exception", "MARK-tool-stderr"}

    site.command(site.configure("both", ["k1", "k2"], site.boss_dsn), "rekey")
    assert {row.part for row in site.db.sql("SELECT * FROM @iface@.sealed_keys() WHERE key = 'k1'")} <= {"waiting"}
    operator = site.configure("new", ["k2"], site.boss_dsn)
    assert site.shown(operator) >= {"MARK-tool-exception", "MARK-header"}
    assert "MARK-tool-exception" in site.command(operator, "show", "stuck")
    assert site.reasons(operator) == REASONS
    masked = site.configure("masked", ["k2"], site.boss_dsn, "[privacy]\nmask = /card\n")
    assert "MARK-tool-exception" not in site.shown(masked)


def test_the_output_of_an_application_that_cannot_start_is_encrypted(site):
    """One pod loses its worker, and the other never gets one."""
    config = site.configure("pod", ["k1"])
    site.full_pod(config)

    def started():
        return [json.loads(line)["pid"] for line in site.logs().splitlines() if '"worker.started"' in line]

    wait_until(lambda: '"pod.running"' in site.logs(), PATIENCE, "the pod runs")
    Path(site.folder, "broken").touch()
    os.kill(started()[0], signal.SIGKILL)
    printed = site.command(config, "run", "--name", "second", "--set", "admin.listen=", code=2)
    reports = "SELECT count(*) FROM @schema@.pod_reports WHERE worker_errors #>> '{app,detail}' ^@ '$sealed:'"
    wait_until(lambda: site.db.one(reports) == 2, PATIENCE, "both pods have reported")
    assert markers(site.dump() + site.logs(), "START") == set()
    assert '"START-output' not in printed
    shown = site.command(site.configure("operator", ["k1"], site.boss_dsn), "status", code=None)
    assert "| START-output" in shown and "exit code 1" in shown
    assert "$sealed:v1.k1." in site.command(site.configure("keyless", [], site.boss_dsn), "status", code=None)


def test_events_carry_the_decrypted_reason(site):
    site.options = site.options.replace("enabled = false", "enabled = true")
    site.full_pod(site.configure("pod", ["k1"]))
    site.produce("tasks", "stuck", {"task_id": "stuck", "handler": "stuck"})
    site.produce("tasks", "stuck", {"type": "cancel", "task_id": "stuck", "reason": LONGEST_REASON})
    site.await_run("stuck", "cancelled", PATIENCE)
    site.await_published()
    events = [json.loads(record.value()) for record in site.read("results", 1, settle=True)]
    [event] = [event for event in events if event["type"] == "run.cancelled"]
    assert event["failure"]["detail"] == LONGEST_REASON


@pytest.mark.full
def test_the_largest_values_can_be_encrypted(site):
    site.full_pod(site.configure("pod", ["k1"]))
    site.produce("tasks", "largest", {"task_id": "largest", "handler": "largest", "max_attempts": 1})
    site.await_run("largest", "succeeded", PATIENCE)
    site.produce("tasks", "request", {"task_id": "request", "handler": "largest_request", "max_attempts": 1})
    site.produce(
        "tasks", "request", {"type": "signal", "task_id": "request", "name": "large", "payload": "x" * 799_000}
    )
    site.await_run("request", "succeeded", PATIENCE)


@pytest.mark.full
def test_rekey_and_erase_reach_what_was_stored_in_plaintext(site):
    site.store_markers([])
    assert markers(site.dump()) == MARKERS
    assert markers(site.own_log()) == set()
    # Neither command changes unpublished events, waiting requests or stored rejections.
    site.db.sql("DELETE FROM @schema@.outbox_events")
    site.db.sql("DELETE FROM @schema@.requests WHERE task_id IN ('absent', 'rejected')")
    operator = site.configure("operator", ["k1"], site.boss_dsn)
    assert site.shown(operator) >= {"MARK-tool-exception", "MARK-header"}
    site.command(operator, "rekey", "--plain")
    assert markers(site.dump()) == set()
    assert site.shown(operator) >= {"MARK-tool-exception", "MARK-header"}
    assert site.reasons(operator) == REASONS
    for task in "stuck", "accepts":
        site.command(operator, "erase", task, "--reason", "requested")
    assert site.shown(operator) == {"MARK-operator-reason"}
