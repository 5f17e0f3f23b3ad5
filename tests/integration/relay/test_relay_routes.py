"""The relay's guarantee on the user's topics and on routed results topics."""

import contextlib
import json
import signal
import subprocess

import pytest
from confluent_kafka.admin import (
    AclBinding,
    AclOperation,
    AclPermissionType,
    ResourcePatternType,
    ResourceType,
)

from tests.integration.relay.relay_events import ONLY_RELAY, QUICK, create, drained, only_routes, publish, runs, values
from tests.lib.installation import Installation
from tests.lib.stack import Kafka, wait_until

NUMBERS = [b"%d" % n for n in range(40)]


@pytest.mark.full
@pytest.mark.parametrize(
    "point",
    [
        "relay.after_kafka_commit",
        *(
            pytest.param(point, marks=pytest.mark.full)
            for point in ("relay.after_read", "relay.before_kafka_commit", "relay.after_delete")
        ),
    ],
)
def test_killed_at_each_step(house, point):
    create(house, "orders")
    publish(house, "orders", NUMBERS)
    only_routes(house)
    house.arm(point, "die")
    assert house.pod(ONLY_RELAY, QUICK).wait() == -signal.SIGKILL
    other = house.pod(ONLY_RELAY, QUICK)
    drained(house)
    assert values(house, "orders", len(NUMBERS)) == NUMBERS
    other.stop()


@pytest.mark.full
@pytest.mark.parametrize("point", ["relay.before_kafka_commit", "relay.after_kafka_commit"])
def test_a_frozen_relay_is_fenced(house, point):
    create(house, "orders")
    publish(house, "orders", NUMBERS)
    only_routes(house)
    house.arm(point, "stop")
    frozen = house.pod(ONLY_RELAY, QUICK)
    house.await_reached(point)
    other = house.pod(ONLY_RELAY, QUICK)
    drained(house)
    frozen.stop()
    other.stop()
    assert values(house, "orders", len(NUMBERS)) == NUMBERS


@pytest.mark.full
def test_deletes_that_a_failover_lost_are_found_in_the_topic(house):
    create(house, "orders")
    publish(house, "orders", NUMBERS)
    only_routes(house)
    house.db.sql("CREATE TABLE kept AS SELECT * FROM @schema@.outbox_events")
    pod = house.pod(ONLY_RELAY, QUICK + "\nbatch = 8")
    drained(house)
    pod.stop()
    house.db.sql("INSERT INTO @schema@.outbox_events SELECT * FROM kept")
    house.db.sql("UPDATE @schema@.relay_positions SET last_batch = 1, batch_start = NULL WHERE shard >= 1000")
    publish(house, "orders", [b"new"])
    pod = house.pod(ONLY_RELAY, QUICK)
    drained(house)
    assert [e["found_in_kafka"] for e in pod.events("relay.recovered") if e["shard"] >= 1000] == [len(NUMBERS)]
    assert values(house, "orders", len(NUMBERS) + 1) == [*NUMBERS, b"new"]
    pod.stop()


@pytest.mark.parametrize("mode", ["exactly_once", pytest.param("at_least_once", marks=pytest.mark.full)])
def test_a_missing_topic_delays_only_its_own_messages(house, mode):
    create(house, "orders")
    publish(house, "missing", [b"late"])
    pod = house.pod(ONLY_RELAY, f"[relay]\nlanes = 1\nmode = {mode}")
    assert pod.await_events("relay.barred")[0]["topic"] == house.topic("missing")
    publish(house, "orders", NUMBERS)
    runs(house, 2)
    wait_until(lambda: house.db.one("SELECT count(*) FROM @schema@.outbox_events") == 1, 60, "the rest is published")
    assert values(house, "orders", len(NUMBERS)) == NUMBERS
    create(house, "missing")
    drained(house)
    assert values(house, "missing", 1) == [b"late"]
    pod.stop()


