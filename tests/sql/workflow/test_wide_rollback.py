"""A rollback of a wide family follows a stored plan, so that each follow-up costs the same."""

import random

import pytest
from database import intent, item, of_claim
from neighbour_work import buffers
from retention_calls import publish, purge, start, transaction
from rollback_calls import (
    UNDOABLE,
    child,
    effect,
    end,
    endings,
    force_plan,
    report,
    retry,
    rollback,
    try_to_compensate,
    undo_all,
    undo_next,
)
from verbs import answered, close_undo, compensate, resolve, sent, undo_due, undo_refused
from wide_rollbacks import every_family_wide
from workflow_calls import apply, claim, commit, declare, drain, due

WIDE = 34


@pytest.fixture
def run(db):
    declare(db, kind="worker")
    return start(db)


def begin(db, run):
    """Returns the effects c0, c1, ..., of which the newest is already undone."""
    effects = [effect(db, run, f"c{n}") for n in range(WIDE)]
    rollback(db, cancel=True)
    assert undo_next(db) == f"c{WIDE - 1}"
    assert db.one("SELECT count(*) FROM @schema@.planned_effects") >= WIDE
    return effects


def newest_first(count, but=None):
    return [f"c{n}" for n in reversed(range(count)) if n != but]


def test_it_keeps_its_order_and_stops_at_a_failure(db, run):
    effect(db, run, "mail", {})
    effects = begin(db, run)
    assert undo_next(db, "failed_final") == "c32"
    assert undo_all(db) == []
    close_undo(db, effects[32], "gone")
    assert undo_all(db) == newest_first(32)
    [event] = endings(db)
    assert (event["total"], event["undone"], event["kept"]) == (WIDE + 1, WIDE, 1)
    publish(db)
    db.expire(run.run_id)
    db.sweep()
    assert purge(db) == 1
    for table in ("rollback_plans", "planned_chains", "planned_effects", "planned_cleanups"):
        assert db.sql(f"TABLE @schema@.{table}") == []


def test_an_operators_compensation_is_waited_for_and_not_repeated(db, run):
    effects = begin(db, run)
    [made] = compensate(db, {"operation_id": effects[30], "tool": "refund"})
    assert undo_all(db) == ["c32", "c31"]
    answered(db, db.dispatch("d1", made.operation_id)[0], "succeeded")
    assert undo_all(db) == newest_first(30)


def test_the_tasks_own_refund_counts_as_the_undo(db, run):
    effect(db, run, "first")
    own = intent(run, "own", tool="refund", digest="sha256:u")
    commit(db, run, intents=[own])
    answered(db, db.dispatch("d1", own["operation_id"])[0], "succeeded")
    begin(db, run)
    assert [undo_next(db) for _ in range(WIDE - 1)] == newest_first(WIDE - 1)
    drain(db)
    [first] = undo_due(db)
    [made] = compensate(db, {"operation_id": first.operation_id, "tool": "refund", "by": "on_cancel"})
    assert made.outcome != "registered"
    assert undo_all(db) == [] and len(endings(db)) == 1


@pytest.mark.parametrize("table", ["agent_runs", "tool_operations"])
def test_a_locked_effect_is_left_for_later(db, run, table):
    begin(db, run)
    with transaction(db) as other:
        other.sql(f"SELECT FROM @schema@.{table} FOR NO KEY UPDATE")
        drain(db)
    assert undo_due(db) == []
    assert undo_next(db) == "c32"


def test_work_after_a_request_goes_first_once_the_run_has_failed(db, run):
    for n in range(WIDE):
        effect(db, run, f"c{n}")
    commit(db, run, intents=[intent(run, "holdfast.rollback:1", tool="holdfast.rollback")])
    assert undo_next(db) == "c33"
    effect(db, run, "later")
    end(db, run)
    assert undo_all(db) == ["later", *newest_first(33)]


@pytest.mark.parametrize("where", ["run", "child"])
def test_a_run_that_goes_on_keeps_its_plan_and_its_later_refund_is_seen(db, run, where):
    for n in range(WIDE):
        effect(db, run, f"c{n}")
    commit(db, run, intents=[intent(run, "holdfast.rollback:1", tool="holdfast.rollback")])
    assert undo_next(db) == "c33"
    planned = db.sql("SELECT revision FROM @schema@.rollback_plans")
    commit(db, run)
    assert undo_next(db) == "c32"
    payer = run if where == "run" else child(db, run)
    own = intent(payer, "own", tool="refund", digest="sha256:other")
    commit(db, payer, intents=[own])
    answered(db, db.dispatch("d1", own["operation_id"])[0], "succeeded")
    assert "the task called refund itself" in try_to_compensate(db)
    assert db.sql("SELECT revision FROM @schema@.rollback_plans") == planned


