"""Something is in the relay's way: a right, the network, a lock, an event too large. What it is not about goes on."""
import json
import os
import random
import subprocess

import pytest
from confluent_kafka.admin import (AclBinding, AclBindingFilter, AclOperation, AclPermissionType, ResourcePatternType,
                                   ResourceType)

from tests.lib.installation import SHARDS, Installation, item
from tests.integration.relay.relay_events import ONLY_RELAY, QUICK, drained, outbox, published, runs
from tests.lib.stack import ROOT, Kafka, wait_until


@pytest.mark.full
def test_at_least_once_handles_an_event_that_the_broker_refuses_alone(house):
    """The broker refuses all that travels with it."""
    house.set_topic("results", "max.message.bytes", "3000")
    got = house.run_of("big")
    events = [("step.big", {"text": "x" * 20000})] + [("step.small", {"text": f"small {n}"}) for n in range(5)]
    [done] = house.db.commit(item(got, "test/1", events=events))
    assert done.outcome == "ok", done
    expected = outbox(house)
    pod = house.pod(ONLY_RELAY, QUICK + "\nmode = at_least_once")
    drained(house)
    records = [json.loads(r.value()) for r in house.read("results", len(expected), settle=True)]
    assert sorted(r["event_id"] for r in records) == sorted(expected), "none twice"
    text = json.dumps(records)
    assert "x" * 100 not in text and all(f"small {n}" in text for n in range(5)), text
    pod.stop()


@pytest.fixture
def guarded(build, postgres, tmp_path):
    """An installation on a Kafka with rights."""
    settings = {"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
                "allow.everyone.if.no.acl.found": "true"}
    with Kafka(settings=settings) as server:
        made = Installation(build, postgres, server, tmp_path)
        yield made
        made.close()


@pytest.mark.full
@pytest.mark.parametrize("mode, told", [("exactly_once", "relay.barred"), ("at_least_once", "relay.not_delivered")])
@pytest.mark.parametrize("right", ["WRITE", "ALL"])
def test_a_right_that_is_missing_costs_no_event_its_body(guarded, right, mode, told):
    house = guarded
    rules = [AclBinding(ResourceType.TOPIC, house.topic("results"), ResourcePatternType.LITERAL, "User:ANONYMOUS", "*",
                        operation, kind)
             for operation, kind in ((AclOperation.ALL, AclPermissionType.ALLOW), (AclOperation[right], AclPermissionType.DENY))]
    for made in house.admin.create_acls(rules).values():
        made.result(30)
    ours = AclBindingFilter(ResourceType.TOPIC, house.topic("results"), ResourcePatternType.LITERAL, None, None, AclOperation.ANY,
                            AclPermissionType.ANY)
    wait_until(lambda: len(house.admin.describe_acls(ours).result(30)) == 2, 60, "the broker has applied the ACLs")
    runs(house, 4)
    expected = outbox(house)
    pod = house.pod(ONLY_RELAY, QUICK + f"\nmode = {mode}")
    wait_until(lambda: pod.events(told), 60, "it says so")
    assert "authorization" in pod.events(told)[0]["detail"]
    assert outbox(house) == expected
    [gone] = house.admin.delete_acls([ours]).values()
    assert len(gone.result(30)) == 2
    drained(house)
    steps = [value for r in published(house, expected) if (value := json.loads(r.value()))["type"] == "step.done"]
    assert len(steps) == 12 and all('"step"' in json.dumps(value) for value in steps), steps[0]
    pod.stop()


@pytest.mark.full
@pytest.mark.parametrize("mode", ["exactly_once", "at_least_once"])
def test_a_row_that_somebody_has_locked_holds_up_its_own_shard_alone(house, mode):
    """One lane for all shards. The batch of that row is in Kafka and stays undeleted; it is not published again for it."""
    runs(house, 12)
    first = outbox(house)
    [locked] = house.db.sql("SELECT shard, seq FROM @schema@.outbox_events ORDER BY seq LIMIT 1")
    somebody = house.db.another()
    somebody.begin()
    somebody.sql("SELECT FROM @schema@.outbox_events WHERE shard = %s AND seq = %s FOR UPDATE", locked.shard, locked.seq)
    pod = house.pod(ONLY_RELAY, f"[relay]\nlanes = 1\nmode = {mode}")
    others = "SELECT count(*) FROM @schema@.outbox_events WHERE shard <> %s"
    wait_until(lambda: house.db.one(others, locked.shard) == 0, 60, "the other shard's are published and deleted")
    runs(house, 6)
    wait_until(lambda: house.db.one(others, locked.shard) == 0, 60, "and the next ones")
    assert house.db.one("SELECT count(*) FROM @schema@.outbox_events WHERE seq = %s", locked.seq) == 1
    somebody.end()
    somebody.close()
    drained(house)
    published(house, first, more=True)
    pod.stop()


