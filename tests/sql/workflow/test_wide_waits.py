"""A wait for any of many operations wakes once for each new result, and reads only those."""

import uuid

import pytest
from database import intent, item, of_claim
from neighbour_work import buffers
from verbs import converge
from workflow_calls import claim, commit, declare, drain


class Parent:
    """A run with `count` calls, named by their numbers."""

    def __init__(self, db, count, **options):
        self.db = db
        [self.run] = db.acquire("pod", db.submit(task=uuid.uuid4().hex)[0].run_id)
        calls = [intent(self.run, str(n), **options) for n in range(count)]
        self.ids = [call["operation_id"] for call in calls]
        commit(db, self.run, intents=calls, journal=["start"])

    def wait(self, seen, stay=True, **fields):
        fields = {"wait_mode": "any", "waits": self.ids[:2], "notes": {"results_seen": seen}, "stay": stay} | fields
        [done] = self.db.commit(item(self.run, "pod", **fields), dispatcher="d")
        assert done.outcome == "ok", done
        self.run.revision = done.revision
        return done.woke_reason

    def settle(self, *numbers):
        self.db.answer(*(of_claim(got, "pod") for got in self.db.dispatch("pod", *(self.ids[n] for n in numbers))))

    def update(self, since=None):
        query = "SELECT * FROM @iface@.run_updates(%s, '{pod}', %s, %s, '{0}')"
        return self.db.one(query, [self.run.run_id], [self.run.epoch], [since])

    def history(self, seen):
        since = self.run.revision
        [self.run] = self.db.acquire("pod", self.run.run_id)
        return self.changes(since, seen)

    def changes(self, since, seen):
        query = "SELECT * FROM @iface@.step_history(%s, %s, %s, '{}', '{}', %s)"
        return self.db.one(query, [self.run.run_id], [self.run.revision], [since], [seen])


def shown(row):
    return {int(operation["step_id"]): operation.get("result_number") for operation in row.operations or ()}


def test_each_result_is_shown_once_whenever_it_arrives(db):
    parent = Parent(db, 6)
    parent.settle(5)
    assert parent.wait(0) == "operations"
    assert shown(parent.update()) == {5: 1}
    assert parent.wait(1) is None
    assert db.one("SELECT wait_operations FROM @schema@.runs_view") == parent.ids[:5]
    parent.settle(3, 4)
    assert shown(parent.update()) == {3: 2, 4: 3}
    parent.settle(0)  # while the worker decides
    db.sql("UPDATE @schema@.tool_operations SET settled_at = settled_at - interval '1 hour' WHERE step_id = '0'")
    assert parent.wait(3) == "operations"
    assert shown(parent.update()) == {0: 4}
    assert parent.wait(4, stay=False) is None
    parent.settle(2)
    assert shown(parent.history(4)) == {2: 5}


def test_a_timeout_also_shows_the_open_calls(db):
    parent = Parent(db, 3)
    assert parent.wait(0, wait_ms=0) == "timeout"
    assert shown(parent.update()) == shown(parent.changes(parent.run.revision, 0)) == dict.fromkeys(range(3))


def test_a_wide_wait_that_was_not_committed_hides_no_result(db):
    parent = Parent(db, 2)
    parent.settle(1)
    assert shown(parent.changes(parent.run.revision, 0)).keys() == {0, 1}


def test_an_earlier_release_can_continue_with_a_list(db):
    parent = Parent(db, 3)
    parent.wait(0)
    parent.settle(2)
    assert parent.wait(0, notes=None) is None
    parent.settle(1)
    assert shown(parent.update()) == {0: None, 1: 2}


def test_facts_cancellations_and_children_end_the_wait(db):
    parent = Parent(db, 4)
    parent.wait(0)
    db.dispatch("pod", parent.ids[2])
    converge(db, {"operation_id": parent.ids[2]})
    assert shown(parent.update()) == {2: 1}
    assert parent.wait(1, intents=[intent(parent.run, "3", version=2)]) == "operations"
    assert shown(parent.update()) == {3: 2}
    declare(db)
    assert (
        parent.wait(2, intents=[intent(parent.run, "4", tool="holdfast.task", declaration={"handler": "plan"})]) is None
    )
    commit(db, claim(db)[0], finish="succeeded", output={})
    drain(db)
    assert shown(parent.update()) == {4: 3}


def test_an_adopted_result_ends_the_wait(db):
    parent = Parent(db, 2)
    parent.settle(0, 1)
    commit(db, parent.run, finish="failed", output={})
    [parent.run] = db.acquire("pod", db.retry(task=parent.run.task_id)[0].run_id)
    for n in range(2):
        call = intent(parent.run, str(n))
        assert parent.wait(n, intents=[call], waits=[call["operation_id"]]) == "operations"
        assert shown(parent.update()) == {n: n + 1}


@pytest.mark.cost
def test_a_result_costs_the_same_among_any_number_of_siblings(db):
    def cost(parent):
        def live():
            parent.settle(0)
            assert shown(parent.update()) == {0: 1}
            parent.wait(1, stay=False)

        def parked():
            parent.settle(1)
            assert shown(parent.changes(parent.run.revision, 1)) == {1: 2}

        def executing():
            since = db.one("SELECT clock_timestamp()")
            parent.settle(2)
            assert shown(parent.update(since)) == {2: 3}

        for _ in range(16):
            parent.wait(0)
        costs = [buffers(db, live), buffers(db, parked)]
        parent.history(1)
        return [*costs, buffers(db, executing)]

    few, many = map(cost, [Parent(db, 20), Parent(db, 1000)])
    assert all(b < 1.3 * a for a, b in zip(few, many, strict=True)), (few, many)
