"""A loop over signals on two encrypting pods: every event is booked once and in order, through a crash, failures and repairs."""

import collections
import json
import os
import signal

import pytest
from confluent_kafka import Producer

from tests.lib.stack import wait_until
from tests.lib.topics import read_all
from tests.sdk.cluster import APPS, PATIENCE, python_worker, run, with_worker

pytestmark = pytest.mark.timeout(600)
SOURCE = {"action": "signal_or_start", "signal": "entry", "handler": "account", "task_id": "/account"}


def send(site, account, *amounts):
    producer = Producer({"bootstrap.servers": site.kafka.bootstrap})
    for cents in amounts:
        producer.produce(site.topic("entries"), json.dumps({"account": account, "cents": cents}), account)
    assert producer.flush(PATIENCE) == 0


def cli(site, *words):
    return run(*site.command(*words, settings={"postgres.dsn": site.db.dsn}))


def listed(site, *words):
    return [json.loads(line) for line in cli(site, "mailbox", "list", "--json", "--limit", "1000", *words).splitlines()]


def until(site, account, **expected):
    def states():
        return collections.Counter(signal["state"] for signal in listed(site, account))

    wait_until(lambda: states() == expected, PATIENCE, f"{expected} in the mailbox of {account}", every=0.5)


def booked(site, account, count):
    def amounts():
        [records] = read_all(site.kafka.bootstrap, [site.topic("results")]).values()
        events = [json.loads(value) for _, value, _ in records]
        return [e["data"]["cents"] for e in events if (e["type"], e["task_id"]) == ("entry.booked", account)]

    wait_until(lambda: len(amounts()) >= count, PATIENCE, f"{count} entries of {account}", every=0.5)
    return amounts()


def failed_run(site, account):
    query = "SELECT max(run_id::text) FROM @schema@.agent_runs WHERE task_id = %s AND status = 'failed'"
    return wait_until(lambda: site.db.one(query, account), PATIENCE, "a failed run")


@pytest.fixture(scope="module")
def bank(new_site, python_site, tmp_path_factory):
    folder = tmp_path_factory.mktemp("bank")
    with new_site(
        folder, with_worker, python_worker(python_site, APPS / "signal_loop.py"), shipped_settings=True
    ) as made:
        made.create_topics("entries")
        (folder / "key").write_text(os.urandom(32).hex())
        made.settings |= {f"source.entries.{name}": value for name, value in SOURCE.items()}
        made.settings |= {"source.entries.topic": made.topic("entries")}
        made.settings |= {"key.k1.file": folder / "key", "encryption.write_key": "k1"}
        made.start({"admin.listen": f"127.0.0.1:{made.port}"})
        made.start({"admin.listen": ""})
        yield made


def test_a_failure_keeps_the_queue_and_its_event_can_be_replayed(bank):
    send(bank, "b", 1, 2, 0, 3, 4)
    failed = failed_run(bank, "b")
    until(bank, "b", consumed=3, waiting=2)
    assert [signal["state"] for signal in listed(bank)] == ["consumed"] * 3 + ["waiting"] * 2
    assert "2 waiting, 3 consumed" in cli(bank, "show", "b")
    wait_until(lambda: "holdfast_mailboxes_stalled 1" in bank.get("/metrics"), PATIENCE, "the gauge")
    send(bank, "b", 5)
    until(bank, "b", consumed=3, waiting=3)
    assert failed in cli(bank, "list", "--stopped", "--json")
    cli(bank, "skip", "b", "--reason", "test")
    assert booked(bank, "b", 5) == [1, 2, 3, 4, 5]
    ended = "SELECT count(*) = 1 FROM @schema@.agent_runs WHERE task_id = 'b' AND status = 'succeeded'"
    wait_until(lambda: bank.db.one(ended), PATIENCE, "the end of the second run")
    # This signal has started a run before, so a pod must encrypt its input again.
    first = listed(bank, "--run", failed)[0]["signal_id"]
    assert cli(bank, "mailbox", "replay", "b", first, "--reason", "test").startswith("replayed 1 ")
    assert booked(bank, "b", 6) == [1, 2, 3, 4, 5, 1]


def test_a_retry_receives_the_events_that_it_has_forgotten(bank):
    send(bank, "c", 1, 2, 0)
    failed = failed_run(bank, "c")
    cli(bank, "retry", "c", "--from", "validate#2")
    wait_until(lambda: failed_run(bank, "c") != failed, PATIENCE, "the retry's failure")
    assert [signal["consumed_by"] == failed for signal in listed(bank, "c")] == [True, True, False]


def test_a_backlog_is_booked_in_order_across_runs_and_a_crash(bank):
    send(bank, "a", *range(1, 251))
    booked(bank, "a", 1)
    holder = "SELECT split_part(owner, '/', 1) AS pod FROM @schema@.worker_leases WHERE owner IS NOT NULL"
    victims = {row.pod for row in bank.db.sql(holder)}
    next((pod for pod in bank.pods if pod.name in victims), bank.pods[0]).signal(signal.SIGKILL)
    assert booked(bank, "a", 250) == list(range(1, 251))
    assert bank.db.one("SELECT count(*) FROM @schema@.agent_runs WHERE task_id = 'a'") >= 3
    assert bank.db.one("SELECT count(*) FROM @schema@.signals s WHERE s::text LIKE '%%cents%%'") == 0


def test_a_retry_goes_on_without_an_event_that_was_set_aside(bank):
    send(bank, "s", 1, 2, 0, 3)
    failed_run(bank, "s")
    cli(bank, "mailbox", "set-aside", "s", listed(bank, "s")[2]["signal_id"], "--reason", "malformed")
    cli(bank, "retry", "s", "--reason", "go on")
    until(bank, "s", consumed=3, set_aside=1)
    assert booked(bank, "s", 3) == [1, 2, 3]
