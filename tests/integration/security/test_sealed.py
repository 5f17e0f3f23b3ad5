"""Encryption at rest, end to end on real services: what users and remotes said is in no table, and everything goes on."""
import json
import os
import signal
import subprocess
import urllib.request

import pytest

from tests.lib.stack import free_port, wait_until
from tests.lib.sealed import add_key, await_published, dump_rows, events_of, keys_in_use, parked, run_command, sealed_config, submit_under, tell, waits_again, with_canaries

SECRETS = ["CANARY-INPUT", "CANARY-REQUEST", "CANARY-RESULT", "CANARY-BODY", "CANARY-CHECKPOINT", "CANARY-SIGNAL",
           "CANARY-EARLY", "CANARY-EVENT", "CANARY-SEEN", "CANARY-RESOLVED", "CANARY-CARD"]


@pytest.fixture
def house(new_site, tmp_path):
    with new_site(tmp_path, with_canaries) as made:
        yield made


PLAN = {"steps": [{"id": "a", "tool": "pay", "request": {"secret": "CANARY-REQUEST"}},
                  {"id": "b", "tool": "pay", "request": {"got": {"$ref": "/steps/a/result/note"}}}]}
DOUBT = {"steps": [{"id": "a", "tool": "doubt", "request": {"secret": "CANARY-REQUEST"}}]}


def secrets_in(text):
    return [s for s in SECRETS if s in text]


def play(house, config, boss):
    """Runs of every kind: a plan with a reference, a takeover from a checkpoint, signals, a doubt that a person ends."""
    first = house.full_pod(config)
    hung = os.path.join(house.folder, "hung")
    tell(house, "agent", {"secret": "CANARY-EARLY"})  # before its task is there
    wait_until(lambda: house.db.sql("SELECT 1 FROM @schema@.requests WHERE outcome = 'waiting'"), 60, "the signal waits")
    leak = secrets_in(dump_rows(house))
    house.submit("agent", "agent", secret="CANARY-INPUT", hang=hung)
    wait_until(lambda: os.path.exists(hung), 60, "the agent has saved and hangs")
    first.kill()
    first.wait(60)
    house.full_pod(config)
    house.submit("plan", "plan", **PLAN)
    house.submit("doubt", "plan", **DOUBT)
    house.submit("told", "agent", secret="CANARY-INPUT")
    agent, plan = house.await_run("agent", "succeeded"), house.await_run("plan", "succeeded")
    wait_until(lambda: parked(house, "told"), 60, "the other agent waits")
    tell(house, "told", {"secret": "CANARY-SIGNAL"})
    told = house.await_run("told", "succeeded")
    run = house.await_run("doubt", "running")
    operation = f"default/{run}/a/1"
    house.await_status(operation, "unknown")
    revision = json.loads(run_command(house, boss, "op", "show", operation, "--json"))["revision"]
    run_command(house, boss, "op", "resolve", operation, "--succeeded", "--revision", str(revision), "--reason", "looked",
                  "--evidence", "CANARY-SEEN", "--result", '{"note": "CANARY-RESOLVED"}')
    house.await_run("doubt", "succeeded")
    await_published(house)
    return leak, agent, plan, told, run, operation


@pytest.mark.full
def test_without_encryption_the_canaries_are_found(house):
    """That the search can fail: the same runs, nothing sealed."""
    plain, boss = sealed_config(house, "plain", [], ""), sealed_config(house, "boss", [], "", house.boss_dsn)
    play(house, plain, boss)
    dump = dump_rows(house)
    found = {secret for secret in SECRETS if secret in dump}
    assert found == set(SECRETS) - {"CANARY-EVENT"}, "an event is deleted once it is published"
    assert "$sealed" not in dump


