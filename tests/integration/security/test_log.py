"""The log of a pod: what users, handlers and remotes say is in the ledger and in dead letters, never in a line of the log."""
import json
import os
import sys

import pytest

from tests.lib.sealed import dump_rows, sealed_config, with_canaries
from tests.lib.stack import wait_until

TOOL = r"""
import sys
print('{"note": "CANARY-BODY"}')
sys.exit(int(sys.argv[1]))
"""

# Answers as it is asked to, a word of its own each time; then it succeeds.
HANDLER = r"""
import json, os, sys
said = {
    "retry": {"decision": "fail", "retry_after_ms": 1, "failure": {"reason": "CANARY-FAILURE", "detail": "CANARY-FAILURE"}},
    "word": {"decision": "CANARY-WORD"},
    "field": {"decision": "succeed", "output": {}, "CANARY-FIELD": 1},
    "event": {"decision": "succeed", "output": {}, "events": [{"type": "run.CANARY-TYPE", "body": {}}]},
    "wait": {"decision": "plan", "operations": ["CANARY-OPERATION"], "wait": "all"},
    "tool": {"decision": "plan", "intents": [{"id": "a", "tool": "CANARY-TOOL", "request": {}}]},
    "constraint": {"decision": "succeed", "output": {"canary": "CANARY-CONSTRAINT"}},
    "cast": {"decision": "succeed", "output": {"canary_n": "CANARY-CAST"}},
}
for line in sys.stdin:
    asked = json.loads(line)["context"]["input"]
    mark = asked["mark"]
    if os.path.exists(mark):
        print('{"decision": "succeed", "output": {}}', flush=True)
        continue
    open(mark, "w").close()
    if asked["how"] == "line":
        print('{"decision": CANARY-LINE}', flush=True)
    elif asked["how"] == "json":
        print('{"decision": "succeed", "CANARY-TWICE": 1, "CANARY-TWICE": 2}', flush=True)
    elif asked["how"] == "other":
        print('{"save": "CANARY-OTHER"}', flush=True)
    else:
        print(json.dumps(said[asked["how"]]), flush=True)
"""

HOWS = ["retry", "word", "field", "event", "wait", "tool", "line", "json", "other", "constraint", "cast"]

# PostgreSQL explains the violation of a constraint with the whole row, and quotes a value that it cannot read.
CONSTRAINTS = [f"ALTER TABLE @schema@.{table} ADD CHECK ({rule})" for table, rule in (
    ("run_data", "coalesce(input ->> 'canary', output ->> 'canary', '') NOT LIKE 'CANARY%'"),
    ("run_data", "coalesce(input ->> 'canary_n', output ->> 'canary_n')::integer IS DISTINCT FROM 0"),
    ("operation_evidence", "detail::text NOT LIKE '%CANARY-STORED%'"))]

# What no task is.
RECORDS = ['{"task_id": "t", "handler": "said", "CANARY-KEY": 1}', '{"task_id": "t", "handler": "said", "priority": "CANARY-PRIORITY"}',
           'CANARY-TEXT', '{"task_id": "t", "handler": "said", "input": {"CANARY-TWICE": 1, "CANARY-TWICE": 2}}',
           '{"task_id": "t", "handler": "CANARY-HANDLER"}']

MORE = """
[tool.good]
kind = exec
command = {python} {folder}/tool.py 0
timeout_ms = 25000
[tool.bad]
kind = exec
command = {python} {folder}/tool.py 3
timeout_ms = 25000
[handler.said]
kind = exec
command = {python} {folder}/said.py
processes = 2
retry_ms = 10
[dispatch]
completions = true
"""


def prepare(site):
    site.create_topics("completions", partitions=1)
    for file, text in (("tool.py", TOOL), ("said.py", HANDLER)):
        with open(os.path.join(site.folder, file), "w", encoding="utf-8") as out:
            out.write(text)
    for text in CONSTRAINTS:
        site.db.connection.execute(text.replace("@schema@", site.db.schema))

def log_events(site, event):
    lines = [json.loads(line) for line in site.logs().splitlines() if line.startswith("{")]
    return [line for line in lines if line["event"] == event]


@pytest.fixture
def house(new_site, tmp_path):
    with new_site(tmp_path, with_canaries) as made:
        prepare(made)
        yield made


@pytest.mark.full
def test_no_line_has_what_somebody_said(house):
    house.full_pod(sealed_config(house, "pod", [], "", more=MORE.format(python=sys.executable, folder=house.folder)),
                   HOLDFAST_LEASE_TTL_MS="45000", HOLDFAST_LEASE_HEARTBEAT_TIMEOUT_MS="20000")  # no step ends but by itself
    for how in HOWS:
        house.submit(how, "said", how=how, mark=os.path.join(house.folder, how), secret="CANARY-INPUT")
    house.submit("plan", "plan", steps=[{"id": "a", "tool": "good", "request": {"secret": "CANARY-REQUEST"}},
                                        {"id": "b", "tool": "bad", "request": {"secret": "CANARY-REQUEST"}}])
    house.submit("kept-out", "said", canary="CANARY-CONSTRAINT")
    house.submit("cannot-be-cast", "said", canary_n="CANARY-CAST")
    for value in RECORDS:
        house.produce("tasks", "t", value)
    house.produce("intents", "i", '{"CANARY-INTENT": 1}')
    house.produce("wakeups", "w", '{"CANARY-WAKEUP": 1}')
    house.produce("completions", "c", '{"CANARY-COMPLETION": 1}')
    for how in HOWS:
        house.await_run(how, "succeeded")
    operation = f"default/{house.await_run('plan', 'running')}/b/1"
    house.await_status(operation, "unknown")
    house.produce("completions", "c", {"operation_id": operation, "run_id": operation.split("/")[1], "verdict": "succeeded",
                                       "request_digest": house.db.operation(operation).request_digest,
                                       "result": {"note": "CANARY-STORED"}})

    # It happened, and where it belongs it is found.
    wait_until(lambda: len(log_events(house, "dispatch.dead_lettered")) >= 3 and log_events(house, "wakeup.not_understood")
               and len(log_events(house, "record.dead_lettered")) >= len(RECORDS) + 2, 60, "all of it is refused")
    failed = sorted(line["reason"] for line in log_events(house, "step.failed"))
    assert failed == ["decision_refused"] * 3 + ["invalid"] * 2 + ["item_error"] * 2 + ["output_refused"] * 3
    assert {line["reason"] for line in log_events(house, "dispatch.dead_lettered")} >= {"not_storable"}
    details = [line["detail"] for line in log_events(house, "write.refused") if "detail" in line]
    assert any("constraint run_data_check" in detail for detail in details) and any(detail.startswith("22P02") for detail in details), details
    letters = house.read("dead-letters", len(RECORDS) + 5)
    for word in ("CONSTRAINT", "CAST", "KEY", "PRIORITY", "TEXT", "TWICE", "INTENT", "COMPLETION", "STORED"):
        assert any(f"CANARY-{word}".encode() in letter.value() for letter in letters), word
    dump = dump_rows(house)
    assert all(f"CANARY-{word}" in dump for word in ("INPUT", "REQUEST", "BODY"))
    headers = json.dumps([[value.decode() for name, value in letter.headers() if name == "detail"] for letter in letters])
    assert "CANARY-CAST" not in headers and "CANARY-CONSTRAINT" not in headers and "CANARY-STORED" not in headers

    found = [line for line in house.logs().splitlines() if "CANARY" in line]
    assert not found, "\n".join(found)
