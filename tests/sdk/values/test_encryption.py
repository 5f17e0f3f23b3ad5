"""Searches a database dump and the pod's log for markers in every kind of user data.

test_sealed.py covers checkpoints, status queries and the storage format.
"""

import base64
import json
import os
import re
import signal
import subprocess
import urllib.request
from pathlib import Path

import pytest
from confluent_kafka.admin import NewTopic

from tests.lib.sealed import add_key, await_published, dump_rows, run_command, sealed_config, tell, with_canaries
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
kind = exec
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


def configure(site, name, keys, dsn=None, more=""):
    return sealed_config(site, name, keys, keys[-1] if keys else "", dsn, site.options + more)


def operation(site, step):
    query = (
        "SELECT o.* FROM @schema@.tool_operations o JOIN @schema@.operation_evidence e USING (operation_id) "
        "WHERE o.step_id = %s AND e.detail ? 'evidence'"
    )
    return wait_until(lambda: site.db.sql(query, step), PATIENCE, f"an attempt of {step} is recorded")[0]


def store_markers(site, keys):
    site.full_pod(configure(site, "pod", keys))
    operator = configure(site, "operator", keys, site.boss_dsn)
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
        site.produce("tasks", task, {"task_id": task, "handler": task, "max_attempts": 1} | record)
    tell(site, "finishes", "MARK-signal")
    tell(site, "absent", "MARK-early-signal")
    site.produce("events", "k", {"key": "PLAIN-event-key", "text": "MARK-source-event"})

    accepted = operation(site, "accepts")
    completion = {"operation_id": accepted.operation_id, "run_id": str(accepted.run_id), "verdict": "succeeded"}
    completion |= {"request_digest": accepted.request_digest, "result": "MARK-completion"}
    headers = {"Authorization": "Bearer a-token-for-the-tests"}
    url = f"http://127.0.0.1:{site.port}/v1/completions"
    urllib.request.urlopen(urllib.request.Request(url, json.dumps(completion).encode(), headers), timeout=60).close()

    operation(site, "declines")
    raised = operation(site, "raises")
    words = f"--succeeded --revision {raised.revision} --reason MARK-operator-reason --evidence MARK-seen"
    run_command(site, operator, "op", "resolve", raised.operation_id, *words.split(), "--result", '"MARK-resolved"')
    site.produce("tasks", "stuck", {"type": "cancel", "task_id": "stuck", "reason": LONGEST_REASON})
    schedule = ("--cron", "0 0 29 2 *", "--handler", "child", "--input", '{"text": "MARK-schedule"}')
    run_command(site, operator, "schedule", "set", "rare", *schedule)
    run_command(site, operator, "schedule", "run", "rare")
    wait_until(lambda: site.db.sql("SELECT 1 FROM @schema@.keyed_events"), PATIENCE, "the event is stored")
    repair(site, operator)
    for status, tasks in ("succeeded", "finishes accepts without_id"), ("failed", "crashes gives_up refuses typed"):
        for task in tasks.split():
            site.await_run(task, status, PATIENCE)
    site.await_run("stuck", "cancelled", PATIENCE)
    run_command(site, operator, "retry", "gives_up", "--reason", "MARK-retry-reason")
    site.db.sql("""SELECT @iface@.enqueue('child', '{"text": "MARK-enqueued"}', 'enqueued')""")
    site.await_run("enqueued", "succeeded", PATIENCE)
    idle = "SELECT NOT EXISTS (SELECT FROM @schema@.followups UNION SELECT FROM @schema@.agent_runs WHERE status IN ('pending', 'running'))"
    wait_until(lambda: site.db.one(idle), PATIENCE, "all work is done")
    if keys:
        wait_until(lambda: '"tool.stderr"' in site.logs(), PATIENCE, "the tool's unfinished line is logged")
    site.end_pods()
    run_command(site, operator, "tool", "pause", "accepts", "--reason", "MARK-pause-reason")
    run_command(site, operator, "handler", "pause", "child", "--reason", "MARK-pause-reason")
    run_command(site, operator, "gate", "close", "--reason", "MARK-gate-reason")
    site.raised, site.accepted = raised.operation_id, accepted.operation_id


