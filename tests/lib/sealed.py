"""An installation with encryption keys, whose handler and tools produce CANARY values."""

import base64
import json
import os
import subprocess
import sys

from confluent_kafka import Producer

from tests.lib.stack import wait_until

CONFIG = """\
[lease]
ttl_ms = 33000
heartbeat_ms = 1000
heartbeat_timeout_ms = 15000
[dispatch]
interval_ms = 50
retry_ms = 50
[sweep]
interval_ms = 50
[tool.pay]
kind = exec
command = {python} {folder}/tool.py pay
timeout_ms = 25000
mask = /card/number
[tool.doubt]
kind = exec
command = {python} {folder}/tool.py doubt
timeout_ms = 25000
[handler.agent]
kind = exec
command = {python} {folder}/agent.py
processes = 2
"""
TOOL = r"""
import json, sys
request = json.load(sys.stdin)
answer = {"id": "r-1", "card": {"number": "CANARY-CARD"}, "note": "CANARY-RESULT", "asked": request}
if sys.argv[1] == "doubt":
    answer["note"] = "CANARY-BODY"
print(json.dumps(answer))
sys.exit(3 if sys.argv[1] == "doubt" else 0)
"""
AGENT = r"""
import json, os, sys, time
for line in sys.stdin:
    context = json.loads(line)["context"]
    def say(what):
        print(json.dumps(what), flush=True)
    checkpoint, signals = context["checkpoint"], context["signals"]
    if not checkpoint:
        say({"save": {"at": 1, "secret": "CANARY-CHECKPOINT", "was": context["input"]["secret"]}})
        assert "revision" in json.loads(sys.stdin.readline())
        if context["input"].get("hang") and not os.path.exists(context["input"]["hang"]):
            open(context["input"]["hang"], "w").close()
            time.sleep(600)
        checkpoint = {"at": 1, "secret": "CANARY-CHECKPOINT", "was": context["input"]["secret"]}
    if not signals:
        say({"decision": "wait_signal", "name": "go", "checkpoint": checkpoint})
        continue
    say({"decision": "succeed", "output": {"told": signals[0]["payload"], "from": checkpoint,
                                           "takeover_seen": context["epoch"] > 1},
         "events": [{"type": "agent.said", "body": {"secret": "CANARY-EVENT"}}]})
"""


def with_canaries(site):
    """A setup function for new_site: writes the handler and the tool that sealed_config() declares."""
    site.keys = {}
    for file, text in (("tool.py", TOOL), ("agent.py", AGENT)):
        with open(os.path.join(site.folder, file), "w", encoding="utf-8") as out:
            out.write(text)


def add_key(site, name, as_hex=False):
    raw = os.urandom(32)
    text = raw.hex() if as_hex else base64.b64encode(raw).decode()
    with open(os.path.join(site.folder, name), "w", encoding="utf-8") as out:
        out.write(text + "\n")
    site.keys[name] = text


def sealed_config(site, name, keys, write, dsn=None, more=""):
    text = CONFIG.format(python=sys.executable, folder=site.folder)
    text += "".join(f"[key.{key}]\nfile = {site.folder}/{key}\n" for key in keys)
    text += f"[encryption]\nwrite_key = {write}\n" if write else ""
    return site.write_config(text + more, name, dsn)


def await_published(site):
    wait_until(lambda: not site.db.sql("SELECT 1 FROM @schema@.outbox_events"), 60, "everything is published")


def run_command(site, config, *arguments, code=0):
    done = site.holdfast(*arguments, config=config, code=code)
    return done.stdout + (done.stderr if code != 0 else "")


def dump_rows(site):
    """Every row of every table, as text."""
    text = subprocess.run(
        [os.path.join(site.postgres.bindir(), "pg_dump"), "--data-only", "--inserts", site.postgres.url(site.database)],
        capture_output=True,
        text=True,
        check=True,
        timeout=60,
    ).stdout
    return "\n".join(line for line in text.splitlines() if not line.startswith("\\"))  # random words of pg_dump


def submit_under(site, key, tasks, **members):
    """Runs that are sealed with this key, and wait for somebody who takes them."""
    site.full_pod(sealed_config(site, f"submits-{key}", [key], key, more="[pool]\nenabled = false\n"))
    producer = Producer({"bootstrap.servers": site.kafka.bootstrap})
    for task in tasks:
        record = {"task_id": task, "handler": "plan", "input": {"steps": []}} | members
        producer.produce(site.topic("tasks"), key=task, value=json.dumps(record))
    assert producer.flush(60) == 0
    wait_until(
        lambda: {row.task_id for row in site.db.sql("SELECT task_id FROM @schema@.agent_runs")} >= set(tasks),
        60,
        "they are submitted",
    )
    site.end_pods()


def tell(site, task, payload):
    site.produce(
        "tasks",
        task,
        {"type": "signal", "task_id": task, "name": "go", "signal_id": f"go-{task}", "payload": payload},
    )


def parked(site, task):
    rows = site.db.sql("SELECT wait_signal FROM @schema@.agent_runs WHERE task_id = %s", task)
    return rows and rows[0].wait_signal == "go"


def waits_again(site, task):
    return site.db.sql(
        "SELECT 1 FROM @schema@.agent_runs WHERE task_id = %s AND wait_signal = 'go' AND prev_run_id IS NOT NULL",
        task,
    )


def events_of(site, run_id):
    found = [json.loads(record.value()) for record in site.read("results", 1, settle=True)]
    return {event["type"]: event for event in found if event.get("run_id") == run_id}


def keys_in_use(site):
    return {row.key for row in site.db.sql("SELECT DISTINCT key FROM @iface@.sealed_keys()")}