@pytest.mark.full
@pytest.mark.parametrize("mode, error", [("exactly_once", "RAISE EXCEPTION 'kept'"), ("at_least_once", "OLD.no_such_column := 1")])
def test_a_row_that_cannot_be_deleted_holds_up_its_own_shard_alone(house, mode, error):
    """A trigger of somebody's is in its way. In exactly-once mode it is not published again for it."""
    runs(house, 12)
    first = outbox(house)
    [kept] = house.db.sql("SELECT shard, seq FROM @schema@.outbox_events ORDER BY seq LIMIT 1")
    house.db.sql(f"CREATE OR REPLACE FUNCTION public.keep() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN IF OLD.seq = {kept.seq} THEN "
                 f"{error}; END IF; RETURN OLD; END $$")
    house.db.sql("CREATE TRIGGER keep BEFORE DELETE ON @schema@.outbox_events FOR EACH ROW EXECUTE FUNCTION public.keep()")
    pod = house.pod(ONLY_RELAY, f"[relay]\nlanes = 1\nmode = {mode}")
    others = "SELECT count(*) FROM @schema@.outbox_events WHERE shard <> %s"
    wait_until(lambda: house.db.one(others, kept.shard) == 0, 60, "the other shard's are published and deleted")
    runs(house, 6)
    wait_until(lambda: house.db.one(others, kept.shard) == 0, 60, "and the next ones")
    house.db.sql("DROP TRIGGER keep ON @schema@.outbox_events")
    drained(house)
    if mode == "exactly_once":
        published(house, first, more=True)
    pod.stop()


@pytest.fixture
def cut_off(tmp_path, kafka):
    """Of a pod that loses Kafka, and Kafka alone, as soon as the file is there: its environment, the file."""
    library, trigger = str(tmp_path / "cut_off.so"), str(tmp_path / "cut_off")
    source = os.path.join(ROOT, "tests", "chaos", "cut_off.c")
    subprocess.run(["cc", "-O2", "-shared", "-fPIC", "-o", library, source, "-ldl"], check=True, timeout=60)
    sanitizer = os.environ.get("ASAN_OPTIONS", "") + ":verify_asan_link_order=0"
    return {"LD_PRELOAD": library, "CUT_OFF_PORT": kafka.bootstrap.rpartition(":")[2], "CUT_OFF_FILE": trigger,
            "ASAN_OPTIONS": sanitizer}, trigger


@pytest.mark.full
def test_a_pod_that_is_cut_off_from_kafka_leaves_its_shards_to_others(house, cut_off):
    environment, trigger = cut_off
    lonely = house.pod(ONLY_RELAY, QUICK, **environment)
    other = house.pod(ONLY_RELAY, QUICK)
    wait_until(lambda: [pod.health()["shards_held"] for pod in (lonely, other)] == [1, 1], 30, "each has its share")
    with open(trigger, "w", encoding="utf-8"):
        pass
    runs(house, 10)
    wait_until(lambda: not outbox(house), 240, "the other one publishes all")
    wait_until(lambda: [pod.health()["shards_held"] for pod in (lonely, other)] == [0, SHARDS], 30, "it holds them all")
    published(house, [], more=True)
    other.stop()
    os.unlink(trigger)
    runs(house, 2)
    wait_until(lambda: not outbox(house), 60, "better this one than nobody")
    lonely.stop()


@pytest.mark.full
def test_the_size_limit_of_the_topic_aborts_no_transaction(house):
    """Three events exceed it alone, and the others only together."""
    house.set_topic("results", "max.message.bytes", "5000")
    events = [("step.sized", {"text": "x" * size}) for size in (20000, 2000, 2000, 2000) * 3]
    house.db.commit(item(house.run_of("big"), "test/1", events=events))
    expected = outbox(house)
    pod = house.pod(ONLY_RELAY, QUICK)
    drained(house)
    assert sum(b"x" * 2000 in record.value() for record in published(house, expected)) == 9
    assert not [line for line in pod.events("relay.batch_aborted") if line["refused"]]
    pod.stop()


@pytest.mark.full
def test_a_compressed_event_over_the_limit_aborts_one_transaction(house):
    house.set_topic("results", "max.message.bytes", "5000")
    noise, fits = random.Random(1).randbytes(10000).hex(), "x" * 20000
    events = [("step.sized", {"text": text}) for text in ("small", fits, "small", noise) * 3]
    house.db.commit(item(house.run_of("big"), "test/1", events=events))
    expected = outbox(house)
    pod = house.pod(ONLY_RELAY, QUICK, "[kafka]\ncompression.type = gzip")
    drained(house)
    values = b"".join(record.value() for record in published(house, expected))
    assert [values.count(text.encode()) for text in ("small", fits, noise)] == [6, 3, 0]
    assert sum(line["refused"] for line in pod.events("relay.batch_aborted")) <= 3
    pod.stop()
