"""An ended run of an ordered key reads its family in pages, and finds what a reading of the whole would."""

import random

import flow_calls
import pytest
import workflow_calls
from database import intent, item, lease
from flow_calls import claim, elapse, submit, tasks
from neighbour_work import buffers
from rollback_calls import effect, rollback, undo_all
from verbs import answered
from workflow_calls import commit, drain, spawn


@pytest.fixture
def root(db):
    flow_calls.declare(db, {"ordered": True})
    workflow_calls.declare(db, "part")
    submit(db, "a0", "a1")
    return claim(db)[0]


@pytest.fixture
def set_page(db):
    original = db.one("SELECT pg_get_functiondef('@schema@.ending_page'::regproc)")
    yield lambda size: db.sql(
        f"CREATE OR REPLACE FUNCTION @schema@.ending_page() RETURNS integer LANGUAGE sql IMMUTABLE RETURN {size}"
    )
    db.sql(original)


def child(db, parent, step, **options):
    declaration = {"handler": "part"} | options
    commit(db, parent, intents=[intent(parent, step, tool="holdfast.task", declaration=declaration)])
    [run] = workflow_calls.claim(db, handlers=["part"])
    return run


def finish(db, run, status):
    commit(db, run, finish=status)
    drain(db)


def next_tasks(db):
    elapse(db, 1)
    return tasks(claim(db))


def effects(db, run):
    return sorted(db.one("SELECT effects FROM @schema@.flow_runs WHERE run_id = %s", run.run_id) or [])


def grow(db, rng, run, path=""):
    """Gives a run steps, calls and children that have ended. Returns the names that count if it fails."""
    names = []
    for n in range(rng.randint(1, 5)):
        kind, step = rng.choice(["step", "call", "refused", "succeeded", "failed"]), f"s{n}"
        if kind == "step":
            commit(db, run, journal=[step])
            names.append(path + step)
        elif kind in ("call", "refused") or path.count("/") == 2:
            effect(db, run, step, {}, "failed_final" if kind == "refused" else "succeeded")
            names += [path + step] * (kind != "refused")
        else:
            below = child(db, run, step)
            found = grow(db, rng, below, f"{path}{step}/")
            finish(db, below, kind)
            names += found if kind == "failed" else [path + step]
    return names


@pytest.mark.parametrize("seed", range(6))
def test_the_effects_do_not_depend_on_the_page(db, root, set_page, seed):
    set_page([1, 2, 3, 5, 8, 200][seed])
    names = grow(db, random.Random(seed), root)
    finish(db, root, "failed")
    assert next_tasks(db) == ["a1"]
    assert effects(db, root) == sorted(names)


@pytest.mark.parametrize("status", ["succeeded", "failed"])
def test_a_call_on_a_later_page_holds_the_key(db, root, set_page, status):
    set_page(2)
    for step in "abc":
        finish(db, child(db, root, step), "succeeded")
    middle = child(db, root, "d")
    below = child(db, middle, "e")
    [sent] = db.dispatch("d1", effect(db, below, "save", {}, None))
    db.cancel(task=below.task_id)
    db.release(lease(below, "pod"))
    drain(db)
    finish(db, middle, "succeeded")
    finish(db, root, status)
    assert next_tasks(db) == []
    why = db.one("SELECT @schema@.explain_run(run_id) ->> 'message' FROM @schema@.agent_runs WHERE task_id = 'a1'")
    assert f"operation {sent.operation_id} is unfinished" in why
    answered(db, sent, "succeeded")
    assert next_tasks(db) == ["a1"]


def test_the_call_of_a_spawned_task_does_not_hold_the_key(db, root):
    spawned = child(db, root, "spawned", detached=True)
    db.dispatch("d1", effect(db, spawned, "save", {}, None))
    finish(db, spawned, "failed")
    finish(db, root, "failed")
    assert next_tasks(db) == ["a1"]


def test_a_rollback_starts_the_walk_over(db, root, set_page):
    set_page(1)
    effect(db, root, "charge")
    effect(db, root, "mail", {})
    finish(db, root, "failed")
    flow_calls.apply(db, [])
    assert db.one("SELECT effects FROM @schema@.flow_endings") == ["charge"]
    rollback(db, "a0")
    assert next_tasks(db) == []
    assert undo_all(db) == ["charge"]
    assert next_tasks(db) == ["a1"] and effects(db, root) == ["mail"]


@pytest.mark.cost
@pytest.mark.parametrize("status", ["succeeded", "cancelled"])
def test_no_round_grows_with_the_family(db, root, status):
    def costs(parent, count):
        spawn(db, parent, *(f"k{n}" for n in range(count)), handler="part")
        parts = workflow_calls.claim(db, limit=count, handlers=["part"])
        ending = {"finish": "succeeded"} if status == "succeeded" else {"wait_mode": "none", "wait_ms": 10**8}
        db.commit(*(item(part, "pod", journal=["step"], release=True, **ending) for part in parts))
        drain(db)
        if status == "succeeded":
            commit(db, db.claim("pod", handlers=["plan"])[0], finish=status)
        else:
            db.cancel(task=parent.task_id)
        drain(db)
        found = []
        while db.one("SELECT count(*) FROM @schema@.flow_endings"):
            found.append(buffers(db, lambda: flow_calls.apply(db, db.sql("SELECT * FROM @iface@.flow_due(500)"))))
        assert len(effects(db, parent)) == (1 if status == "succeeded" else count)
        return found

    few = costs(root, 250)
    many = costs(claim(db)[0], 750)
    assert max(many) < 1.3 * max(few) and sum(many) < 3 * 1.3 * sum(few)