def test_nothing_plain_is_stored_and_everything_goes_on(house):
    add_key(house, "k1")
    add_key(house, "k2", as_hex=True)
    config = sealed_config(house, "pod", ["k1"], "k1")
    boss = sealed_config(house, "boss", ["k1"], "k1", house.boss_dsn)
    leak, agent, plan, told, doubt, operation = play(house, config, boss)
    dump = dump_rows(house)
    assert leak == [] and [s for s in SECRETS if s in dump] == [], "something is plain in a table"
    assert dump.count("$sealed") > 10
    assert secrets_in(house.logs()) == [], "something is plain in a log"
    for text in house.keys.values():
        assert text not in dump and text not in house.logs()

    # Consumers read plain results.
    output = events_of(house, agent)["run.succeeded"]["output"]
    assert output["told"] == {"secret": "CANARY-EARLY"} and output["takeover_seen"]
    assert output["from"] == {"at": 1, "secret": "CANARY-CHECKPOINT", "was": "CANARY-INPUT"}
    assert "CANARY-EVENT" in json.dumps(events_of(house, agent)["agent.said"])
    assert events_of(house, told)["run.succeeded"]["output"]["told"] == {"secret": "CANARY-SIGNAL"}
    steps = events_of(house, plan)["run.succeeded"]["output"]["steps"]
    assert steps["b"]["result"]["asked"] == {"got": "CANARY-RESULT"}, "a later request had the earlier result"
    assert events_of(house, doubt)["run.succeeded"]["output"]["steps"]["a"]["result"] == {"note": "CANARY-RESOLVED"}

    # People see what their keys open, but not what is masked.
    shown = run_command(house, boss, "show", "plan", "--json")
    assert "CANARY-RESULT" in shown and "CANARY-CARD" not in shown and "[masked]" in shown
    shown = run_command(house, boss, "op", "show", operation)
    assert "CANARY-BODY" in shown and "CANARY-SEEN" in shown
    keyless = sealed_config(house, "keyless", [], "", house.boss_dsn)
    shown = run_command(house, keyless, "show", "plan", "--json") + run_command(house, keyless, "op", "show", operation)
    assert "sealed with k1" in shown and not [s for s in SECRETS if s in shown]
    assert "key.k1" in run_command(house, keyless, "doctor", code=None)
    printed = run_command(house, boss, "config", "print")
    assert house.keys["k1"] not in printed and f"file = {house.folder}/k1" in printed

    # Rotation: all pods get the new key, then it writes, then the old one goes.
    assert keys_in_use(house) == {"k1"}
    both = sealed_config(house, "both", ["k1", "k2"], "k2", house.boss_dsn)
    run_command(house, both, "rekey")
    assert keys_in_use(house) == {"k2"}
    assert "key k1 is unused" in run_command(house, both, "rekey", "--count")
    house.end_pods()
    house.full_pod(sealed_config(house, "new", ["k2"], "k2"))
    house.produce("tasks", "agent", {"type": "retry", "task_id": "agent", "leave_signals": ["go"], "allow_succeeded": True})
    wait_until(lambda: waits_again(house, "agent"), 60, "the retried run read its input, saved and waits")
    only = sealed_config(house, "only", ["k2"], "k2", house.boss_dsn)
    assert "CANARY-BODY" in run_command(house, only, "op", "show", operation)
    assert secrets_in(dump_rows(house)) == []


