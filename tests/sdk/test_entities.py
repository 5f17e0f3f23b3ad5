"""examples/entities on two encrypting pods: every event is booked once and in order, through a crash, failures and repairs."""

import collections
import configparser
import json
import os
import signal

import pytest
from confluent_kafka import Producer

from tests.lib.stack import wait_until
from tests.lib.topics import read_all
from tests.sdk.cluster import PATIENCE, ROOT, Cluster, python_worker, run

pytestmark = pytest.mark.timeout(600)
EXAMPLE = ROOT / "examples/entities"


class Bank(Cluster):
    def send(self, account, *amounts):
        producer = Producer({"bootstrap.servers": self.kafka.bootstrap})
        for cents in amounts:
            producer.produce(self.topic("entries"), json.dumps({"account": account, "cents": cents}), account)
        assert producer.flush(PATIENCE) == 0

    def cli(self, *words):
        return run(*self.command(*words, settings={"postgres.dsn": self.db.dsn}))

    def listed(self, *words):
        return [
            json.loads(line) for line in self.cli("mailbox", "list", "--json", "--limit", "1000", *words).splitlines()
        ]

    def until(self, account, **expected):
        def states():
            return collections.Counter(signal["state"] for signal in self.listed(account))

        wait_until(lambda: states() == expected, PATIENCE, f"{expected} in the mailbox of {account}", every=0.5)

    def booked(self, account, count):
        def amounts():
            [records] = read_all(self.kafka.bootstrap, [self.topic("results")]).values()
            events = [json.loads(value) for _, value, _ in records]
            return [e["data"]["cents"] for e in events if (e["type"], e["task_id"]) == ("entry.booked", account)]

        wait_until(lambda: len(amounts()) >= count, PATIENCE, f"{count} entries of {account}", every=0.5)
        return amounts()

    def failed_run(self, account):
        query = "SELECT max(run_id::text) FROM @schema@.agent_runs WHERE task_id = %s AND status = 'failed'"
        return wait_until(lambda: self.db.one(query, account), PATIENCE, "a failed run")


@pytest.fixture(scope="module")
def bank(build, postgres, kafka, python_site, tmp_path_factory):
    folder = tmp_path_factory.mktemp("bank")
    made = Bank(build, postgres, kafka, folder, python_worker(python_site, EXAMPLE / "app.py"))
    try:
        made.create_topics("entries")
        (folder / "key").write_text(os.urandom(32).hex())
        example = configparser.ConfigParser()
        example.read(EXAMPLE / "holdfast.conf")
        made.settings |= {f"source.entries.{name}": value for name, value in example["source.entries"].items()}
        made.settings |= {"source.entries.topic": made.topic("entries")}
        made.settings |= {"key.k1.file": folder / "key", "encryption.write_key": "k1"}
        made.start({"admin.listen": f"127.0.0.1:{made.port}"})
        made.start({"admin.listen": ""})
        yield made
    finally:
        made.finish()


def test_the_guide_shows_the_example():
    guide = (ROOT / "docs/guides/entities.md").read_text()
    assert "@app.task" + (EXAMPLE / "app.py").read_text().partition("@app.task")[2] in guide
    assert (EXAMPLE / "holdfast.conf").read_text() in guide


def test_a_failure_keeps_the_queue_and_its_event_can_be_replayed(bank):
    bank.send("b", 1, 2, 0, 3, 4)
    failed = bank.failed_run("b")
    bank.until("b", consumed=3, waiting=2)
    assert [signal["state"] for signal in bank.listed()] == ["consumed"] * 3 + ["waiting"] * 2
    assert "2 waiting, 3 consumed" in bank.cli("show", "b")
    wait_until(lambda: "holdfast_mailboxes_stalled 1" in bank.get("/metrics"), PATIENCE, "the gauge")
    bank.send("b", 5)
    assert bank.booked("b", 5) == [1, 2, 3, 4, 5]
    ended = "SELECT count(*) = 1 FROM @schema@.agent_runs WHERE task_id = 'b' AND status = 'succeeded'"
    wait_until(lambda: bank.db.one(ended), PATIENCE, "the end of the second run")
    # This signal has started a run before, so a pod must encrypt its input again.
    first = bank.listed("--run", failed)[0]["signal_id"]
    assert bank.cli("mailbox", "replay", "b", first, "--reason", "test").startswith("replayed 1 ")
    assert bank.booked("b", 6) == [1, 2, 3, 4, 5, 1]


def test_a_retry_receives_the_events_that_it_has_forgotten(bank):
    bank.send("c", 1, 2, 0)
    failed = bank.failed_run("c")
    bank.cli("retry", "c", "--from", "validate#2")
    wait_until(lambda: bank.failed_run("c") != failed, PATIENCE, "the retry's failure")
    assert [signal["consumed_by"] == failed for signal in bank.listed("c")] == [True, True, False]


def test_a_backlog_is_booked_in_order_across_runs_and_a_crash(bank):
    bank.send("a", *range(1, 251))
    bank.booked("a", 1)
    holder = "SELECT split_part(owner, '/', 1) AS pod FROM @schema@.worker_leases WHERE owner IS NOT NULL"
    victims = {row.pod for row in bank.db.sql(holder)}
    next((pod for pod in bank.pods if pod.name in victims), bank.pods[0]).signal(signal.SIGKILL)
    assert bank.booked("a", 250) == list(range(1, 251))
    assert bank.db.one("SELECT count(*) FROM @schema@.agent_runs WHERE task_id = 'a'") >= 3
    assert bank.db.one("SELECT count(*) FROM @schema@.signals s WHERE s::text LIKE '%%cents%%'") == 0


def test_a_retry_goes_on_without_an_event_that_was_set_aside(bank):
    bank.send("s", 1, 2, 0, 3)
    bank.failed_run("s")
    bank.cli("mailbox", "set-aside", "s", bank.listed("s")[2]["signal_id"], "--reason", "malformed")
    bank.cli("retry", "s", "--reason", "go on")
    bank.until("s", consumed=3, set_aside=1)
    assert bank.booked("s", 3) == [1, 2, 3]
