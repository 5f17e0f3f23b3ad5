"""The relay on a real PostgreSQL and Kafka: what a read_committed consumer sees, whatever happens to the relay."""
import json
import time
import os
import signal
import subprocess

import pytest

from tests.lib.installation import SHARDS, item
from tests.integration.relay.relay_events import ONLY_RELAY, QUICK, SHORT, bring_back, drained, identity, outbox, publish_all, published, relays_all_shards, runs
from tests.lib.raw_kafka import HangingTransaction, identity_of
from tests.lib.stack import ROOT, wait_until


def test_events_are_published_once_in_order_and_deleted(house):
    runs(house, 10)
    expected = outbox(house)
    assert len(expected) >= 40
    pod = house.pod(ONLY_RELAY, QUICK)
    drained(house)
    records = published(house, expected)
    headers = dict(records[0].headers())
    assert headers["ce_specversion"] == b"1.0" and "ce_type" in headers and "run_id" in headers
    wait_until(lambda: pod.health()["shards_held"] == SHARDS, 60, "it holds every shard")
    # While it runs: what is committed now goes out, too.
    runs(house, 3)
    wait_until(lambda: not outbox(house), 60, "the new ones are published")
    pod.stop()
    free = house.db.sql("SELECT owner FROM @schema@.service_leases WHERE name LIKE 'shard:%%' AND owner IS NOT NULL")
    assert free == [], "a graceful stop gives the shards back"


@pytest.mark.full
def test_no_transaction_is_open_while_events_are_encoded(house):
    runs(house, 4)
    expected = outbox(house)
    house.arm("relay.encoding", "hold")
    pod = house.pod(ONLY_RELAY, "[relay]\nlanes = 1")
    house.await_reached("relay.encoding")
    assert not any(house.written("relay"))
    house.disarm("relay.encoding", "hold")
    drained(house)
    published(house, expected)
    pod.stop()


@pytest.mark.full
def test_identities_name_what_was_published(house):
    runs(house, 4)
    expected = outbox(house)
    pod = house.pod(ONLY_RELAY, QUICK)
    drained(house)
    pod.stop()
    named = set()
    for record in house.read("relay", 1, settle=True):
        value = json.loads(record.value())
        assert record.partition() == value["shard"]
        named |= {event_id for _, event_id in value["events"]}
    assert named and named <= expected


@pytest.mark.full
@pytest.mark.parametrize("point", ["relay.after_read", "relay.before_kafka_commit", "relay.after_kafka_commit",
                                   "relay.after_delete"])
def test_killed_at_each_step(house, point):
    runs(house, 6)
    expected = outbox(house)
    house.arm(point, "die")
    pod = house.pod(ONLY_RELAY, QUICK)
    assert pod.wait() == -signal.SIGKILL
    other = house.pod(ONLY_RELAY, QUICK)
    drained(house)
    published(house, expected)
    if point == "relay.after_kafka_commit":
        assert other.events("relay.deletes_last_batch") or other.events("relay.recovery_start"), "the identity in Kafka named the batch"
    other.stop()


@pytest.mark.full
def test_a_transaction_that_commits_late_is_published(house):
    pod = house.pod(ONLY_RELAY, QUICK)
    early, late = house.run_of("early"), house.run_of("late")
    drained(house)
    slow = house.db.another()
    slow.begin()
    [done] = slow.commit(item(late, "test/1", events=[("step.late", {})]))  # has drawn its sequence
    assert done.outcome == "ok"
    [done] = house.db.commit(item(early, "test/1", events=[("step.early", {})]))
    assert done.outcome == "ok"
    wait_until(lambda: not outbox(house), 60, "the one with the higher sequence is published and deleted")
    slow.end()
    wait_until(lambda: not outbox(house), 60, "the late one is published, too")
    slow.close()
    types = [json.loads(r.value())["type"] for r in house.read("results", 4, settle=True)]
    assert types.count("step.late") == 1 and types.count("step.early") == 1
    pod.stop()


