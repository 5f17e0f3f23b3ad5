"""acquire and claim lease only what fits a pod's free capacity, and count only attempts that can start."""

import random
import uuid

import psycopg
import pytest
from database import lease


def take(db, capacity, names=None, limit=100, suspects=1):
    """capacity maps a handler to (slots, prefetch). Returns the acquired rows."""
    which = {"p_run_ids": (names, "uuid[]")} if names else {"p_limit": (limit, "integer")}
    rows = db.call(
        "acquire" if names else "claim",
        p_owner=("pod/1", "text"),
        p_token=(uuid.uuid4(), "uuid"),
        p_ttl_ms=(60000, "bigint"),
        p_handlers=(list(capacity), "text[]"),
        p_suspects=(suspects, "integer"),
        p_slots=([slots for slots, _ in capacity.values()], "bigint[]"),
        p_prefetch=([prefetch for _, prefetch in capacity.values()], "bigint[]"),
        **which,
    )
    return [row for row in rows if row.outcome == "acquired"]


def submit(db, tasks, handler="h", **fields):
    return [db.submit(task=task, handler=handler, **fields)[0].run_id for task in tasks]


def attempts(rows):
    return {row.task_id: row.attempt for row in rows}


def crash(db, rows):
    db.expire(*[row.run_id for row in rows])
    db.sweep()


@pytest.mark.parametrize("by_name", [False, True])
@pytest.mark.parametrize("seed", range(6))
def test_each_handler_gets_the_front_of_its_queue(db, seed, by_name):
    rng = random.Random(seed)
    tasks = [
        {
            "task": f"t{n}",
            "handler": rng.choice("abc"),
            "priority": rng.choice([0, 0, 5]),
            "max_attempts": rng.choice([1, 3, 3, 3]),
        }
        for n in range(24)
    ]
    names = [db.submit(task)[0].run_id for task in tasks]
    capacity = {handler: (rng.randrange(4), rng.randrange(5)) for handler in "abc"}
    expected = {}
    for handler, (slots, prefetch) in capacity.items():
        queue = sorted((task for task in tasks if task["handler"] == handler), key=lambda task: -task["priority"])
        expected |= {task["task"]: 1 for task in queue[:slots]}
        for task in queue[slots : slots + prefetch]:
            if task["max_attempts"] == 1:
                break
            expected[task["task"]] = 0
    assert attempts(take(db, capacity, names if by_name else None)) == expected
    assert db.one("SELECT count(*) FROM @schema@.ready") == len(tasks) - len(expected)


def test_after_a_crash_a_prefetched_run_needs_a_slot_and_is_counted(db):
    submit(db, "abc")
    crash(db, take(db, {"h": (1, 2)}))
    assert attempts(take(db, {"h": (2, 5)})) == {"a": 2, "b": 1}


def test_a_released_prefetched_run_keeps_its_position(db):
    submit(db, "abc")
    _, waiting = take(db, {"h": (1, 1)})
    db.release(lease(waiting, "pod/1"), graceful=True)
    assert attempts(take(db, {"h": (1, 0)})) == {"b": 1}


def test_crash_suspects_start_one_at_a_time_and_do_not_block_the_queue(db):
    submit(db, "abcde")
    for _ in range(2):
        crash(db, take(db, {"h": (3, 0)}))
    assert attempts(take(db, {"h": (3, 0)})) == {"a": 3}
    assert attempts(take(db, {"h": (2, 0)}, suspects=0)) == {"d": 1, "e": 1}


def test_an_older_backlog_does_not_use_up_the_limit(db):
    submit(db, "abcdef")
    submit(db, "z", handler="idle")
    assert set(attempts(take(db, {"h": (9, 0), "idle": (1, 0)}, limit=3))) == {"a", "b", "z"}


@pytest.mark.parametrize("capacity", [(-1, 0), (None, 0), (1, None)])
def test_invalid_capacity_is_refused(db, capacity):
    with pytest.raises(psycopg.errors.InvalidParameterValue):
        take(db, {"h": capacity})


@pytest.mark.parametrize("tenants", ["a", "ab"])
def test_runs_lost_to_a_concurrent_claim_do_not_leave_slots_empty(db, tenants):
    lost = [submit(db, ["lost", "free-1", "free-2"], tenant=tenant)[0] for tenant in tenants]
    # If another claim commits between the snapshot and the lock, its leases are visible and its deletions are not.
    db.sql(
        "UPDATE @schema@.worker_leases SET owner = 'other/1', epoch = 1, expires_at = now() + interval '1 hour' "
        "WHERE run_id = ANY (%s)",
        lost,
    )
    taken = take(db, {"h": (2 * len(tenants), 0)})
    db.sql("UPDATE @schema@.worker_leases SET owner = NULL WHERE run_id = ANY (%s)", lost)
    assert sorted(row.task_id for row in taken) == sorted(["free-1", "free-2"] * len(tenants))
