"""The successor of an ended run waits for its descendants, at a cost that does not depend on their number."""

import pytest
from database import item, lease
from neighbour_work import buffers
from retention_calls import start
from rollback_calls import child, effect, end, rollback, undo_all
from workflow_calls import apply, claim, commit, declare, drain, due, spawn


def is_stopping(db, run):
    return db.one("SELECT @schema@.has_stopping_child(%s)", run.run_id)


def marks(db):
    return db.one("SELECT array_agg(stopped ORDER BY stopped) FROM @schema@.child_runs")


@pytest.fixture
def root(db):
    declare(db)
    return start(db)


def test_a_child_is_marked_after_the_last_of_its_descendants(db, root):
    middle = child(db, root)
    below = child(db, middle)
    child(db, middle, "spawned", detached=True)
    for run in below, middle:
        db.release(lease(run, "pod"))
    commit(db, root, finish="failed")
    drain(db)
    assert not is_stopping(db, root) and marks(db) == [True] * 3


def test_a_child_that_still_executes_stays_unmarked(db, root):
    middle = child(db, root, "middle")
    below = child(db, middle)
    end(db, middle)
    end(db, root)
    assert is_stopping(db, root) and marks(db) == [None, None]
    db.release(lease(below, "pod"))
    assert not is_stopping(db, root)


def test_an_operators_rollback_removes_the_marks_above_it(db, root):
    middle = child(db, root, "middle")
    below = child(db, middle)
    effect(db, below, "pay")
    for run in below, middle, root:
        end(db, run)
    assert not is_stopping(db, root) and marks(db) == [True, True]
    assert rollback(db, below.task_id)["outcome"] == "ok" and is_stopping(db, root)
    assert undo_all(db) == ["pay"] and not is_stopping(db, root)


@pytest.mark.cost
def test_no_poll_grows_with_the_children(db):
    def poll(parent):
        found = []
        blocker = "SELECT @schema@.blocking_run(%s) IS NOT NULL"
        for _ in range(2):  # the first one also marks the dead entries of the index
            cost = buffers(db, lambda: found.append((db.one(blocker, parent.run_id), is_stopping(db, parent))))
        return cost, found[-1]

    def costs(count):
        parent = start(db, f"parent-{count}")
        spawn(db, parent, *(f"k{n}" for n in range(count)))
        first, *others = claim(db, limit=count)
        db.commit(*(item(run, "pod", finish="succeeded") for run in others))
        db.cancel(task=parent.task_id)
        backlog, waits = poll(parent)
        assert waits == (True, True)
        drain(db)
        assert poll(parent)[1] == (True, True)
        db.release(lease(first, "pod"))
        settled, waits = poll(parent)
        assert waits == (False, False)
        return backlog, settled

    declare(db)
    for few, many in zip(costs(100), costs(400), strict=True):
        assert many < 1.5 * few + 20


def cancel_sleepers(db, task, count):
    """Cancels a parent whose children sleep. Returns the parent."""
    parent = start(db, task)
    spawn(db, parent, *(f"k{n}" for n in range(count)))
    while parts := claim(db, limit=500):
        db.commit(*(item(part, "pod", wait_mode="none", wait_ms=10**8, release=True) for part in parts))
    db.cancel(task=task)
    return parent


@pytest.mark.cost
def test_the_children_of_a_wide_run_are_cancelled_in_pages(db):
    declare(db)
    cancel_sleepers(db, "t", 1100)
    queued = db.sql("SELECT kind, count(*) AS n FROM @schema@.followups GROUP BY 1 ORDER BY 1")
    assert [(row.kind, row.n) for row in queued] == [("cancel_child", 500), ("cancel_children", 1)]
    apply(db, due(db))
    assert db.one("SELECT count(*) FROM @schema@.followups WHERE kind = 'cancel_child'") > 500
    drain(db)
    assert db.one("SELECT count(*) FROM @schema@.agent_runs WHERE status = 'cancelled'") == 1101
    assert db.sql("TABLE @schema@.followups") == []


@pytest.mark.cost
def test_no_poll_grows_with_the_hooks_of_cancelled_children(db):
    def poll(parent):
        found = []
        query = "SELECT @schema@.blocking_run(%s) IS NOT NULL"
        for _ in range(2):  # the first one also marks the dead entries of the indexes
            cost = buffers(db, lambda: found.append(db.one(query, parent.run_id)))
        return cost, found[-1]

    def costs(count):
        parent = cancel_sleepers(db, f"parent-{count}", count)
        drain(db)
        db.sql("""SELECT @iface@.followups_apply(ARRAY[id], ARRAY[run], ARRAY['run/' || run || '/input'], '{0}')
                  FROM @schema@.followups, CAST(md5(subject) AS uuid) run WHERE kind = 'failure_hook'""")
        last, *others = claim(db, limit=count + 1)
        polls = [poll(parent)]
        for hooks in others, [last]:
            db.commit(*(item(hook, "pod", finish="succeeded") for hook in hooks))
            polls.append(poll(parent))
        assert [waits for _, waits in polls] == [True, True, False]
        return [cost for cost, _ in polls]

    declare(db, on_cancel="hook")
    declare(db, "hook")
    for few, many in zip(costs(50), costs(200), strict=True):
        assert many < 1.5 * few + 20