@pytest.mark.full
def test_two_relays_at_once(house):
    pods = [house.pod(ONLY_RELAY, QUICK) for _ in range(2)]
    runs(house, 15)
    house_expected = {dict(r.headers())["ce_id"].decode() for r in house.read("results", 75)}
    assert len(house_expected) == 75
    drained(house)
    wait_until(lambda: [pod.health()["shards_held"] for pod in pods] == [1, 1], 60, "each has its share")
    published(house, house_expected)
    for pod in pods:
        pod.stop()


@pytest.mark.full
def test_paused_in_mid_transaction_and_resumed(house):
    """Another relay takes the shards over; the paused one wakes inside its transaction and must not add to it."""
    runs(house, 6)
    expected = outbox(house)
    house.arm("relay.before_kafka_commit", "stop")  # SIGSTOP to itself, the transaction is open
    pod = house.pod(ONLY_RELAY, QUICK)
    house.await_reached("relay.before_kafka_commit")
    other = house.pod(ONLY_RELAY, QUICK)
    drained(house)
    pod.signal(signal.SIGCONT)
    wait_until(lambda: pod.events("relay.restarts_shard") or pod.events("relay.shard_lost"), 60,
               "the paused relay finds out")
    published(house, expected)
    pod.stop()
    other.stop()
    published(house, expected)


@pytest.mark.full
def test_a_batch_whose_transaction_another_producer_ended_is_not_deleted(house):
    runs(house, 6)
    expected = outbox(house)
    house.arm("relay.before_kafka_commit", "hold")
    pod = house.pod(ONLY_RELAY, "[relay]\nlanes = 1")
    house.await_reached("relay.before_kafka_commit")
    for shard in range(SHARDS):
        identity_of(house.kafka.bootstrap, f"{house.topic('relay')}-{shard}")
    house.disarm("relay.before_kafka_commit", "hold")  # it has its shards still: only the commit tells it
    drained(house)
    published(house, expected)
    pod.stop()


@pytest.mark.full
def test_paused_between_commit_and_delete_and_resumed(house):
    runs(house, 8)  # more than a first batch takes, so its delete is not put off
    expected = outbox(house)
    house.arm("relay.after_kafka_commit", "stop")
    pod = house.pod(ONLY_RELAY, QUICK)
    house.await_reached("relay.after_kafka_commit")
    other = house.pod(ONLY_RELAY, QUICK)
    drained(house)
    pod.signal(signal.SIGCONT)
    wait_until(lambda: pod.events("relay.shard_lost"), 60, "its delete is refused")
    published(house, expected)
    pod.stop()
    other.stop()


@pytest.fixture
def slow_clock(tmp_path):
    """The environment of a process whose wall clock is an hour behind."""
    library = str(tmp_path / "clock.so")
    subprocess.run(["cc", "-O2", "-shared", "-fPIC", "-o", library, f"{ROOT}/tests/chaos/clock.c", "-ldl"], check=True, timeout=60)
    sanitizer = os.environ.get("ASAN_OPTIONS", "") + ":verify_asan_link_order=0"  # its own library comes second here
    return {"LD_PRELOAD": library, "CLOCK_SHIFT_S": "-3600", "ASAN_OPTIONS": sanitizer}


@pytest.mark.full
def test_recovery_when_the_identity_is_older_than_the_last_delete(house):
    expected = publish_all(house)
    bring_back(house)
    house.db.sql("UPDATE @schema@.relay_positions SET last_batch = last_batch + 5")
    pod = house.pod(ONLY_RELAY, QUICK)
    drained(house)
    assert pod.await_events("relay.recovered")
    published(house, expected)
    pod.stop()


