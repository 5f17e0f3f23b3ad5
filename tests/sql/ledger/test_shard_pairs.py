"""Every ordered pair of what is done with a shard's lease, at once: it ends as one of the two serial orders does.

The first one's transaction is open when the second one comes, which waits for it or passes over it; then it is committed, or undone.
"""
import pytest

from ledger_calls import Call, until

ACTS = {
    "acquire by another": "SELECT outcome, epoch FROM holdfast_v1.service_acquire('shard:0', 'b', 60000)",
    "acquire again": "SELECT outcome, epoch FROM holdfast_v1.service_acquire('shard:0', 'a', 60000)",
    "renew": "SELECT outcome, epoch FROM holdfast_v1.service_renew('shard:0', 'a', 1, 60000)",
    "release": "SELECT outcome, epoch FROM holdfast_v1.service_release('shard:0', 'a', 1)",
    "delete": "SELECT outcome, deleted FROM holdfast_v1.events_delete('{0}', 'a', '{1}', '{1}', '{1}', '{1}', "
              "ARRAY[md5('1')::uuid])",
}
WORLDS = {"held": ("a", "1 minute"), "over": ("a", "-1 second"), "free": (None, "-1 second")}


class Shard:
    def __init__(self, db, other):
        self.db, self.other = db, other
        db.sql("UPDATE holdfast.control SET max_service_ttl_ms = 60000")

    def begin(self, world):
        owner, left = WORLDS[world]
        self.db.sql("DELETE FROM holdfast.service_leases; DELETE FROM holdfast.relay_positions; DELETE FROM holdfast.outbox_events")
        self.db.sql("INSERT INTO holdfast.service_leases (name, owner, epoch, expires_at) "
                    "VALUES ('shard:0', %s, 1, clock_timestamp() + %s::interval)", owner, left)
        self.db.sql("INSERT INTO holdfast.outbox_events (seq, event_id, shard, tenant_id, task_id, type, timeline, at, body) "
                    "VALUES (1, md5('1')::uuid, 0, 'default', 't', 'x', 1, clock_timestamp(), '{}')")

    def end(self):
        [lease] = self.db.sql("SELECT owner, epoch, expires_at > clock_timestamp() AS runs FROM holdfast.service_leases")
        return (lease.owner, lease.epoch, lease.runs, self.db.one("SELECT count(*) FROM holdfast.outbox_events"),
                self.db.one("SELECT max(last_batch) FROM holdfast.relay_positions"))

    def serial(self, world, *acts):
        self.begin(world)
        answers = [act(self.db, name) for name in acts]
        return *answers, self.end()

    def race(self, world, first, second, undone):
        """(answer of the first, of the second, how it ended, whether the second had to wait)"""
        self.begin(world)
        waited = []
        self.db.begin()
        one = act(self.db, first)
        call = Call(self.other, act, self.other, second)
        until(lambda: not call.is_alive() or waited or waited.extend(self.db.sql(
            "SELECT FROM pg_locks WHERE pid = %s AND NOT granted", call.pid)), "it neither waits nor answers")
        self.db.end("ROLLBACK" if undone else "COMMIT")
        return one, call.result(), self.end(), bool(waited)


def act(database, name):
    [row] = database.sql(ACTS[name])
    return tuple(vars(row).values()) if hasattr(row, "__dict__") else tuple(row)


@pytest.mark.parametrize("first", ACTS)
def test_they_end_as_one_after_the_other(db, first):
    other = db.another()
    shard, wrong, waits = Shard(db, other), [], 0
    for world in WORLDS:
        for second in ACTS:
            a, b, ab = shard.serial(world, first, second)
            d, c, ba = shard.serial(world, second, first)
            alone, alone_end = shard.serial(world, second)
            none, none_end = shard.serial(world, first)
            for undone in (False, True):
                one, two, end, waited = shard.race(world, first, second, undone)
                waits += waited
                if two[0] == "busy":    # it passed over what the first one has
                    good = end == (shard.serial(world)[-1] if undone else none_end) and one == none
                elif undone:
                    good = (two, end) == (alone, alone_end)
                else:
                    good = (one, two, end) in ((a, b, ab), (c, d, ba))
                if not good:
                    wrong.append(f"{world}: {first}, {second}{' undone' if undone else ''}: {one} {two} {end}")
    other.close()
    assert not wrong, "\n".join(wrong)
    assert waits, "nobody ever waited"
