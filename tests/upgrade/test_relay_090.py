"""Release 0.9.0 starts a shard from its last identity, and today's relay from the topic. They take over from each other."""

import pytest

from tests.integration.relay.relay_events import ONLY_RELAY, QUICK, drained, identity, outbox, published, runs
from tests.lib.fixtures import build, house, kafka, postgres  # noqa: F401
from tests.lib.installation import SHARDS
from tests.lib.pod import Pod
from tests.lib.stack import wait_until
from tests.upgrade.release import released_binary


def start(house, release):  # noqa: F811
    if release == "today":
        return house.pod(ONLY_RELAY, QUICK)
    pod = Pod("old", f"{house.folder}/old.log")
    house.cleanup.callback(pod.kill)
    config = house.write_config(f"{ONLY_RELAY}\n{QUICK}\n[pool]\nenabled = false\n[ingest]\nenabled = false", "old")
    return pod.launch([released_binary(release), "run", "-c", config])


def kill_with_a_batch_in_flight(house, release):  # noqa: F811
    """Every shard's batch is in Kafka, and a lock keeps its rows. Returns the event IDs."""
    locker = house.db.another()
    locker.begin()
    locker.sql("SELECT FROM @schema@.outbox_events FOR UPDATE")
    before = len(house.read("results", 0, settle=True))
    pod = start(house, release)
    house.read("results", before + len(expected := outbox(house)))
    pod.kill()
    locker.end()
    locker.close()
    assert outbox(house) == expected
    return expected


def test_a_batch_in_flight_survives_the_upgrade_and_going_back(house):  # noqa: F811
    expected = set()
    for dying, successor in ("0.9.0", "today"), ("today", "0.9.0"), ("0.9.0", "today"):
        runs(house, SHARDS)
        expected |= kill_with_a_batch_in_flight(house, dying)
        pod = start(house, successor)
        drained(house)
        pod.kill()
        published(house, expected)


@pytest.mark.full
def test_the_old_release_does_not_trust_an_identity_that_the_scan_has_refuted(house):  # noqa: F811
    runs(house, SHARDS)
    expected = outbox(house)
    pod = start(house, "today")
    drained(house)
    pod.stop()
    runs(house, SHARDS)
    expected |= outbox(house)
    rows = house.db.sql("SELECT seq, event_id FROM @schema@.outbox_events WHERE shard = 0 ORDER BY seq")
    batch = house.db.one("SELECT last_batch + 1 FROM @schema@.relay_positions WHERE shard = 0")
    identity(house, 0, batch=batch, events=[[row.seq, str(row.event_id)] for row in rows])
    house.arm("relay.after_read", "hold")
    pod = start(house, "today")
    pod.await_events("relay.deletes_last_batch")
    pod.kill()
    start(house, "0.9.0")
    drained(house)
    published(house, expected)


@pytest.mark.full
def test_both_releases_share_the_shards_and_take_them_from_each_other(house):  # noqa: F811
    pods = {release: start(house, release) for release in ("0.9.0", "today")}
    owners = (
        "SELECT count(DISTINCT owner) FROM @schema@.service_leases WHERE name LIKE 'shard:%%' AND expires_at > now()"
    )
    for release in [*pods] * 2:
        wait_until(lambda: house.db.one(owners) == SHARDS, 60, "each has a shard")
        runs(house, 6)
        pods[release].kill()
        drained(house)
        pods[release] = start(house, release)
    assert len(published(house, [], more=True)) == 4 * 6 * 5