@pytest.mark.full
def test_recovery_when_more_than_one_delete_is_lost(house):
    """The identity names the last batch alone; those before it are found in the result topic."""
    expected = publish_all(house, QUICK + "\nbatch = 2")
    bring_back(house)
    assert max(row.last_batch for row in house.db.sql("SELECT last_batch FROM @schema@.relay_positions")) > 2
    house.db.sql("UPDATE @schema@.relay_positions SET last_batch = last_batch - 2 WHERE last_batch > 2")
    pod = house.pod(ONLY_RELAY, QUICK)
    drained(house)
    assert pod.await_events("relay.recovered")
    published(house, expected)
    pod.stop()


@pytest.mark.full
@pytest.mark.parametrize("times", ["LogAppendTime", "CreateTime"])
def test_recovery_when_the_publisher_clock_was_wrong(house, slow_clock, times):
    house.set_topic("results", "message.timestamp.type", times)
    expected = publish_all(house, **slow_clock)
    bring_back(house)
    house.db.sql("UPDATE @schema@.relay_positions SET last_batch = last_batch + 5")
    pod = house.pod(ONLY_RELAY, QUICK)
    drained(house)
    assert pod.await_events("relay.recovered")
    published(house, expected)
    pod.stop()


@pytest.mark.full
def test_recovery_when_the_identity_is_missing(house):
    expected = publish_all(house)
    bring_back(house)
    house.admin.delete_topics([house.topic("relay")])[house.topic("relay")].result(60)
    wait_until(lambda: house.topic("relay") not in house.admin.list_topics(timeout=10).topics, 60, "the topic is gone")
    from confluent_kafka.admin import NewTopic
    house.admin.create_topics([NewTopic(house.topic("relay"), SHARDS, 1, config={"cleanup.policy": "compact"})])[
        house.topic("relay")].result(60)
    pod = house.pod(ONLY_RELAY, QUICK)
    drained(house)
    published(house, expected)
    runs(house, 1)  # and it goes on, with a new identity
    drained(house)
    assert len(house.read("relay", 1)) >= 1
    pod.stop()


@pytest.mark.full
def test_a_position_ahead_of_the_database_closes_the_gate(house):
    """The database was set back to a snapshot: the WAL position that Kafka remembers lies in its future."""
    expected = publish_all(house)
    bring_back(house)
    for shard in range(SHARDS):
        identity(house, shard, lsn="FFFF/0")
    pod = house.pod(ONLY_RELAY, QUICK)
    wait_until(lambda: house.db.one("SELECT gate_closed FROM @schema@.control"), 60, "the gate is closed")
    assert "WAL" in house.db.one("SELECT gate_reason FROM @schema@.control")
    assert outbox(house), "nothing is touched while it is closed"
    # Every shard has said so before a person opens: else one would close it again.
    wait_until(lambda: {e["shard"] for e in pod.events("relay.gate_closed")} == set(range(SHARDS)), 60, "each shard has looked")
    wait_until(lambda: house.db.one("SELECT count(gate_closed_for) FROM @schema@.relay_positions") == SHARDS, 60,
               "each shard has recorded that it closed the gate")
    house.db.sql("UPDATE @schema@.control SET gate_closed = false")
    wait_until(lambda: not outbox(house), 60, "recovery deletes what Kafka has")
    published(house, expected)
    pod.stop()
    # Another pod finds the same identities, for nothing was published since: a person has seen what they say.
    other = house.pod(ONLY_RELAY, QUICK)
    wait_until(lambda: relays_all_shards(other), 60, "it relays")
    assert not other.events("relay.gate_closed")
    assert not house.db.one("SELECT gate_closed FROM @schema@.control")
    runs(house, 1)
    drained(house)
    other.stop()


@pytest.mark.full
def test_a_later_timeline_in_kafka_publishes_nothing(house):
    publish_all(house)
    for shard in range(SHARDS):
        identity(house, shard, timeline=99)
    runs(house, 2)
    waiting = outbox(house)
    pod = house.pod(ONLY_RELAY, QUICK)
    wait_until(lambda: house.db.one("SELECT gate_closed FROM @schema@.control"), 60, "the gate is closed")
    assert "timeline" in house.db.one("SELECT gate_reason FROM @schema@.control")
    house.db.sql("UPDATE @schema@.control SET gate_closed = false")
    wait_until(lambda: {e["shard"] for e in pod.events("relay.gate_closed")} == set(range(SHARDS)), 60, "each shard has looked")
    assert outbox(house) == waiting
    pod.stop()