@pytest.mark.full
def test_nothing_plain_beside_the_tables_with_a_key_of_the_environment(house):
    """Metrics, dead letters, logs, and events that wait for the relay; the key comes by a variable."""
    add_key(house, "k1")
    port = free_port()
    more = f"[key.k1]\nenv = THE_FIRST_KEY\n[encryption]\nwrite_key = k1\n[admin]\nlisten = 127.0.0.1:{port}\n[relay]\nenabled = false\n"
    house.full_pod(sealed_config(house, "pod", [], "", more=more), THE_FIRST_KEY=house.keys["k1"])
    house.submit("told", "agent", secret="CANARY-INPUT")
    house.submit("plan", "plan", **PLAN)
    wait_until(lambda: parked(house, "told"), 60, "the agent waits")
    house.produce("tasks", "told", {"type": "signal", "task_id": "told", "name": "go", "signal_id": "x", "payload": "ITS-OWN-WORDS",
                                    "run_id": "01890a5d-ac96-774b-bcce-b302099a8057"})
    [letter] = house.read("dead-letters", 1)
    tell(house, "told", {"secret": "CANARY-SIGNAL"})
    house.await_run("told", "succeeded")
    house.await_run("plan", "succeeded")
    with urllib.request.urlopen(f"http://127.0.0.1:{port}/metrics", timeout=20) as answer:
        metrics = answer.read().decode()
    waiting = house.db.sql("SELECT type, body FROM @schema@.outbox_events")
    assert {"run.succeeded", "operation.succeeded", "agent.said"} <= {row.type for row in waiting}
    said = repr(letter.value()) + repr(letter.headers())
    assert "ITS-OWN-WORDS" in said and "run_mismatch" in said, "a dead letter is the record, as its producer wrote it"
    assert "holdfast_operations_sent_total" in metrics and keys_in_use(house) == {"k1"}
    everything = {"dead letter": said, "metrics": metrics, "log": house.logs(), "tables": dump_rows(house)}
    for place, text in everything.items():
        assert [s for s in [*SECRETS, house.keys["k1"]] if s in text] == [], place
    agents = subprocess.run(["pgrep", "-P", str(house.processes[0].pid)], capture_output=True, text=True, check=True).stdout.split()
    for agent in agents:
        with open(f"/proc/{agent}/environ", "rb") as environment:
            assert b"THE_FIRST_KEY" not in environment.read(), "handlers do not inherit it"
    house.end_pods()
    keyless = house.full_pod(sealed_config(house, "keyless", [], "", more=more))
    assert keyless.wait(60) != 0
    assert "the environment variable named by env is not set" in house.logs()


@pytest.mark.full
def test_rekey_seals_what_was_stored_before(house):
    plain, boss = sealed_config(house, "plain", [], ""), sealed_config(house, "boss", [], "", house.boss_dsn)
    _, _, _, _, _, operation = play(house, plain, boss)
    house.end_pods()
    add_key(house, "k1")
    sealing = sealed_config(house, "sealing", ["k1"], "k1", house.boss_dsn)
    run_command(house, sealing, "rekey")
    assert keys_in_use(house) == set(), "without --plain only what is sealed is sealed anew"
    run_command(house, sealing, "rekey", "--plain")
    assert secrets_in(dump_rows(house)) == []
    assert "CANARY-BODY" in run_command(house, sealing, "op", "show", operation)
    before = dump_rows(house).splitlines()
    run_command(house, sealing, "rekey", "--plain")
    changed = set(dump_rows(house).splitlines()) ^ set(before)
    assert [line.split()[2] for line in changed] == ["holdfast.operator_actions"], "a second time there is only its audit entry"


@pytest.mark.full
def test_a_pod_without_the_key_gives_the_run_to_one_that_has_it(house):
    add_key(house, "k1")
    add_key(house, "k2")
    with_key, without = sealed_config(house, "with", ["k1"], "k1"), sealed_config(house, "without", ["k2"], "k2")
    house.full_pod(with_key)
    house.submit("told", "agent", secret="CANARY-INPUT")
    wait_until(lambda: parked(house, "told"), 60, "it waits")
    house.end_pods()
    keyless = house.full_pod(without)
    tell(house, "told", {"secret": "CANARY-SIGNAL"})
    wait_until(lambda: "acquire.sealed" in house.logs(), 60, "the pod says that it has no key")
    assert "add [key.k1]" in house.logs()
    house.full_pod(sealed_config(house, "both", ["k1", "k2"], "k1"))
    run = house.await_run("told", "succeeded")
    keyless.send_signal(signal.SIGTERM)  # what it relays waits for the key
    keyless.wait(60)
    await_published(house)
    assert events_of(house, run)["run.succeeded"]["output"]["told"] == {"secret": "CANARY-SIGNAL"}