@pytest.mark.parametrize("planned", [False, True])
def test_an_undo_that_is_added_after_the_request_is_guarded_too(db, run, planned):
    effect(db, run, "book", declaration={})
    effect(db, run, "ship", verdict="failed_final")
    own = intent(run, "own", tool="release", digest="sha256:other")
    commit(db, run, intents=[own])
    answered(db, db.dispatch("d1", own["operation_id"])[0], "succeeded")
    effect(db, run, "pay")
    commit(db, run, intents=[intent(run, "holdfast.rollback:1", tool="holdfast.rollback")])
    if planned:
        force_plan(db)
    drain(db)
    undo = {"compensate_tool": "release", "call": "book"}
    commit(db, run, intents=[intent(run, "book.undo", tool="holdfast.undo", declaration=undo)])
    assert undo_next(db) == "pay"
    assert "the task called release itself" in try_to_compensate(db)


def test_a_request_covers_only_the_children_before_it(db, run):
    early = child(db, run, "early")
    below = child(db, early)
    commit(db, run, intents=[intent(run, "holdfast.rollback:1", tool="holdfast.rollback")])
    late = child(db, run, "late")
    covered = [db.one("SELECT @schema@.rolling_back(%s)", one.run_id) for one in (run, early, below, late)]
    assert covered == [True, True, True, False]


def grow(db, rng, run, depth=0):
    """Gives a run a few effects, calls of the undo's tool and children. Unless it is the root, it then ends."""
    for n in range(rng.randint(1, 4 - depth)):
        kind, step = rng.choice(["undoable", "undoable", "kept", "refused", "own", "child"]), f"s{depth}-{n}"
        if kind == "child" and depth < 2:
            grow(db, rng, child(db, run, step), depth + 1)
        elif kind == "own":
            own = intent(run, step, tool="refund", digest=rng.choice(["sha256:u", "sha256:other"]))
            commit(db, run, intents=[own])
            answered(db, db.dispatch("d1", own["operation_id"])[0], "succeeded")
        else:
            effect(
                db, run, step, {} if kind == "kept" else UNDOABLE, "failed_final" if kind == "refused" else "succeeded"
            )
    if depth:
        end(db, run, rng.choice(["succeeded", "succeeded", "failed"]))


def roll_back(db, rng):
    """Plays the pod and the operator. Returns what they saw."""
    seen = []
    while drain(db) or (next_up := undo_due(db)):
        [one] = next_up
        [made] = compensate(db, {"operation_id": one.operation_id, "tool": "refund", "by": "on_cancel"})
        seen.append((one.step_id, made.outcome))
        if made.outcome == "registered":
            verdict = rng.choice(["succeeded"] * 3 + ["failed_final"])
            answered(db, db.dispatch("d1", made.operation_id)[0], verdict)
        else:
            undo_refused(db, {"operation_id": one.operation_id})
        if db.one(
            "SELECT @schema@.undo_is_open(o) FROM @schema@.tool_operations o WHERE operation_id = %s", one.operation_id
        ):
            close_undo(db, one.operation_id, rng.choice(["gone", "stands"]))
    return seen


@pytest.mark.parametrize(
    "seed", [n if n in (0, 1, 3, 12) else pytest.param(n, marks=pytest.mark.full) for n in range(40)]
)
def test_a_plan_does_what_a_reading_of_the_whole_family_does(db, seed):
    def outcome(task, planned):
        rng, root = random.Random(seed), start(db, task)
        grow(db, rng, root)
        end(db, root)
        rollback(db, task)
        if planned:
            force_plan(db)
        seen, summary = roll_back(db, rng), endings(db)[-1]
        summary["calls"] = [(one["step_id"], one["state"]) for one in summary["calls"]]
        marks = db.sql(
            """SELECT o.step_id, o.undo_state, EXISTS (SELECT FROM @schema@.rollbacks b WHERE b.run_id = o.run_id)
               FROM @schema@.rollback_operations(@schema@.chain_family(%s)) o ORDER BY o.created_at, o.step_id""",
            root.run_id,
        )
        return seen, summary, marks

    declare(db, kind="worker")
    assert outcome("planned", True) == outcome("whole", False)
    assert len(endings(db)) == 2


def test_a_plan_waits_for_a_child_and_covers_what_that_does_meanwhile(db, run):
    below = child(db, run)
    effect(db, below, "early")
    end(db, below)
    end(db, run)
    assert db.retry(task=below.task_id)[0].outcome == "created"
    [again] = claim(db)
    rollback(db)
    force_plan(db)
    assert undo_all(db) == [] and report(db, run)["waiting"]["reason"] == "child"
    effect(db, again, "early")
    effect(db, again, "late")
    end(db, again, "succeeded")
    assert undo_all(db) == ["late", "early"] and len(endings(db)) == 1
    assert retry(db).task_id == "t"


def test_a_plan_waits_for_an_older_call_before_it_undoes_a_newer_one(db, run):
    pay = effect(db, run, "pay", verdict=None)
    sent(db, pay)
    effect(db, run, "ship")
    rollback(db, cancel=True)
    force_plan(db)
    assert undo_all(db) == []
    resolve(db, {"operation_id": pay, "revision": db.operation(pay).revision, "verdict": "succeeded"})
    assert undo_all(db) == ["ship", "pay"]


