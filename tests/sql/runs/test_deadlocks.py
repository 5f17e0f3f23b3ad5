"""Every pair of functions over overlapping arrays in opposite order: no deadlock (protocol section 4, lock order).

deadlock_timeout is short, so that a deadlock is reported (40P01) and not waited out as a lock time-out. The first test
shows that this driver finds a deadlock where there is one."""
import threading

import psycopg
import pytest

from contention import Side, VERBS, World

ROUNDS = 4


PASSING = ("40001", "55P03")  # a key used at the same moment; a row that stayed locked


@pytest.fixture
def sides(dsn, session_pool):
    pair = [Side(session_pool.borrow(), reverse) for reverse in (False, True)]
    yield pair
    for side in pair:
        side.db.close()


def drive(sides, acts, rounds=ROUNDS):
    """Both acts at once, round after round; the SQLSTATEs of what failed."""
    barrier, errors = threading.Barrier(2, timeout=60), []

    def work(act, side):
        for _ in range(rounds):
            barrier.wait()
            try:
                act(side)
            except psycopg.Error as error:
                errors.append((error.sqlstate, str(error).splitlines()[0]))

    threads = [threading.Thread(target=work, args=pair) for pair in zip(acts, sides)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join(100)
        assert not thread.is_alive(), "stuck"
    return [error for error in errors if error[0] not in PASSING]


def test_the_driver_finds_a_deadlock(sides):
    world = World(sides[0].db)

    def careless(side):
        side.db.begin()
        try:
            for got in side.order(world.runs):
                side.db.sql("SELECT FROM @schema@.agent_runs WHERE run_id = %s FOR NO KEY UPDATE", got.run_id)
        finally:
            side.db.end("ROLLBACK")

    found = set()
    for _ in range(20):
        found |= {state for state, _ in drive(sides, (careless, careless))}
        if found:
            break
    assert found == {"40P01"}


@pytest.mark.full_except("claim", "commit")
@pytest.mark.parametrize("first", VERBS)
def test_pairs(sides, first):
    db = sides[0].db
    db.sql("INSERT INTO @schema@.service_leases (name, owner, epoch, expires_at) VALUES ('sweep', 's', 1, 'infinity')")
    for second in VERBS[VERBS.index(first):]:
        world = World(db)
        errors = drive(sides, (getattr(world, first), getattr(world, second)))
        assert not errors, (first, second, errors)