@pytest.mark.full
def test_a_forbidden_topic_fails_doctor_and_delays_only_its_own_messages(build, postgres, tmp_path):
    settings = {
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "allow.everyone.if.no.acl.found": "true",
    }
    with Kafka(settings=settings) as kafka, contextlib.closing(Installation(build, postgres, kafka, tmp_path)) as house:
        denied, allowed = house.topic("denied"), house.topic("orders")
        create(house, "denied")
        create(house, "orders")
        rules = [
            AclBinding(ResourceType.TOPIC, denied, ResourcePatternType.LITERAL, "User:ANONYMOUS", "*", *rule)
            for rule in ((AclOperation.ALL, AclPermissionType.ALLOW), (AclOperation.WRITE, AclPermissionType.DENY))
        ]
        for made in house.admin.create_acls(rules).values():
            made.result(60)
        pod = house.pod(ONLY_RELAY, "[relay]\nlanes = 1", f"[publish]\ntopics = {denied}, {allowed}")
        doctor = [f"{build}/cli/holdfast", "doctor", "--json", "--config", tmp_path / "pod-1.conf"]
        checks = json.loads(subprocess.run(doctor, capture_output=True, check=False).stdout)["checks"]
        results = {check["check"]: check["result"] for check in checks}
        assert (results[f"publish {denied}"], results[f"publish {allowed}"]) == ("fail", "ok")

        publish(house, "denied", [b"waits"])
        assert pod.await_events("relay.barred")[0]["topic"] == denied
        publish(house, "orders", NUMBERS)
        wait_until(lambda: house.db.one("SELECT count(*) FROM @schema@.outbox_events") == 1, 60, "the rest is out")
        assert values(house, "orders", len(NUMBERS)) == NUMBERS
        pod.stop()


@pytest.mark.full
def test_a_message_that_kafka_refuses_becomes_a_dead_letter(house):
    create(house, "orders", **{"cleanup.policy": "compact"})
    publish(house, "orders", [b"first"])
    publish(house, "orders", [b"keyless"], key=None)
    publish(house, "orders", [b"last"])
    pod = house.pod(ONLY_RELAY, QUICK)
    drained(house)
    assert values(house, "orders", 2) == [b"first", b"last"]
    [letter] = house.read("dead-letters", 1, settle=True)
    assert (letter.value(), dict(letter.headers())["reason"]) == (b"keyless", b"not_published")
    pod.stop()

    house.set_topic("orders", "cleanup.policy", "delete")
    replay = [f"{house.build}/cli/holdfast", "dlq", "replay", f"{letter.partition()}:{letter.offset()}", "--json"]
    replay += ["--config", f"{house.folder}/pod-1.conf", "--set", f"publish.topics={house.topic('orders')}"]
    replay += ["--reason", "fixed", "--set", f"postgres.dsn={house.pod_dsn.replace('pod@', 'postgres@')}"]
    outcomes = [json.loads(subprocess.run(replay, capture_output=True, check=False).stdout) for _ in range(2)]
    assert [reply["outcome"] for reply in outcomes] == ["ok", "duplicate"]
    assert sorted(values(house, "orders", 3)) == [b"first", b"keyless", b"last"]


@pytest.mark.full
def test_routed_results_survive_a_crash(house):
    create(house, "results.tenant.default")
    house.db.sql("SELECT FROM @iface@.relay_routes(%s, '{tenant:default}')", [house.topic("results.tenant.default")])
    runs(house, 3)
    expected = [str(row.event_id) for row in house.db.sql("SELECT event_id FROM @schema@.outbox_events")]
    house.arm("relay.after_kafka_commit", "die")
    settings = ONLY_RELAY, QUICK, "[results]\ntenant_topics = default"
    assert house.pod(*settings).wait() == -signal.SIGKILL
    other = house.pod(*settings)
    drained(house)
    found = [json.loads(v)["event_id"] for v in values(house, "results.tenant.default", len(expected))]
    assert (sorted(found), house.written("results")) == (sorted(expected), [0, 0])
    other.stop()
