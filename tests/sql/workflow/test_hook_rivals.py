"""A failure hook's call is compared with the undos of the failed run's family, without reading all its children."""

import random

import pytest
from database import intent, item, of_claim
from neighbour_work import buffers
from retention_calls import start
from rollback_calls import UNDOABLE, child, effect, end
from workflow_calls import apply, claim, commit, declare, drain, due, spawn

# The definition, over the whole family.
EXPECTED = """
    SELECT coalesce(u.operation_id, e.operation_id) AS id
    FROM @schema@.rollback_effects(@schema@.chain_family(%s)) e LEFT JOIN @schema@.call_undo(e) u ON true
    WHERE coalesce(u.declaration, e.declaration) ->> 'compensate_tool' = %s"""


@pytest.fixture(autouse=True)
def handlers(db):
    declare(db)
    declare(db, "parent", on_failure="alert")
    declare(db, "alert")


def fail(db, run):
    """Returns the run's hook."""
    commit(db, run, finish="failed", output={})
    rows = due(db)
    for row in rows:
        row.to_place = f"run/{row.run_id}/input" if row.field_places else row.to_place
    apply(db, rows)
    [hook] = db.claim("pod", handlers=["alert"])
    return hook


def rivals(db, hook, tool, limit=None):
    query = "SELECT operation_id FROM @schema@.hook_rivals(%s, %s, 'sha256:x', %s::integer)"
    return sorted(row.operation_id for row in db.sql(query, hook.run_id, tool, limit))


def grow(db, rng, run, depth=0):
    for n in range(rng.randint(2, 4)):
        kind, step = rng.choice(["declared", "registered", "refused", "kept", "child", "child"]), f"s{n}"
        if kind == "child" and depth < 2:
            below = child(db, run, step)
            grow(db, rng, below, depth + 1)
            end(db, below, rng.choice(["succeeded", "failed"]))
            continue
        declared = kind in ("declared", "refused")
        effect(db, run, step, UNDOABLE if declared else {}, "failed_final" if kind == "refused" else "succeeded")
        if kind == "registered":
            undo = {"compensate_tool": rng.choice(["refund", "release"]), "call": step}
            commit(db, run, intents=[intent(run, f"{step}.undo", tool="holdfast.undo", declaration=undo)])


@pytest.mark.parametrize("seed", range(5))
def test_the_search_finds_what_a_reading_of_the_whole_family_does(db, seed):
    root = start(db, handler="parent")
    grow(db, random.Random(seed), root)
    hook = fail(db, root)
    found = {tool: rivals(db, hook, tool) for tool in ("refund", "release", "mail")}
    assert found == {tool: sorted(row.id for row in db.sql(EXPECTED, root.run_id, tool)) for tool in found}
    assert any(found.values())


def test_an_effect_of_an_operators_retry_of_a_child_is_found(db):
    root = start(db, handler="parent")
    middle = child(db, root, "middle")
    below = child(db, middle)
    end(db, below)
    end(db, middle, "succeeded")
    assert db.retry(task=below.task_id)[0].outcome == "created"
    charge = effect(db, claim(db)[0], "charge")
    assert rivals(db, fail(db, root), "refund") == [charge]


@pytest.mark.cost
def test_no_search_reads_each_child(db):
    def costs(count):
        parent = start(db, f"parent-{count}", handler="parent")
        spawn(db, parent, *(f"k{n}" for n in range(count)))
        parts = claim(db, limit=count)
        paid = db.commit(*(item(part, "pod", intents=[intent(part, "pay", declaration=UNDOABLE)]) for part in parts))
        db.answer(*(of_claim(one, "d1") for one in db.dispatch("d1", tools=["pay"], limit=count)))
        for part, done in zip(parts, paid, strict=True):
            part.revision = done.revision
        db.commit(*(item(part, "pod", finish="succeeded") for part in parts))
        drain(db)
        hook = fail(db, db.claim("pod", handlers=["parent"])[0])
        db.sql("ANALYZE")
        assert rivals(db, hook, "mail") == [] and len(rivals(db, hook, "refund", 20)) == 20
        return [buffers(db, lambda tool=tool: rivals(db, hook, tool, 20)) for tool in ("mail", "refund")]

    for few, many in zip(costs(100), costs(400), strict=True):
        assert many < few + 2 * 300  # it reads only the parent's own rows for each further child
