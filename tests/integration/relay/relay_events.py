"""Events for the relay, and what a read_committed consumer must see of them."""
import base64
import collections
import itertools
import json
import uuid

from confluent_kafka.admin import NewTopic

from tests.lib.installation import SHARDS, item
from tests.lib.stack import wait_until

ONLY_RELAY = "[dispatch]\nenabled = false"
QUICK = "[relay]\nlanes = 2\nshard_ttl_ms = 500"


_turns = itertools.count()


def partition_of(key, partitions):
    """Where the relay's partitioner, murmur2, puts a record."""
    def times(value):
        return value * 0x5BD1E995 & 0xFFFFFFFF
    data = key.encode()
    whole, state = len(data) // 4 * 4, 0x9747B28C ^ len(data)
    for at in range(0, whole, 4):
        word = times(int.from_bytes(data[at:at + 4], "little"))
        state = times(state) ^ times(word ^ word >> 24)
    if data[whole:]:
        state = times(state ^ int.from_bytes(data[whole:], "little"))
    state = times(state ^ state >> 13)
    return ((state ^ state >> 15) & 0x7FFFFFFF) % partitions


def task_of(house, shard, partition):
    """A new name of a task whose events are that shard's, and go to that partition of two."""
    while True:
        task = f"task-{uuid.uuid4().hex[:8]}"
        if partition_of(task, 2) == partition and house.db.one("SELECT @schema@.shard_of('default', %s, %s)", task, SHARDS) == shard:
            return task


def runs(house, count, steps=3):
    """Finished runs, each with some events of its own, of the shards in turn. A shard's runs alternate between the partitions."""
    for n in range(count):
        turn = next(_turns)
        got = house.run_of(task_of(house, turn % SHARDS, turn // SHARDS % 2))
        for step in range(steps):
            [done] = house.db.commit(item(got, "test/1", checkpoint={"step": step}, events=[("step.done", {"step": step})]))
            assert done.outcome == "ok", done
            got.revision = done.revision
        [done] = house.db.commit(item(got, "test/1", finish="succeeded", output={"n": n}))
        assert done.outcome == "ok", done


def outbox(house):
    return {str(row.event_id) for row in house.db.sql("SELECT event_id FROM @schema@.outbox_events")}


def drained(house):
    wait_until(lambda: not outbox(house), 60, "every row is deleted")


def relays_all_shards(pod):
    health = pod.health()
    return health["shards_held"] == SHARDS and health["shards_recovering"] == 0


def published(house, expected, more=False):
    """Reads the whole result topic and checks it: each event once, per run in the order of its revisions. More than the
    expected ones, when a relay was at work before they were looked up."""
    records = house.read("results", len(expected), settle=True)
    ids = [dict(r.headers())["ce_id"].decode() for r in records]
    twice = [i for i, n in collections.Counter(ids).items() if n > 1]
    assert not twice, f"published twice: {twice}"
    assert set(ids) == set(expected) | (set(ids) if more else set())
    by_run = collections.defaultdict(list)
    for record in records:
        value = json.loads(record.value())
        by_run[value.get("run_id")].append(value)
        assert record.key().decode() == value["task_id"]
    for events in by_run.values():
        revisions = [e["revision"] for e in events if e["type"] != "run.started"]
        assert revisions == sorted(revisions), events
        ends = [e for e in events if e["type"] == "run.succeeded"]
        assert ends in ([], [events[-1]]), events
    return records


def publish_all(house, settings=QUICK, **environment):
    runs(house, 6)
    expected = outbox(house)
    house.db.sql("CREATE TABLE kept AS SELECT * FROM @schema@.outbox_events")
    pod = house.pod(ONLY_RELAY, settings, **environment)
    drained(house)
    pod.stop()
    return expected


def bring_back(house):
    """The deletes of the last batches are lost, as after an asynchronous promotion."""
    house.db.sql("INSERT INTO @schema@.outbox_events SELECT * FROM kept")


def create(house, name, **config):
    """A route's topic and state topic."""
    topics = [
        NewTopic(house.topic(name), 2, 1, config=config),
        NewTopic(house.topic("relay." + house.topic(name)), 1, 1, config={"cleanup.policy": "compact"}),
    ]
    for made in house.admin.create_topics(topics).values():
        made.result(60)


def publish(house, name, values, key=b"k"):
    def text(data):
        return None if data is None else base64.b64encode(data).decode()

    run = house.run_of(f"{name}-{house.db.one('SELECT count(*) FROM @schema@.agent_runs')}")
    events = [(f"publish/{house.topic(name)}", {"key": text(key), "value": text(v), "headers": []}) for v in values]
    assert house.db.commit(item(run, "test/1", events=events, finish="succeeded", output={}))[0].outcome == "ok"


def values(house, name, count):
    return [record.value() for record in house.read(name, count, settle=True)]


def only_routes(house):
    house.db.sql("DELETE FROM @schema@.outbox_events WHERE shard < 1000")


def identity(house, shard, topic="relay", **members):
    partition = shard if topic == "relay" else 0
    [facts] = house.db.call("relay_position", p_shard=(shard, "integer"))
    value = {"shard": partition, "batch": facts.last_batch, "system_identifier": facts.system_identifier,
             "timeline": facts.timeline, "lsn": facts.lsn, "events": []} | members
    sample = json.loads(house.read(topic, 1)[0].value())
    assert set(sample) == set(value), (sorted(sample), sorted(value))
    house.produce(topic, str(partition), value, partition=partition)
SHORT = QUICK + "\ntransaction_timeout_ms = 4000"