def repair(site, operator):
    lost = operation(site, "lost").operation_id
    for verb, result in ("resolve", "MARK-mistaken"), ("correct", "MARK-corrected"):
        words = f"--revision {site.db.operation(lost).revision} --reason MARK-why --evidence MARK-statement"
        run_command(site, operator, "op", verb, lost, "--succeeded", *words.split(), "--result", f'"{result}"')
        if verb == "resolve":
            run_command(site, operator, "signal", "repaired", "go", "--payload", '"MARK-operator-signal"')
            site.await_run("repaired", "succeeded", PATIENCE)
    run_command(site, operator, "rollback", "repaired", "--reason", "MARK-rollback-reason")
    run_command(site, operator, "bulk", "cancel", "--label", "a=PLAIN-filter", "--reason", "MARK-bulk-reason")


def own_log(site):
    lines = site.logs().replace("MARK-tool-stderr", "").splitlines()  # without encryption, it passes through
    return "\n".join(x for x in lines if json.loads(x)["event"] not in PROGRAM_OUTPUT)


def reasons(site, config):
    commands = ("show", "stuck"), ("show", "gives_up"), ("op", "show", site.raised), ("status",)
    return markers("".join(run_command(site, config, *words, "--json", code=None) for words in commands)) & REASONS


def shown_markers(site, config):
    return markers("".join(run_command(site, config, "op", "show", o) for o in (site.raised, site.accepted)))


@pytest.fixture
def site(new_site, tmp_path, python_site):
    with WebApi() as api, new_site(tmp_path, with_canaries) as made:
        api.scripts["accepts"] = [reply({"id": "PLAIN-remote-id", "a": "MARK-body"}, 202, Location="/MARK-header")]
        api.scripts["refuses"] = [reply({"error": "MARK-refusal"}, 400)]
        api.scripts["private"] = [reply({"id": "MARK-private-id"})]
        made.port, events, worker = free_port(), made.topic("events"), python_worker(python_site, APP)
        made.admin.create_topics([NewTopic(events, 1, 1)])[events].result(PATIENCE)
        made.options = OPTIONS.format(port=made.port, worker=worker, api=api.url, folder=made.folder, events=events)
        add_key(made, "k1")
        add_key(made, "k2")
        yield made


@pytest.mark.full
def test_no_payload_is_stored_or_logged_in_plaintext(site):
    store_markers(site, ["k1"])
    dump = dump_rows(site)
    assert markers(dump) == markers(site.logs()) == set()
    assert markers(dump, "PLAIN") == DOCUMENTED_PLAINTEXT

    decrypt = [f"{site.build}/cli/holdfast", "decrypt", "-c", configure(site, "old", ["k1"])]
    log = subprocess.run(decrypt, input=site.logs(), capture_output=True, text=True, check=True, timeout=60).stdout
    printed = markers(str([json.loads(line) for line in log.splitlines()]))
    assert printed >= {"MARK-stderr", "MARK-child-exception", "MARK-tool-stderr"}

    run_command(site, configure(site, "both", ["k1", "k2"], site.boss_dsn), "rekey")
    assert {row.part for row in site.db.sql("SELECT * FROM @iface@.sealed_keys() WHERE key = 'k1'")} <= {"waiting"}
    operator = configure(site, "new", ["k2"], site.boss_dsn)
    assert shown_markers(site, operator) >= {"MARK-tool-exception", "MARK-header"}
    assert "MARK-tool-exception" in run_command(site, operator, "show", "stuck", "--json")
    assert markers(run_command(site, operator, "show", "stuck")) >= {"MARK-resolved", "MARK-operator-reason"}
    assert "MARK-resolved" in run_command(site, operator, "op", "search", "--task", "stuck", "--csv")
    assert reasons(site, operator) == REASONS
    masked = configure(site, "masked", ["k2"], site.boss_dsn, "[privacy]\nmask = /card\n")
    assert "MARK-tool-exception" not in shown_markers(site, masked)