# ---- a transaction that its coordinator does not know ----

def hang(house, shard, producer=None):
    """By default under the shard's own transactional id: the next transaction of that id ends it as well."""
    return HangingTransaction(house.kafka.bootstrap, house.topic("relay"), shard, producer or f"{house.topic('relay')}-{shard}")


@pytest.mark.full
def test_a_transaction_that_nobody_ends_does_not_hold_a_shard(careless):
    """The end of each shard's own partition is hidden for ever, behind it the identity of a batch that is in Kafka and
    was not deleted."""
    house = careless
    hanging = [hang(house, shard, producer="lost") for shard in range(SHARDS)]
    pod = house.pod(ONLY_RELAY, SHORT)
    wait_until(lambda: pod.health()["shards_recovering"] == 0 and pod.health()["shards_held"] == SHARDS, 60, "both have started")
    assert {e["offset"] for e in pod.events("relay.end_hidden")} == {h.offset for h in hanging}
    house.arm("relay.after_kafka_commit", "die")
    runs(house, 6)
    expected = outbox(house)
    assert pod.wait() == -signal.SIGKILL
    other = house.pod(ONLY_RELAY, SHORT)
    drained(house)
    published(house, expected)
    assert sum(e["found_in_kafka"] for e in other.await_events("relay.recovered")) > 0, "the result topic named the batch"
    other.stop()
    # Ended by hand at last: the identities behind it are readable. The next start is the last one in doubt, that after it
    # an ordinary one.
    for one in hanging:
        one.abort()
    third = house.pod(ONLY_RELAY, SHORT)
    runs(house, 2)
    drained(house)
    wait_until(lambda: house.db.one("SELECT count(*) FROM @schema@.relay_positions WHERE doubted") == 0, 60, "no doubt is left")
    third.stop()
    fourth = house.pod(ONLY_RELAY, SHORT)
    runs(house, 2)
    drained(house)
    assert all(e["level"] == "info" for e in fourth.events("relay.recovery_start")), "a shard may have its first events now"
    fourth.stop()
    published(house, expected, more=True)


@pytest.mark.full
def test_a_position_ahead_is_seen_behind_a_transaction_that_nobody_ends(careless):
    """What the start itself writes and aborts there, to end it, is not the last identity."""
    house = careless
    publish_all(house)
    hanging = [hang(house, shard, producer="lost") for shard in range(SHARDS)]
    for shard in range(SHARDS):
        identity(house, shard, lsn="FFFF/0")
    pod = house.pod(ONLY_RELAY, SHORT)
    wait_until(lambda: {e["shard"] for e in pod.events("relay.gate_closed")} == set(range(SHARDS)), 60, "each shard has looked")
    assert "WAL" in house.db.one("SELECT gate_reason FROM @schema@.control")
    for one in hanging:
        one.abort()
    pod.stop()


@pytest.mark.full
def test_an_end_that_was_hidden_once_is_not_believed(careless):
    """The transaction that is ended by hand takes the identity of a published batch with it: what can be read then is the
    one before, by which the batch would be published again."""
    house = careless
    expected = publish_all(house)
    bring_back(house)
    hanging = [hang(house, shard) for shard in range(SHARDS)]
    house.db.sql("UPDATE @schema@.relay_positions SET doubted = true")  # as a pod has told that died then
    for one in hanging:
        one.abort()
    other = house.pod(ONLY_RELAY, QUICK)
    drained(house)
    published(house, expected)
    wait_until(lambda: house.db.one("SELECT count(*) FROM @schema@.relay_positions WHERE doubted") == 0, 60, "no doubt is left")
    other.stop()


