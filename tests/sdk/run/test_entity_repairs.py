"""Retries, rollbacks and deploys of tasks that send events or have consumed signals, on an encrypting pod."""

import contextlib
import json
import signal
from pathlib import Path

import pytest

import holdfast
from tests.lib import stack
from tests.sdk.cluster import APPS, PATIENCE, python_worker
from tests.sdk.streaming import operate, serve, with_streams

pytestmark = pytest.mark.timeout(600)


@contextlib.contextmanager
def started(new_site, python_site, folder):
    worker = python_worker(python_site, APPS / "wallets.py")
    with stack.Redis() as redis, new_site(folder, with_streams, worker, redis) as made:
        made.start().await_events("worker.started", PATIENCE)
        serve(made)
        made.until("count(*) = 2 FROM @schema@.flow_policies WHERE entity")
        yield made


@pytest.fixture(scope="module")
def site(new_site, python_site, tmp_path_factory):
    with started(new_site, python_site, tmp_path_factory.mktemp("wallets")) as made:
        yield made


def cli(site, line, *words, code=0):
    done = operate(site, *line.split(), *words, code=code)
    return done.stdout + done.stderr


def last_run(site, task, condition):
    active = f"SELECT active_run_id FROM @schema@.agent_tasks WHERE task_id = '{task}'"
    site.until(f"EXISTS (SELECT FROM @schema@.agent_runs r WHERE run_id = ({active}) AND {condition})")


def ends(site, task, status):
    last_run(site, task, f"status = '{status}' AND NOT @schema@.rolling_back(run_id)")


def order(site, task, **how):
    site.client.submit("order", how, task_id=task)


def balance(site, key):
    return site.client.entity_state("wallet", key)


def effects(site, task):
    return Path(site.folder, f"{task}.log").read_text().split()


def reopen(site, task):
    Path(site.folder, f"{task}.open").touch()


def test_each_rollback_undoes_the_event_and_each_retry_sends_it_again(site):
    order(site, "saga", undo=True, event={"book": True})
    ends(site, "saga", "failed")
    cli(site, "retry saga")
    ends(site, "saga", "failed")
    assert balance(site, "saga") == 100
    reopen(site, "saga")
    cli(site, "retry saga")
    ends(site, "saga", "succeeded")
    assert (balance(site, "saga"), effects(site, "saga")) == (70, ["book", "book", "book", "ship"])
    assert "left over" not in cli(site, "show saga")


def test_an_opposite_event_holds_new_calls(site):
    order(site, "opposite", returns=30)
    ends(site, "opposite", "failed")
    reopen(site, "opposite")
    cli(site, "retry opposite --from ship")
    site.until("EXISTS (SELECT FROM @schema@.pending_approvals WHERE task_id = 'opposite' AND NOT quiet)")
    assert "give_back" in cli(site, "approval list")


def test_a_rollback_lists_an_event_without_an_undo_and_stays_outside_it(site):
    order(site, "half", waits=True, event={"book": True})
    last_run(site, "half", "wait_signal = 'go'")
    assert "debit (entity wallet) of task half: kept" in cli(site, "cancel half --rollback --reason test")
    ends(site, "half", "cancelled")
    assert (balance(site, "half"), effects(site, "half")) == (70, ["book"])


@pytest.mark.full
def test_an_event_that_the_task_took_back_is_not_undone_again(site):
    order(site, "same", undo=True, returns=30)
    order(site, "part", undo=True, returns=10)
    ends(site, "same", "failed")
    refused = "SELECT operation_id FROM @schema@.tool_operations WHERE undo_state = 'refused'"
    site.until(f"EXISTS ({refused})")
    assert (balance(site, "same"), balance(site, "part")) == (100, 80)
    cli(site, "op compensate --reason test", site.db.one(refused))
    ends(site, "part", "failed")
    reopen(site, "same")
    cli(site, "retry same")
    ends(site, "same", "succeeded")
    assert (balance(site, "same"), balance(site, "part")) == (70, 110)


def test_a_refused_event_or_undo_is_sent_again_behind_later_events(site):
    def book(key, cents):
        site.client.submit("wallet", {"id": key, "cents": cents}, ordered=True).result(PATIENCE)

    def retry_alone():
        failed = "SELECT task_id FROM @schema@.agent_runs WHERE handler = 'wallet' AND status = 'failed'"
        return cli(site, "retry --allow-superseded", site.db.one(f"{failed} ORDER BY created_at DESC LIMIT 1"), code=1)

    order(site, "poor", undo=True, cents=150)
    ends(site, "poor", "failed")
    book("poor", 60)
    assert "retry task poor" in retry_alone()
    reopen(site, "poor")
    cli(site, "retry poor")
    ends(site, "poor", "succeeded")
    assert balance(site, "poor") == 10
    cli(site, "handler pause wallet --reason test")
    cli(site, "retry poor --from debit --undo debit --allow-succeeded")
    site.until("EXISTS (SELECT FROM @schema@.pending_approvals WHERE task_id = 'poor')")  # the debit waits for its undo
    cli(site, "handler resume wallet --reason test")
    ends(site, "poor", "succeeded")
    assert (balance(site, "poor"), effects(site, "poor")) == (10, ["ship"])

    order(site, "spent", undo=True, cents=-50, waits=True)
    last_run(site, "spent", "wait_signal = 'go'")
    book("spent", -150)
    cli(site, "cancel spent --reason test")
    site.until("EXISTS (SELECT FROM @schema@.failed_undos)")
    book("spent", 55)
    assert "rollback spent --resend" in retry_alone()
    cli(site, "rollback spent --resend --reason test")
    ends(site, "spent", "cancelled")
    assert "is an undo" in retry_alone()
    assert balance(site, "spent") == 5


