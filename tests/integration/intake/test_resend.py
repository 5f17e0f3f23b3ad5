"""Retries, resent tasks and early signals, through the CLI and a whole pod."""

import json
import sys
from pathlib import Path

import pytest

from tests.lib.sealed import add_key, await_published, events_of, keys_in_use, run_command, sealed_config, with_canaries
from tests.lib.stack import wait_until

HANDLER = """
import json, sys, time

def payer(c):
    if not c["checkpoint"]:
        return {"decision": "plan", "checkpoint": {"paid": True},
                "intents": [{"id": "pay", "tool": "bank", "request": {"task": c["task_id"], "at": time.time()}}]}
    if len(c["earlier"]) < c["input"].get("failing_runs", 0):
        return {"decision": "fail"}
    return {"decision": "succeed", "output": c["operations"][0]["result"]}

def scripted(c):
    seen = c["checkpoint"].get("seen", []) + [[s["payload"] for s in c["signals"]]]
    if len(seen) > len(c["input"]["decisions"]):
        return {"decision": "succeed", "output": seen}
    return c["input"]["decisions"][len(seen) - 1] | {"checkpoint": {"seen": seen}}

for line in sys.stdin:
    if c := json.loads(line).get("context"):
        print(json.dumps((scripted if "decisions" in c["input"] else payer)(c)), flush=True)
"""
CONFIG = """\
[tool.bank]
kind = exec
command = sh -c 'tee -a {folder}/payments'
timeout_ms = 25000
[handler.keeping]
kind = exec
command = {python} {folder}/handler.py
processes = 1
[handler.default]
kind = exec
command = {python} {folder}/handler.py
processes = 1
signals = next_decision
"""


def start(site, key=None, more=""):
    Path(site.folder, "handler.py").write_text(HANDLER)
    if key:
        add_key(site, key)
    more += CONFIG.format(folder=site.folder, python=sys.executable)
    site.operator = sealed_config(site, "operator", site.keys, key, site.boss_dsn, more)
    site.full_pod(
        sealed_config(site, "pod", site.keys, key, more=more),
        HOLDFAST_LEASE_TTL_MS="45000",
        HOLDFAST_LEASE_HEARTBEAT_TIMEOUT_MS="20000",
    )


def cli(site, *arguments, code=0):
    return run_command(site, site.operator, *arguments, code=code)


def ended(site, task, status, runs=1):
    wait_until(
        lambda: site.db.one("SELECT count(*) FROM @schema@.agent_runs WHERE task_id = %s", task) == runs,
        60,
        f"{task} has {runs} runs",
    )
    site.await_run(task, status)
    return json.loads(cli(site, "show", task, "--json"))["runs"][0]


def payments(site, task):
    return Path(site.folder, "payments").read_text().count(f'"{task}"')


@pytest.fixture
def shop(new_site, tmp_path):
    with new_site(tmp_path, with_canaries) as made:
        yield made


@pytest.mark.full
@pytest.mark.parametrize("key", [None, "k1"])
def test_only_a_fresh_retry_pays_again(shop, key):
    start(shop, key)
    shop.submit("order", "default", failing_runs=3)
    receipt = ended(shop, "order", "failed")["operations"][0]["result"]

    cli(shop, "retry", "order")
    refused = ended(shop, "order", "failed", 2)
    assert (refused["failure"]["reason"], refused["epoch"]) == ("intent_conflict", 1)
    assert 'step "pay"' in refused["failure"]["detail"]

    shop.produce("tasks", "order", {"type": "retry", "task_id": "order", "resume": True})
    assert ended(shop, "order", "failed", 3)["failure"] == {"reason": "handler_failed"}
    if key:
        shop.end_pods()
        start(shop, "k2")
        await_published(shop)
        cli(shop, "rekey")
        assert keys_in_use(shop) == {"k2"}
    cli(shop, "retry", "order", "--resume")
    assert ended(shop, "order", "succeeded", 4)["output"] == receipt
    assert "not shown" not in cli(shop, "show", "order")
    assert payments(shop, "order") == 1

    assert "cannot be combined" in cli(shop, "retry", "order", "--fresh", "--resume", code=2)
    cli(shop, "retry", "order", "--fresh", "--allow-succeeded")
    ended(shop, "order", "succeeded", 5)
    assert payments(shop, "order") == 2


@pytest.mark.full
@pytest.mark.parametrize("per_topic", [False, True])
def test_a_resent_task_pays_once(shop, per_topic):
    start(shop, more=f"[ingest]\ndedup_topics = {shop.topic('tasks')}\n" if per_topic else "")
    records = Path(shop.folder, "tasks.jsonl")
    records.write_text('{"task_id": "order", "handler": "default"}\n')
    cli(shop, "submit", records)
    run_id = ended(shop, "order", "succeeded")["run_id"]
    cli(shop, "submit", records)
    wait_until(lambda: "submission.duplicate" in events_of(shop, run_id), 60, "the duplicate is reported")
    assert payments(shop, "order") == 1
    cli(shop, "submit", records, "--dedup", "none")
    ended(shop, "order", "succeeded", 2)
    assert payments(shop, "order") == 2

    assert "task_id or none" in cli(shop, "submit", records, "--dedup", "yes", code=2)
    assert '"typo" is neither' in cli(shop, "config", "print", "--set=ingest.dedup_topics=typo", code=None)
    cli(shop, "config", "print", "--set=ingest.dedup_topics=b , a", "--set=ingest.tenants=a=x, b = y")


@pytest.mark.full
def test_early_signals(shop):
    sleep = {"decision": "sleep", "ms": 1}
    call = {"decision": "plan", "intents": [{"id": "pay", "tool": "bank"}]}
    wait = {"decision": "wait_signal", "name": "approved", "ms": 1}
    everything = [0, 1, 2]
    cases = {
        "kept": ("keeping", [sleep, call, wait, wait, sleep], [everything] * 4 + [[0, 2], [0]]),
        "legacy": ("default", [call, wait], [everything, [], []]),
        "listed": (
            "default",
            [sleep | {"consume": []}, sleep | {"consume": ["listed-1"]}],
            [everything, everything, [0, 2]],
        ),
        "override": ("keeping", [wait, sleep | {"consume": ["override-0"]}], [everything, everything, [1, 2]]),
    }
    start(shop)
    for task, (handler, decisions, _) in cases.items():
        for n, name in enumerate(("other", "approved", "approved")):
            shop.produce(
                "tasks",
                task,
                {"type": "signal", "task_id": task, "signal_id": f"{task}-{n}", "name": name, "payload": n},
            )
        shop.submit(task, handler, decisions=decisions)
    for task, (_, _, seen) in cases.items():
        assert ended(shop, task, "succeeded")["output"] == seen, task
    signals = json.loads(cli(shop, "show", "kept", "--json"))["signals"]
    assert [s["consumed_decision"] for s in signals] == [None, "wait_signal approved", "sleep"]
    assert signals[0]["reason"] == "unconsumed"
    assert "at revision 2, by the step that decided plan pay" in cli(shop, "show", "legacy")