@pytest.mark.full
def test_what_kafka_has_forgotten_to_end_is_ended_by_the_next_start(careless):
    """In the shards' own partitions and in the result topic: nobody need do it by hand, and each event is there once."""
    house = careless
    expected = publish_all(house)
    bring_back(house)
    for shard in range(SHARDS):
        hang(house, shard)
        HangingTransaction(house.kafka.bootstrap, house.topic("results"), shard, f"{house.topic('relay')}-{shard}")
    pod = house.pod(ONLY_RELAY, QUICK)
    drained(house)
    published(house, expected)
    assert {e["shard"] for e in pod.events("relay.recovery_start") if e["doubted"]} == set(range(SHARDS))
    assert not pod.events("relay.end_hidden") and not pod.events("relay.results_hidden")
    wait_until(lambda: house.db.one("SELECT count(*) FROM @schema@.relay_positions WHERE doubted") == 0, 60, "no doubt is left")
    pod.stop()


@pytest.mark.full
def test_what_is_committed_and_cannot_be_read_is_not_deleted(careless):
    """Kafka answers that a transaction is committed, and forgets to end it where a partition has no leader at that instant."""
    house = careless
    pod = house.pod(ONLY_RELAY, SHORT)
    runs(house, 2)
    drained(house)
    hanging = [hang(house, shard, producer="lost") for shard in range(SHARDS)]
    runs(house, 2)
    expected = outbox(house)
    wait_until(lambda: [e for e in pod.events("relay.restarts_shard") if e["step"] == "readable"], 60, "it looks")
    drained(house)
    published(house, expected, more=True)
    assert sum(e["found_in_kafka"] for e in pod.await_events("relay.recovered")) > 0, "the rows were there until they were found"
    for one in hanging:
        one.abort()
    pod.stop()


@pytest.mark.full
def test_a_result_topic_that_nobody_can_read_is_waited_for(careless):
    """Nothing tells whether the events behind it were published: none is published again before a person ends it."""
    house = careless
    expected = publish_all(house)
    bring_back(house)
    house.db.sql("UPDATE @schema@.relay_positions SET doubted = true")
    hanging = HangingTransaction(house.kafka.bootstrap, house.topic("results"), 1, "somebody")
    pod = house.pod(ONLY_RELAY, QUICK)
    wait_until(lambda: pod.events("relay.results_hidden"), 60, "it says so")
    told = pod.events("relay.results_hidden")[0]
    assert (told["topic"], told["partition"], told["offset"]) == (hanging.topic, 1, hanging.offset)
    assert not pod.events("relay.transaction_hangs")  # the brokers allow a transaction 15 minutes
    assert outbox(house) == expected, "nothing is touched"
    hanging.abort()
    drained(house)
    published(house, expected)
    pod.stop()


@pytest.mark.full
def test_a_result_topic_that_nobody_can_read_holds_no_other_shard_of_the_lane(careless):
    house = careless
    publish_all(house)
    [row] = house.db.sql("SELECT shard FROM kept LIMIT 1")
    house.db.sql("INSERT INTO @schema@.outbox_events SELECT * FROM kept WHERE shard = %s", row.shard)
    house.db.sql("UPDATE @schema@.relay_positions SET doubted = true WHERE shard = %s", row.shard)
    hanging = HangingTransaction(house.kafka.bootstrap, house.topic("results"), 1, "somebody")
    pod = house.pod(ONLY_RELAY, QUICK.replace("lanes = 2", "lanes = 1"))
    others, rounds = "SELECT 1 FROM @schema@.outbox_events WHERE shard <> %s", []

    def one_after_the_other():  # the other shard's events
        if not house.db.sql(others, row.shard):
            rounds.append(runs(house, 1))
        return len(rounds) >= 12 and pod.events("relay.results_hidden")
    wait_until(one_after_the_other, 90, "the other shard publishes while the first one waits")
    hanging.abort()
    drained(house)
    pod.stop()


