"""Release 0.7.0 takes over from today's relay, which extends its batches and does not send their identity first."""

import signal

import pytest

from tests.integration.failover.lossy import Shop
from tests.integration.relay.relay_events import ONLY_RELAY, QUICK, drained, outbox, published, runs
from tests.lib.fixtures import build, house, kafka, postgres  # noqa: F401
from tests.lib.installation import SHARDS, Installation
from tests.lib.pod import Pod
from tests.lib.raw_kafka import HangingTransaction
from tests.lib.replica import Copy
from tests.lib.stack import Kafka, wait_until
from tests.upgrade.release import released_binary, released_clients


def die_in_an_extended_batch(house):  # noqa: F811
    """Kafka has two transactions of one batch, whose rows are still in the outbox."""
    house.arm("relay.after_extension", "die")
    pod = house.pod(ONLY_RELAY, QUICK)
    wait_until(lambda: runs(house, SHARDS, steps=0) or not pod.alive(), 60, "a batch is extended", every=0.02)
    assert pod.wait() == -signal.SIGKILL


def start_old_pod(house):  # noqa: F811
    pod = Pod("old", f"{house.folder}/old.log")
    house.cleanup.callback(pod.kill)
    config = house.write_config(f"{ONLY_RELAY}\n{QUICK}\n[pool]\nenabled = false\n[ingest]\nenabled = false", "old")
    return pod.launch([released_binary("0.7.0"), "run", "-c", config])


def test_it_deletes_every_row_of_an_extended_batch_without_a_scan(house):  # noqa: F811
    die_in_an_extended_batch(house)
    expected = outbox(house)
    old = start_old_pod(house)
    drained(house)
    published(house, expected, more=True)
    assert old.events("relay.deletes_last_batch")
    assert all(event["level"] == "info" for event in old.events("relay.recovery_start"))


@pytest.mark.full
def test_it_notices_that_the_extension_of_a_batch_was_lost(house):  # noqa: F811
    die_in_an_extended_batch(house)
    # As after a restart from a copy that lacks the newest events.
    identities = {record.partition(): record.value() for record in house.read("relay", 1, settle=True)}
    for identity in identities.values():
        house.db.sql(
            "DELETE FROM @schema@.outbox_events WHERE seq = (%s::jsonb #>> '{events,-1,0}')::bigint", identity.decode()
        )
    house.db.sql("UPDATE @schema@.relay_positions SET checked_start = 'epoch'")
    house.db.sql("UPDATE @schema@.recovery SET accepted_at = 'epoch'")
    [closed, *_] = start_old_pod(house).await_events("relay.gate_closed", 60)
    assert "writes were lost: Kafka has batch" in closed["reason"]


@pytest.mark.full
def test_it_aborts_events_that_hang_without_their_identity(build, postgres, tmp_path):  # noqa: F811
    unverified = {"transaction.partition.verification.enable": "false"}
    names = ("intents", "wakeups", "dead-letters")
    with (
        Kafka(settings=unverified) as broker,
        Installation(build, postgres, broker, tmp_path, topic_names=names) as site,
    ):
        die_in_an_extended_batch(site)
        expected = outbox(site)
        for shard in range(SHARDS):
            HangingTransaction(broker.bootstrap, site.topic("results"), shard, f"{site.topic('relay')}-{shard}")
        start_old_pod(site)
        runs(site, SHARDS)
        drained(site)
        published(site, expected, more=True)  # a hanging record that was committed would have no event ID


@pytest.mark.full
def test_it_finds_the_claims_of_a_lost_history(build, kafka, tmp_path):  # noqa: F811
    with Shop(f"{build}/cli/holdfast-test", kafka, tmp_path, tree=released_clients("0.7.0")) as shop:
        shop.start_pod()
        shop.drain()
        backup = Copy(shop.pg)
        shop.callback(backup.close)
        backup.prepare()
        for _ in range(3):
            shop.order("plain")
        shop.drain()
        shop.stop_pod()
        sent = shop.requests()
        shop.pg.close()
        shop.use(backup.start())

        shop.site.binary = released_binary("0.7.0")
        shop.start_pod()
        shop.pod.await_events("relay.gate_closed", 60)
        shop.stop_pod()
        shop.command("failover", "recover", "--pods-ended", "--yes")
        assert len(shop.sql("TABLE holdfast.lost_calls")) == len(sent)
        shop.start_pod()
        shop.drain()
        assert shop.requests() == sent
        shop.assert_one_result()
        shop.stop_pod()