def test_one_retry_frees_two_entities_that_await_each_other(site):
    for own, other, cents in ("a", "b", -10), ("b", "a", -3):
        site.client.submit("wallet", {"id": own, "to": other, "cents": cents}, task_id=own, ordered=True)
    site.until("EXISTS (SELECT FROM @schema@.flow_stops)")
    cli(site, "retry", site.db.one("SELECT task_id FROM @schema@.flow_stops"))
    for task in "ab":
        ends(site, task, "succeeded")
    assert (balance(site, "a"), balance(site, "b")) == (93, 107)


def test_a_consumed_signal_needs_a_decision(site):
    for task in ("hook1", "hook2", "hook3"):
        site.client.submit("check", {"task": task}, task_id=task)
        site.client.signal(task, "checked", task)
        ends(site, task, "failed")
        reopen(site, task)
    assert "signal  checked of task hook1" in cli(site, "retry hook1 --dry-run")
    assert "--reuse signal:checked" in cli(site, "retry hook1", code=1)
    assert "names no" in cli(site, "retry hook1 --reuse *", code=2)
    site.until("NOT EXISTS (SELECT FROM @schema@.outbox_events)")  # or the client would read the first failure
    with holdfast.Client(site.kafka.bootstrap, topic_prefix=site.prefix) as by_kafka:
        with pytest.raises(holdfast.HoldfastError, match="signal:checked"):
            by_kafka.retry("hook1").result(PATIENCE)
    cli(site, "retry hook3 --leave signal:checked")
    last_run(site, "hook3", "wait_signal = 'checked'")
    assert "2 retried" in cli(site, "bulk retry --handler check --rolled-back --reuse signal:* --reason test")
    for task in ("hook1", "hook2"):
        ends(site, task, "succeeded")
        site.until("NOT EXISTS (SELECT FROM @schema@.outbox_events)")
        assert site.client.task(task).result(PATIENCE) == task
        assert effects(site, task) == ["charge", "refund", "charge", "ship"]


@pytest.mark.full
def test_the_signal_of_a_child_is_decided_with_its_parent(site):
    site.client.submit("nested", {}, task_id="parent")
    child = "SELECT task_id FROM @schema@.agent_runs WHERE handler = 'check' AND task_id ^@ 'child:'"
    site.until(f"EXISTS ({child})")
    site.client.signal(site.db.one(child), "checked", "passed")
    for _ in range(2):
        ends(site, "parent", "failed")
        assert "--reuse signal:checked" in cli(site, "retry parent", code=1)
        cli(site, "retry parent --reuse signal:checked")
    ends(site, "parent", "failed")
    assert effects(site, "parent") == ["charge", "refund"] * 3


@pytest.mark.parametrize("key", ["", " x ", "é" * 20000], ids=["empty", "blanks", "long"])
def test_every_key_can_be_read_and_deleted(site, key):
    site.client.submit("wallet", {"id": key, "cents": 1}, ordered=True).result(PATIENCE)
    assert balance(site, key) == 101
    site.client.delete_entity("wallet", key)
    assert balance(site, key) is None


def test_the_audit_log_names_the_key_id_of_a_correction(site):
    key_id = "00000000-0000-4000-8000-000000000001"
    with pytest.raises(holdfast.ApiError):
        site.client._api.request("entities", "wallet", "set", body={"key_id": key_id, "state": {}, "reason": "test"})
    assert key_id in cli(site, "audit --json")


def test_a_deploy_loses_no_state_or_event_in_silence(new_site, python_site, tmp_path):
    with started(new_site, python_site, tmp_path) as site:
        original = site.settings["worker.app.command"]

        def deposit(task, key, **fields):
            site.client.submit("savings", {"id": key, "add": 5, **fields}, task_id=task, ordered=True)

        def deploy(build, command):
            site.pods[-1].signal(signal.SIGTERM)
            site.pods[-1].wait(PATIENCE)
            site.settings |= {"worker.app.command": command, "worker.app.build": build}
            return site.start()

        deposit("first", "a")
        ends(site, "first", "succeeded")
        assert "states checked: 1. Incompatible: 0" in cli(site, "replay")
        cli(site, "handler pause savings --reason test")
        deposit("renamed", "a", currency="EUR")
        deposit("queued", "b")
        deposit("behind", "b", currency="EUR")
        ends(site, "behind", "pending")
        pod = deploy("changed", "CHANGED=1 " + original)
        assert "balance.cents" in cli(site, "replay", code=1)
        cli(site, "handler resume savings --reason test")
        assert pod.await_events("entity.event_mismatched", PATIENCE)[0]["task_id"] == "queued"
        deposit("malformed", "c")
        ends(site, "malformed", "failed")
        ends(site, "renamed", "failed")
        ends(site, "behind", "pending")
        assert site.db.one("SELECT count(*) FROM @schema@.flow_stops") == 2
        correct = 'entity set savings a --reason test --state {"balance":{"amount":5}} --if-run'
        assert "stale" in cli(site, correct, "other", code=1)
        cli(site, correct, json.loads(cli(site, "entity show savings a --json"))["run_id"])
        assert "setEntity" in cli(site, "audit")
        cli(site, "retry renamed")
        ends(site, "renamed", "succeeded")
        assert site.client.entity_state("savings", "a") == {"balance": {"amount": 10}}
        deploy("fixed", original)
        cli(site, "retry queued --allow-superseded")
        for task in ("queued", "behind"):
            ends(site, task, "succeeded")
        assert site.client.entity_state("savings", "b") == {"balance": {"cents": 10}}