@pytest.mark.full
@pytest.mark.parametrize("limits", ["", "\n[kafka]\nproducer.message.max.bytes = 3000"], ids=["broker", "client"])
def test_an_event_that_is_refused_goes_without_its_body(house, limits):
    if not limits:
        house.set_topic("results", "max.message.bytes", "3000")
    got = house.run_of("big")
    [done] = house.db.commit(item(got, "test/1", events=[("step.big", {"text": "x" * 20000}), ("step.small", {"n": 1})]))
    assert done.outcome == "ok", done
    expected = outbox(house)
    pod = house.pod(ONLY_RELAY, QUICK + limits)
    drained(house)
    values = {json.loads(r.value())["type"]: json.loads(r.value()) for r in published(house, expected)}
    assert "x" * 100 not in json.dumps(values["step.big"])
    assert values["step.small"]["event_id"]
    pod.stop()


@pytest.mark.full
def test_an_identity_that_the_client_refuses_makes_smaller_batches(house):
    """The producer's own limit is too small for the identity of a batch as large as relay.batch allows."""
    runs(house, 1, steps=200)
    expected = outbox(house)
    pod = house.pod(ONLY_RELAY, QUICK + "\nbatch = 10000\n[kafka]\nproducer.message.max.bytes = 1500")
    drained(house)
    assert any(line["refused"] for line in pod.events("relay.batch_aborted"))
    published(house, expected)
    pod.stop()


@pytest.mark.full
def test_kafka_restarts(house, kafka):
    pod = house.pod(ONLY_RELAY, QUICK)
    runs(house, 3)
    drained(house)
    first = {dict(r.headers())["ce_id"].decode() for r in house.read("results", 15, settle=True)}
    kafka.kill()
    runs(house, 3)
    waiting = outbox(house)
    assert waiting
    kafka.start()
    wait_until(lambda: not outbox(house), 90, "it goes on by itself")
    published(house, first | waiting)
    pod.stop()


def test_at_least_once(house):
    runs(house, 6)
    expected = outbox(house)
    house.arm("relay.after_kafka_commit", "die")
    pod = house.pod(ONLY_RELAY, QUICK + "\nmode = at_least_once")
    assert pod.wait() == -signal.SIGKILL
    other = house.pod(ONLY_RELAY, QUICK + "\nmode = at_least_once")
    drained(house)
    ids = [dict(r.headers())["ce_id"].decode() for r in house.read("results", len(expected), settle=True)]
    assert set(ids) == expected and len(ids) > len(expected), "the batch came again, under the same event ids"
    other.stop()


@pytest.mark.full
def test_a_relay_topic_that_is_not_compact_is_refused(house):
    house.set_topic("relay", "cleanup.policy", "delete")
    runs(house, 1)
    pod = house.pod(ONLY_RELAY, QUICK)
    wait_until(lambda: pod.events("relay.topic_refused"), 60, "it says what is wrong")
    assert outbox(house)
    house.set_topic("relay", "cleanup.policy", "compact")
    drained(house)
    pod.stop()


@pytest.mark.full
def test_shards_are_shared_out_anew_when_pods_come_and_go(house):
    calm = "[relay]\nlanes = 2\nshard_ttl_ms = 2000"
    first = house.pod(ONLY_RELAY, calm)
    wait_until(lambda: first.health()["shards_held"] == SHARDS, 60, "the first has all")
    second = house.pod(ONLY_RELAY, calm)
    wait_until(lambda: [pod.health()["shards_held"] for pod in (first, second)] == [1, 1], 60, "each has its share")
    assert len(first.await_events("relay.shard_let_go")) == 1
    runs(house, 4)
    expected = outbox(house)
    drained(house)
    second.stop()
    wait_until(lambda: first.health()["shards_held"] == SHARDS, 60, "the first has all again")
    wait_until(lambda: not house.db.sql("SELECT owner FROM @schema@.relay_pods WHERE expires_at < clock_timestamp()"), 60,
               "no registration is expired")
    assert len(house.db.sql("SELECT owner FROM @schema@.relay_pods")) == 1
    published(house, expected, more=True)
    first.stop()