@pytest.mark.full
def test_runs_that_a_pod_cannot_read_do_not_keep_it_from_the_rest(house):
    add_key(house, "k1")
    add_key(house, "k2")
    sealed = [f"sealed-{i}" for i in range(5)]
    submit_under(house, "k1", sealed, priority=5)
    submit_under(house, "k2", ["readable"])

    port = free_port()
    house.full_pod(sealed_config(house, "keyless", ["k2"], "k2", more=f"[pool]\nbatch = 2\n[admin]\nlisten = 127.0.0.1:{port}\n"))
    house.await_run("readable", "succeeded")  # it stands behind the others
    rows = house.db.sql("SELECT l.epoch, r.attempts, l.owner FROM @schema@.agent_runs r JOIN @schema@.worker_leases l "
                        "USING (run_id) WHERE r.task_id LIKE 'sealed-%%'")
    assert [(row.epoch, row.attempts, row.owner) for row in rows] == [(1, 0, None)] * 5, "each was looked at once"
    assert house.logs().count("acquire.sealed") == 1
    with urllib.request.urlopen(f"http://127.0.0.1:{port}/metrics", timeout=20) as answer:
        assert "\nholdfast_runs_left_to_others 5\n" in answer.read().decode()
    house.full_pod(sealed_config(house, "both", ["k1", "k2"], "k1"))
    for task in sealed:
        house.await_run(task, "succeeded")


@pytest.mark.full
def test_more_runs_than_a_pod_remembers_do_not_keep_it_from_the_rest_either(house):
    add_key(house, "k1")
    add_key(house, "k2")
    submit_under(house, "k1", [f"sealed-{i}" for i in range(1010)])
    submit_under(house, "k2", ["readable"])
    house.full_pod(sealed_config(house, "keyless", ["k2"], "k2", more="[pool]\nbatch = 1000\n"))
    house.await_run("readable", "succeeded", 50)  # before the first of the others are forgotten for their age


@pytest.mark.full
def test_a_value_that_was_moved_is_refused(house):
    add_key(house, "k1")
    config = sealed_config(house, "pod", ["k1"], "k1")
    house.full_pod(config)
    record = {"task_id": "mine", "handler": "agent", "input": {"secret": "CANARY-INPUT"}, "max_attempts": 3}
    house.produce("tasks", "mine", record)
    house.submit("other", "agent", secret="CANARY-INPUT")
    wait_until(lambda: parked(house, "mine") and parked(house, "other"), 60, "both wait")
    house.end_pods()
    house.db.sql("UPDATE @schema@.agent_runs SET checkpoint = (SELECT checkpoint FROM @schema@.agent_runs "
                 "WHERE task_id = 'other') WHERE task_id = 'mine' RETURNING 1")
    house.full_pod(config)
    tell(house, "mine", {})
    run = house.await_run("mine", "failed")
    await_published(house)
    failure = events_of(house, run)["run.failed"]["failure"]
    assert failure["reason"] == "sealed_value_refused" and "moved" in failure["detail"]


@pytest.mark.full
def test_a_doubt_is_compared_with_the_request_that_was_sealed(house):
    add_key(house, "k1")
    remote = house.remote()
    named = f"""
[tool.named]
url = {remote.url}/named?fault=close_after
allow_private = true
timeout_ms = 20000
capability = deterministic_id
key_field = /metadata/name
idempotency_header =
query_url = {remote.url}/named/{{operation_id}}
state_succeeded = found
tag = /tag
owner = /owner
owner_is = holdfast
spec = /spec
"""
    house.full_pod(sealed_config(house, "pod", ["k1"], "k1", more=named))
    house.submit("named", "plan", steps=[{"id": "a", "tool": "named", "request": {"secret": "CANARY-REQUEST"}}])
    run = house.await_run("named", "succeeded")
    operation = f"default/{run}/a/1"
    assert remote.executions(operation) == 1
    kinds = [row.kind for row in house.evidence(operation)]
    assert kinds == ["claimed", "unknown", "converged"], kinds
    await_published(house)
    assert secrets_in(dump_rows(house)) == [] and secrets_in(house.logs()) == []
    assert events_of(house, run)["operation.succeeded"]["operation"]["result"]["spec"]["secret"] == "CANARY-REQUEST"