def test_the_survey_waits_for_a_locked_child(db, run):
    below = child(db, run)
    end(db, below, "succeeded")
    effect(db, run, "pay")
    end(db, run)
    rollback(db)
    force_plan(db)
    with transaction(db) as other:
        other.sql("SELECT FROM @schema@.agent_tasks WHERE task_id = %s FOR NO KEY UPDATE", below.task_id)
        assert undo_all(db) == []
    assert undo_all(db) == ["pay"]


def test_a_plan_can_be_forced_for_the_tests_of_small_families(db, run):
    effect(db, run, "pay")
    with every_family_wide(db):
        rollback(db, cancel=True)
        assert undo_all(db) == ["pay"]
    assert db.one("SELECT count(*) FROM @schema@.rollback_plans WHERE ended_at IS NOT NULL") == 1
    assert db.one("SELECT @schema@.is_wide_family(%s)", run.run_id) is False


@pytest.mark.parametrize("planned", [False, True])
def test_a_settled_undo_starts_the_next_without_a_poll(db, run, planned):
    first, second = effect(db, run, "first"), effect(db, run, "second")
    rollback(db, cancel=True)
    if planned:
        force_plan(db)
    drain(db)
    [made] = compensate(db, {"operation_id": second, "tool": "refund", "by": "on_cancel"})
    for expected in [], [first]:
        db.call("continue_rollbacks", p_operation_ids=([made.operation_id, first, "none"], "text[]"))
        assert [one.operation_id for one in undo_due(db)] == expected
        if not expected:
            answered(db, db.dispatch("d1", made.operation_id)[0], "succeeded")


def fan_out(db, parent, count, children):
    """Makes so many effects, of which the first two can be undone, and ends the parent."""
    if children:
        started = {"tool": "holdfast.task", "declaration": {"handler": "plan"}}
        commit(db, parent, intents=[intent(parent, f"k{n}", **started) for n in range(count)])
        calls = [(below, "pay") for below in claim(db, limit=count)]
    else:
        calls = [(parent, f"c{n}") for n in range(count)]
    intents = {}
    for n, (payer, step) in enumerate(calls):
        intents.setdefault(payer.run_id, []).append(intent(payer, step, declaration=UNDOABLE if n < 2 else {}))
    payers = {payer.run_id: payer for payer, _ in calls}.values()
    for payer, done in zip(
        payers, db.commit(*(item(p, "pod", intents=intents[p.run_id]) for p in payers)), strict=True
    ):
        payer.revision = done.revision
    while claims := db.dispatch("d1", tools=["pay"], limit=200):
        db.answer(*(of_claim(one, "d1") for one in claims))
    db.commit(*(item(payer, "pod", finish="succeeded") for payer in payers))
    drain(db)
    rollback(db, task=parent.task_id, cancel=children)


@pytest.mark.cost
@pytest.mark.parametrize("children", [False, True], ids=["calls", "children"])
def test_no_statement_of_a_rollback_grows_with_its_family(db, children):
    def costs(task, count):
        """The buffers of each follow-up. Those of each registration of an undo go to `registered`."""
        found, ended = [], len(endings(db))
        fan_out(db, start(db, task), count, children)
        while len(endings(db)) == ended:
            db.sql("UPDATE @schema@.followups SET due_at = '-infinity'")
            found.append(buffers(db, lambda: apply(db, due(db))))
            for one in undo_due(db):
                act = {"operation_id": one.operation_id, "tool": "refund", "by": "on_cancel"}
                registered.append(buffers(db, lambda act=act: compensate(db, act)))
                answered(db, db.dispatch("d1", tools=["refund"])[0], "succeeded")
        summary = endings(db)[-1]
        assert (summary["total"], summary["undone"], len(summary["calls"])) == (count, 2, min(count, 200))
        return found

    declare(db, kind="worker")
    registered = []
    few, many = costs("few", 200), costs("many", 600)
    assert registered[-1] < 1.3 * registered[1]
    assert max(many) < 1.3 * max(few) and sum(many) < 3 * 1.3 * sum(few)
    if children:  # 1,200 operations, so the report comes from the plan
        [root] = db.sql("SELECT run_id FROM @schema@.agent_runs WHERE task_id = 'many'")
        shown = {}
        assert buffers(db, lambda: shown.update(report(db, root))) < max(many) * 2
        assert shown.items() >= db.one("SELECT @schema@.rollback_summary(%s)", root.run_id).items()


def test_an_answer_that_reads_the_family_needs_no_lock(db, run):
    def answer(**query):
        with transaction(db) as other:
            other.sql("SELECT FROM @schema@.agent_tasks, @schema@.agent_runs FOR NO KEY UPDATE")
            return rollback(db, **query)["outcome"]

    effect(db, run, "pay")
    end(db, run)
    assert answer(dry_run=True) == rollback(db)["outcome"] == "ok"
    assert undo_all(db) == ["pay"] and answer() == "exists"