@pytest.mark.full
def test_a_delete_that_the_server_cannot_do_is_asked_again_with_pauses(house):
    """A full disk answers at once: neither the server nor the pod's memory may pay for each try."""
    runs(house, 20)
    expected = outbox(house)
    house.db.sql("CREATE SEQUENCE public.tries")
    house.db.sql("GRANT USAGE ON SEQUENCE public.tries TO PUBLIC")
    house.db.sql("CREATE FUNCTION public.full() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN PERFORM nextval('public.tries'); "
                 "RAISE EXCEPTION 'no space left' USING ERRCODE = '53100'; END $$")
    house.db.sql("CREATE TRIGGER full_disk BEFORE DELETE ON @schema@.outbox_events EXECUTE FUNCTION public.full()")
    pod = house.pod(ONLY_RELAY, "[relay]\nlanes = 1\nshard_ttl_ms = 2000")

    def tries():
        return house.db.sql("SELECT last_value AS n FROM public.tries")[0].n
    wait_until(lambda: tries() > 5, 60, "the delete was tried several times")
    begun, first = time.monotonic(), tries()  # both counts are read inside the measured interval
    wait_until(lambda: tries() > first + 20, 60, "and goes on being tried")
    assert (tries() - first - 1) * 0.02 < time.monotonic() - begun, "each try after a pause of 20 ms at least"
    assert len(pod.events("relay.delete_again")) == 1
    house.db.sql("DROP TRIGGER full_disk ON @schema@.outbox_events")
    drained(house)
    published(house, expected)
    pod.stop()


@pytest.mark.full
def test_after_a_start_of_the_server_claims_wait_for_the_relay(house, postgres):
    house.db.sql("UPDATE @schema@.control SET claims_wait_for_relay = true")
    [made] = house.db.submit(task="t1")
    [got] = house.db.acquire("test/1", made.run_id)
    assert got.outcome == "gate_closed"
    pod = house.pod(ONLY_RELAY, QUICK)
    wait_until(lambda: house.db.acquire("test/1", made.run_id)[0].outcome == "acquired", 60, "every shard was compared")
    drained(house)
    pod.freeze()
    postgres.restart()
    house.reconnect()
    [other] = house.db.submit(task="t2")
    assert house.db.acquire("test/1", other.run_id)[0].outcome == "gate_closed"
    assert house.db.one("SELECT reason FROM @iface@.gate_status()") == "relay_unchecked"
    pod.signal(signal.SIGCONT)
    wait_until(lambda: house.db.acquire("test/1", other.run_id)[0].outcome == "acquired", 60, "compared again")
    drained(house)
    pod.stop()


@pytest.mark.full
def test_retention_does_not_count_on_a_compacted_topic(house):
    house.set_topic("results", "retention.ms", "3600000")
    house.set_topic("results", "cleanup.policy", "compact")
    runs(house, 2)
    expected = outbox(house)
    house.db.sql("UPDATE @schema@.outbox_events SET at = at - interval '2 hours'")
    pod = house.pod(ONLY_RELAY, QUICK)
    drained(house)
    published(house, expected)
    pod.stop()


@pytest.mark.full
def test_rows_older_than_the_topics_memory_are_held_back(house):
    house.set_topic("results", "retention.ms", "3600000")
    runs(house, 2)
    old = outbox(house)
    house.db.sql("UPDATE @schema@.outbox_events SET at = at - interval '2 hours'")
    runs(house, 2)
    expected = outbox(house)
    pod = house.pod(ONLY_RELAY, QUICK)
    wait_until(lambda: outbox(house) == old, 60, "the young ones are published, the old ones stay")
    wait_until(lambda: sum(e["events"] for e in pod.events("relay.held_back")) == len(old), 60, "it says how many")
    published(house, expected - old)
    house.set_topic("results", "retention.ms", "86400000")  # what the operator does who wants them out
    drained(house)
    published(house, expected)
    pod.stop()
