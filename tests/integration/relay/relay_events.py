"""Events for the relay, and what a read_committed consumer must see of them."""
import collections
import itertools
import json
import uuid

from tests.lib.installation import SHARDS, item
from tests.lib.stack import wait_until

ONLY_RELAY = "[dispatch]\nenabled = false"
QUICK = "[relay]\nlanes = 2\nshard_ttl_ms = 500"


_turns = itertools.count()


def task_of(house, shard):
    """A new name of a task whose events are that shard's."""
    while True:
        task = f"task-{uuid.uuid4().hex[:8]}"
        if house.db.one("SELECT @schema@.shard_of('default', %s, %s)", task, SHARDS) == shard:
            return task


def runs(house, count, steps=3):
    """Finished runs, each with some events of its own, of the shards in turn."""
    for n in range(count):
        got = house.run_of(task_of(house, next(_turns) % SHARDS))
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


def identity(house, shard, **members):
    [facts] = house.db.call("relay_position", p_shard=(shard, "integer"))
    value = {"shard": shard, "batch": facts.last_batch, "system_identifier": facts.system_identifier,
             "timeline": facts.timeline, "lsn": facts.lsn, "events": []} | members
    sample = json.loads(house.read("relay", 1)[0].value())
    assert set(sample) == set(value), (sorted(sample), sorted(value))
    house.produce("relay", str(shard), value, partition=shard)
SHORT = QUICK + "\ntransaction_timeout_ms = 4000"