@pytest.mark.full
def test_the_output_of_an_application_that_cannot_start_is_encrypted(site):
    """One pod loses its worker, and the other never gets one."""
    config = configure(site, "pod", ["k1"])
    site.full_pod(config)

    def started():
        return [json.loads(line)["pid"] for line in site.logs().splitlines() if '"worker.started"' in line]

    wait_until(lambda: '"pod.running"' in site.logs(), PATIENCE, "the pod runs")
    Path(site.folder, "broken").touch()
    os.kill(started()[0], signal.SIGKILL)
    printed = run_command(site, config, "run", "--name", "second", "--set", "admin.listen=", code=2)
    reports = "SELECT count(*) FROM @schema@.pod_reports WHERE worker_errors #>> '{app,detail}' ^@ '$sealed:'"
    wait_until(lambda: site.db.one(reports) == 2, PATIENCE, "both pods have reported")
    assert markers(dump_rows(site) + site.logs(), "START") == set()
    assert '"START-output' not in printed
    shown = run_command(site, configure(site, "operator", ["k1"], site.boss_dsn), "status", code=None)
    assert "| START-output" in shown and "exit code 1" in shown
    assert "$sealed:v1.k1." in run_command(site, configure(site, "keyless", [], site.boss_dsn), "status", code=None)


@pytest.mark.full
def test_events_carry_the_decrypted_reason(site):
    site.options = site.options.replace("enabled = false", "enabled = true")
    site.full_pod(configure(site, "pod", ["k1"]))
    site.produce("tasks", "stuck", {"task_id": "stuck", "handler": "stuck"})
    site.produce("tasks", "stuck", {"type": "cancel", "task_id": "stuck", "reason": LONGEST_REASON})
    site.await_run("stuck", "cancelled", PATIENCE)
    await_published(site)
    events = [json.loads(record.value()) for record in site.read("results", 1, settle=True)]
    [event] = [event for event in events if event["type"] == "run.cancelled"]
    assert event["failure"]["detail"] == LONGEST_REASON


@pytest.mark.full
def test_the_largest_values_can_be_encrypted(site):
    site.full_pod(configure(site, "pod", ["k1"]))
    site.produce("tasks", "largest", {"task_id": "largest", "handler": "largest", "max_attempts": 1})
    site.await_run("largest", "succeeded", PATIENCE)
    site.produce("tasks", "request", {"task_id": "request", "handler": "largest_request", "max_attempts": 1})
    site.produce(
        "tasks", "request", {"type": "signal", "task_id": "request", "name": "large", "payload": "x" * 799_000}
    )
    site.await_run("request", "succeeded", PATIENCE)


@pytest.mark.full
def test_rekey_and_erase_reach_what_was_stored_in_plaintext(site):
    store_markers(site, [])
    assert markers(dump_rows(site)) == MARKERS
    assert markers(own_log(site)) == set()
    # Neither command changes unpublished events, waiting requests or stored rejections.
    site.db.sql("DELETE FROM @schema@.outbox_events")
    site.db.sql("DELETE FROM @schema@.requests WHERE task_id IN ('absent', 'rejected')")
    operator = configure(site, "operator", ["k1"], site.boss_dsn)
    assert shown_markers(site, operator) >= {"MARK-tool-exception", "MARK-header"}
    run_command(site, operator, "rekey", "--plain")
    assert markers(dump_rows(site)) == set()
    assert shown_markers(site, operator) >= {"MARK-tool-exception", "MARK-header"}
    assert reasons(site, operator) == REASONS
    for task in "stuck", "accepts":
        run_command(site, operator, "erase", task, "--reason", "requested")
    assert shown_markers(site, operator) == {"MARK-operator-reason"}
