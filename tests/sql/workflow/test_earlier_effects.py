"""Across the runs of a task, every effect is adopted, compensated or reported as left over."""

import random
import uuid

import pytest
from database import intent, item
from retention_calls import call, start
from rollback_calls import child, end, rollback, undo_all
from verbs import answered, compensate, told, undo_due
from workflow_calls import claim, commit, declare, drain

CHILD = {"tool": "holdfast.task", "declaration": {"handler": "plan"}}
NOTICE = {"tool": "mail", "declaration": {"notice": True}}
UNDOABLE = {"declaration": {"compensate_tool": "refund"}}


def plan(db, run, *steps, **fields):
    """Registers the calls in one commit. Each has a request of its own unless a digest is given."""
    intents = [intent(run, step, **{"digest": f"sha256:{step}"} | fields) for step in steps]
    commit(db, run, intents=intents)
    return [one["operation_id"] for one in intents]


def send(db, operation, verdict="succeeded"):
    [got] = db.dispatch("d1", operation)
    assert got.outcome == "claimed", got
    answered(db, got, verdict)


def effects(db, run, *steps, **fields):
    operations = plan(db, run, *steps, **fields)
    for operation in operations:
        send(db, operation)
    return operations


def retry(db, run, **options):
    commit(db, run, finish="failed")
    drain(db)
    assert db.retry(task="t", **options)[0].outcome == "created"
    return claim(db)[0]


def is_held(db, operation):
    return db.operation(operation).approval == "pending"


def inbox(db):
    db.sweep()
    items = call(db, "admin_approvals")["items"]
    return {one["step_id"]: [e["step_id"] for e in one["earlier_effects"] or ()] for one in items}


def decide(db, operation, decision, **fields):
    digest = db.operation(operation).request_digest
    query = {"operation": operation, "decision": decision, "digest": digest, "by": "ann", "reason": "checked"}
    return call(db, "admin_decide_approval", **query | fields)["outcome"]


def adopt(db, operation, earlier):
    return decide(db, operation, "adopted", **{"from": earlier})


def left_over(db, run):
    """The steps that the run's last event lists. The run's details must agree."""
    body = db.one(
        "SELECT body FROM @schema@.outbox_events WHERE run_id = %s AND type LIKE 'run.%%' ORDER BY seq DESC LIMIT 1",
        run.run_id,
    )
    assert call(db, "admin_run_details", runs=[str(run.run_id)])[str(run.run_id)].get("left_over") == body.get(
        "left_over"
    )
    return [one["step_id"] for one in body.get("left_over", ())]


def renamed(db, **fields):
    first = start(db)
    [charge] = effects(db, first, "charge", **UNDOABLE)
    run = retry(db, first)
    [payment] = plan(db, run, "payment", **UNDOABLE | fields)
    return run, charge, payment


def test_a_renamed_call_is_not_claimed_by_its_commit_or_later(db):
    first = start(db)
    effects(db, first, "charge")
    run = retry(db, first)
    payment, mail = intent(run, "payment", claim_ms=5000), intent(run, "mail", claim_ms=5000, **NOTICE)
    [done] = db.commit(item(run, "pod", intents=[payment, mail]), dispatcher="d")
    assert done.claimed == [mail["operation_id"]]
    assert db.dispatch("d1", payment["operation_id"])[0].outcome == "not_ready"


def test_a_held_call_is_listed_once_its_run_can_do_nothing_else(db):
    run, charge, payment = renamed(db)
    [mail] = plan(db, run, "mail", **NOTICE)
    assert inbox(db) == {}
    commit(db, run, waits=[payment, mail], wait_mode="all")
    assert (inbox(db), told(db, payment)) == ({}, [])
    send(db, mail)
    assert (inbox(db), inbox(db)) == ({"payment": ["charge"]},) * 2
    assert told(db, payment) == ["operation.approval_requested"]
    assert charge in call(db, "admin_run_details", runs=[str(run.run_id)])[str(run.run_id)]["waiting"]["message"]
    assert adopt(db, payment, charge) == "ok"
    assert db.run(run.run_id).ready


def test_a_held_call_of_a_busy_run_is_listed_after_a_minute(db):
    renamed(db)
    db.sql("UPDATE @schema@.tool_operations SET created_at = created_at - interval '61 s'")
    assert inbox(db) == {"payment": ["charge"]}


def test_an_adopted_effect_keeps_its_new_name_and_is_undone_once(db):
    run, charge, payment = renamed(db)
    assert [adopt(db, payment, other) for other in (payment, "none", None)] == ["not_allowed"] * 3
    assert [adopt(db, payment, charge), adopt(db, payment, charge)] == ["ok", "ok"]
    assert decide(db, payment, "approved", anyway=True) == "not_allowed"
    got = db.operation(payment)
    assert (got.status, got.attempts, got.result) == ("succeeded", 0, db.operation(charge).result)

    run = retry(db, run)
    [again] = plan(db, run, "payment", **UNDOABLE)
    assert db.operation(again).adopted_from == charge
    assert compensate(db, {"operation_id": charge, "tool": "refund"})[0].outcome == "not_allowed"
    commit(db, run, finish="failed")
    assert left_over(db, run) == []
    [refund] = compensate(db, {"operation_id": again, "tool": "refund"})
    assert compensate(db, {"operation_id": charge, "tool": "refund"})[0].outcome == "not_allowed"
    send(db, refund.operation_id)
    db.retry(task="t")
    effects(db, claim(db)[0], "payment")


def test_a_rollback_rewinds_to_the_new_name(db):
    declare(db, kind="worker")
    run, charge, payment = renamed(db)
    adopt(db, payment, charge)
    commit(db, run, finish="failed")
    db.sql("INSERT INTO @schema@.run_journal (run_id, revision, entries) VALUES (%s, 1, '[]')", run.run_id)
    db.sql("SELECT @schema@.rewind_journal(%s, '{charge}')", run.run_id)
    [entry] = db.one("SELECT entries FROM @schema@.run_journal ORDER BY revision DESC LIMIT 1")
    assert entry["steps"] == ["charge", "payment"]


def test_one_effect_is_adopted_by_one_call(db):
    run, charge, payment = renamed(db)
    [tip] = plan(db, run, "tip")
    assert is_held(db, tip)
    adopt(db, payment, charge)
    assert adopt(db, tip, charge) == "not_allowed"
    send(db, tip)


@pytest.mark.parametrize("option", ["anyway", "leave_earlier"])
def test_a_call_is_sent_only_if_the_operator_asks_for_that(db, option):
    run, _, payment = renamed(db)
    assert decide(db, payment, "approved") == "not_allowed"
    assert decide(db, payment, "approved", **{option: True}) == "ok"
    send(db, payment)
    effects(db, run, "ship", tool="ship")
    assert is_held(db, *plan(db, run, "tip")) == (option == "anyway")
    commit(db, run, finish="failed")
    assert left_over(db, run) == ["charge"]


@pytest.mark.parametrize("resume", [False, True])
def test_a_denied_call_is_held_again_in_the_next_retry(db, resume):
    declare(db, kind="worker")
    run, _, payment = renamed(db)
    db.sql(
        "INSERT INTO @schema@.run_journal (run_id, revision, entries) VALUES (%s, 1, '[]')",
        run.run_id,
    )
    assert decide(db, payment, "denied") == "ok"
    assert db.operation(payment).status == "failed_final"
    assert is_held(db, *plan(db, retry(db, run, resume=resume), "payment"))


@pytest.mark.parametrize("ending", ["succeeded", "failed", "cancelled", "expired"])
def test_every_ending_reports_what_is_left_over(db, ending):
    first = start(db)
    _, undone, _ = effects(db, first, "kept", "undone", "dropped", **UNDOABLE)
    send(db, *plan(db, first, "refused"), "failed_final")
    run = retry(db, first)
    send(db, compensate(db, {"operation_id": undone, "tool": "refund"})[0].operation_id)
    plan(db, run, "kept")
    if ending == "cancelled":
        db.cancel(task="t")
    elif ending == "expired":
        db.sql("SELECT @schema@.fail_runs(now(), %s, '{deadline_exceeded}')", [run.run_id])
    else:
        commit(db, run, finish=ending)
    assert left_over(db, run) == ["dropped"]


def test_the_report_has_a_limit(db):
    first = start(db)
    plan(db, first, *map(str, range(101)))
    db.sql("UPDATE @schema@.tool_operations SET status = 'dispatching'")
    db.sql("UPDATE @schema@.tool_operations SET status = 'succeeded'")
    run = retry(db, first)
    commit(db, run, finish="succeeded")
    assert len(left_over(db, run)) == 100
    assert call(db, "admin_run_details", runs=[str(run.run_id)])[str(run.run_id)]["left_over_truncated"]


@pytest.mark.parametrize("approval", [{}, {"approval": "required"}])
def test_a_new_call_that_overtakes_an_adoption_is_released_by_it(db, approval):
    run, _, payment = renamed(db, declaration=approval)
    plan(db, run, "charge")
    assert told(db, payment) == ["operation.approval_requested"] * len(approval)
    if approval:
        assert is_held(db, payment) and decide(db, payment, "approved") == "ok"
    send(db, payment)


def test_what_was_asked_for_or_is_harmless_is_not_held(db):
    first = start(db)
    effects(db, first, "charge")
    effects(db, first, "search", tool="search", capability="safe_to_repeat")
    run = retry(db, first)
    effects(db, run, "find", tool="search", capability="safe_to_repeat")
    effects(db, run, "charge", version=2, digest="sha256:more")
    effects(db, run, "tip")
    run = retry(db, run, fresh=True)
    effects(db, run, "payment")
    run = retry(db, run)
    plan(db, run, "payment")
    effects(db, run, "later")


@pytest.mark.parametrize("ending", ["succeeded", "failed"])
def test_a_renamed_child_is_held_and_keeps_its_effects(db, ending):
    declare(db)
    first = start(db)
    [old] = plan(db, first, "old", **CHILD)
    [child] = claim(db)
    [charge] = effects(db, child, "charge")
    commit(db, child, finish=ending)
    drain(db)
    run = retry(db, first)
    [new] = plan(db, run, "new", **CHILD)
    assert db.sql("SELECT id FROM @schema@.followups WHERE subject = %s", new) == []
    assert claim(db) == []
    assert adopt(db, new, old) == "ok"
    if ending == "failed":
        for _ in range(2):  # a later retry of the parent finds the same task
            [again] = claim(db)
            assert again.task_id == child.task_id
            assert db.operation(*plan(db, again, "charge")).adopted_from == charge
            commit(db, again, finish="failed")
            drain(db)
            run = retry(db, run)
            [new] = plan(db, run, "new", **CHILD)
        commit(db, claim(db)[0], finish="succeeded")
    assert claim(db) == []
    assert db.operation(new).status == "succeeded"
    commit(db, run, finish="succeeded")
    assert left_over(db, run) == []


@pytest.mark.parametrize("charged", [False, True])
def test_a_failed_child_counts_if_it_had_an_effect(db, charged):
    declare(db)
    first = start(db)
    plan(db, first, "old", **CHILD)
    [child] = claim(db)
    effects(db, child, *["charge"] * charged)
    commit(db, child, finish="failed")
    drain(db)
    run = retry(db, first)
    [new] = plan(db, run, "new", **CHILD)
    assert is_held(db, new) == charged
    if charged:
        assert decide(db, new, "approved", anyway=True) == "ok"
    assert claim(db)[0].task_id != child.task_id
    commit(db, run, finish="failed")
    assert left_over(db, run) == ["old"] * charged


@pytest.mark.parametrize("seed", range(8))
def test_no_order_or_renaming_repeats_or_hides_an_effect(db, seed):
    """The operator knows which item each call pays for, and adopts if it has been paid."""
    rng, paid, names = random.Random(seed), {}, {n: f"pay{n}" for n in range(6)}
    run = start(db)
    for turn in range(4):
        names |= {n: f"pay{n}.{turn}" for n in names if rng.random() < 0.25}
        items = rng.sample(list(names), rng.randint(1, 6))
        for n in items:
            [operation] = plan(db, run, names[n], digest=f"sha256:{n}")
            if is_held(db, operation):
                outcome = adopt(db, operation, paid[n]) if n in paid else decide(db, operation, "approved", anyway=True)
                assert outcome == "ok"
            if db.operation(operation).status == "prepared":
                assert n not in paid
                send(db, operation)
                paid[n] = operation
        commit(db, run, finish="failed")
        assert set(left_over(db, run)) == {db.operation(paid[n]).step_id for n in paid if n not in items}
        db.retry(task="t")
        [run] = claim(db)


def listed(db, **query):
    return {one["task_id"]: one["rollback"] for one in call(db, "admin_runs", status="failed", **query)["items"]}


def test_rollbacks_are_listed_and_left_out_of_a_bulk_retry(db):
    declare(db)
    for task in ("kept", "undone", "undoing"):
        run = start(db, task)
        effects(db, run, *["charge"] * (task == "undoing"), **UNDOABLE)
        commit(db, run, finish="failed")
    parent = start(db, "parent")
    plan(db, parent, "child", **CHILD)
    [child] = claim(db)
    commit(db, child, finish="failed")
    drain(db)
    commit(db, parent, finish="failed")
    for task in ("undone", "undoing", child.task_id):
        assert call(db, "admin_rollback", task=task, by="ann")["outcome"] == "ok"
    drain(db)
    marked = {"undone": "ended", "undoing": "in_progress", "parent": "child"}
    assert listed(db) == marked | {"kept": None, child.task_id: "ended"}
    assert listed(db, bulk="retry") == listed(db, rolled_back=False) == {"kept": None}
    assert listed(db, bulk="retry", rolled_back=True) == marked


def diverge(db, run, **query):
    db.sql("UPDATE @schema@.worker_leases SET owner = 'pod' WHERE run_id = %s", run.run_id)
    call(db, "give_back_run", run=str(run.run_id), owner="pod", epoch=run.epoch, **query)
    return claim(db)[0]


@pytest.mark.parametrize("ending", ["attempts", "crash loop", "replayed"])
def test_a_divergence_starts_no_rollback_in_its_family(db, ending):
    declare(db, rollback_on="cancel_or_failure")
    parent = start(db)
    effects(db, parent, "charge", **UNDOABLE)
    plan(db, parent, "a", "b", **CHILD)
    child, sibling = claim(db)
    effects(db, sibling, "charge", **UNDOABLE)
    child = diverge(db, child)
    if ending == "crash loop":
        db.sql("SELECT @schema@.fail_runs(now(), %s, '{attempts_exhausted}')", [child.run_id])
    else:
        if ending == "replayed":
            commit(db, child, checkpoint={"n": 1})
        db.sql("UPDATE @schema@.agent_runs SET max_attempts = 1")
        commit(db, child, retry_ms=1)
    drain(db)
    commit(db, parent, finish="failed")
    drain(db)
    drain(db)
    assert db.run(sibling.run_id).status == "cancelled"
    assert bool(undo_due(db)) == bool(db.sql("SELECT 1 AS n FROM @schema@.rollbacks")) == (ending == "replayed")


def test_a_retry_that_fails_on_a_changed_request_is_rolled_back(db):
    first = start(db)
    effects(db, first, "charge", **UNDOABLE)
    run = retry(db, first)
    declare(db, rollback_on="failure")
    assert db.commit(item(run, "pod", intents=[intent(run, "charge")]))[0].outcome == "intent_conflict"
    commit(db, run, finish="failed")
    assert undo_all(db) == ["charge"]


def descend(db, run, handlers):
    """Returns the run and a line of children below it."""
    runs = [run]
    for handler in handlers:
        declare(db, handler)
        [started] = plan(db, runs[-1], handler, **CHILD | {"declaration": {"handler": handler}})
        if is_held(db, started):
            assert decide(db, started, "approved", anyway=True) == "ok"
        runs += claim(db, handlers=[handler])
    return runs


def move(db, old, new):
    runs = descend(db, start(db), old)
    [charge] = effects(db, runs[-1], "charge", **UNDOABLE)
    for run in runs[:0:-1]:
        end(db, run)
    runs = descend(db, retry(db, runs[0]), new)
    return runs, charge, plan(db, runs[-1], "charge", **UNDOABLE)[0]


@pytest.mark.parametrize(("old", "new"), [("", "a"), ("a", ""), ("a", "b"), ("", "ab"), ("ab", ""), ("ab", "a")])
def test_a_call_that_moves_to_another_task_is_held_adopted_and_undone_once(db, old, new):
    runs, charge, moved = move(db, old, new)
    assert is_held(db, moved) and adopt(db, moved, charge) == "ok"
    effects(db, runs[-1], "tip")
    for run in runs[::-1]:
        end(db, run, "succeeded")
    assert left_over(db, runs[0]) == []
    rollback(db)
    assert undo_all(db) == ["charge"]
    db.retry(task="t")
    last = descend(db, claim(db)[0], new)[-1]
    effects(db, last, "charge")


def test_a_moved_effect_belongs_to_the_rollback_of_its_new_task(db):
    [parent, run], charge, moved = move(db, "a", "b")
    adopt(db, moved, charge)
    rollback(db, run.task_id.replace(":b:", ":a:"))
    assert undo_all(db) == []
    end(db, run)
    rollback(db, run.task_id)
    assert undo_all(db) == ["charge"]
    end(db, parent)
    rollback(db)
    assert undo_all(db) == []


def test_the_hold_of_a_child_ends_when_its_parent_adopts_the_effect(db):
    [parent, _], _, held = move(db, "", "a")
    db.sweep()
    assert is_held(db, held)
    plan(db, parent, "charge")
    db.sweep()
    send(db, held)


def chunk(db, parent, step, items):
    [started] = plan(db, parent, step, **CHILD, digest=f"sha256:{items}")
    if is_held(db, started):
        assert decide(db, started, "approved", anyway=True) == "ok"
    return claim(db)[0]


@pytest.mark.parametrize("drops_first", [False, True])
def test_a_call_that_moves_between_children_of_one_handler_is_held(db, drops_first):
    declare(db)
    first = start(db)
    left, right = chunk(db, first, "left", "ab"), chunk(db, first, "right", "c")
    _, paid = effects(db, left, "a", "b")
    for run in (left, right):
        end(db, run)
    parent = retry(db, first)
    if drops_first:
        plan(db, chunk(db, parent, "left", "a"), "a")
    right = chunk(db, parent, "right", "bc")
    [moved] = plan(db, right, "b")
    assert is_held(db, moved) and adopt(db, moved, paid) == "ok"
    if not drops_first:
        plan(db, chunk(db, parent, "left", "a"), "a")
    effects(db, right, "c")


def test_a_call_that_moves_into_a_later_link_of_a_child_is_held(db):
    first = start(db)
    effects(db, first, "charge")
    _, link = descend(db, retry(db, first), "a")
    db.commit(item(link, "pod", finish="succeeded", next={"run_id": str(uuid.uuid4()), "input": {}}), dispatcher="pod")
    assert is_held(db, plan(db, claim(db)[0], "charge")[0])


def test_a_handler_without_a_journal_does_not_repeat_the_work_that_it_replaced(db):
    first = start(db)
    effects(db, first, "flight", **UNDOABLE)
    plan(db, first, "undo", tool="holdfast.rollback")
    assert undo_all(db) == ["flight"]
    effects(db, first, "train", tool="rail")
    [again] = plan(db, retry(db, first), "flight")
    assert is_held(db, again)


@pytest.mark.parametrize("how", ["skipped", "finished", "resumed"])
def test_an_unfinished_step_with_an_undo_is_left_over_if_the_retry_skips_it(db, how):
    first = start(db)
    plan(db, first, "s.undo", tool="holdfast.undo", **UNDOABLE)
    commit(db, first, finish="succeeded", checkpoint={"at": 1})
    db.retry(task="t", resume=how == "resumed")
    [run] = claim(db)
    notes = {"ended_steps": ["s"]} if how == "finished" else None
    db.commit(item(run, "pod", finish="succeeded", notes=notes), dispatcher="d1")
    assert left_over(db, run) == ["s.undo"] * (how == "skipped")


@pytest.mark.parametrize("path", ["", "a"])
def test_the_effect_of_a_renamed_tool_is_adopted_and_undone_once(db, path):
    first = start(db)
    [charge] = effects(db, first, "old", tool="old", **UNDOABLE)
    runs = descend(db, retry(db, first), path)
    assert adopt(db, plan(db, runs[-1], "new", tool="new", **UNDOABLE)[0], charge) == "ok"
    for run in runs[::-1]:
        end(db, run, "succeeded")
    assert left_over(db, runs[0]) == []
    rollback(db)
    assert undo_all(db) == ["old"]
    db.retry(task="t")
    effects(db, descend(db, claim(db)[0], path)[-1], "new", tool="new")


def test_a_checkpoint_of_undone_work_is_not_resumed(db):
    first = start(db)
    plan(db, first, "reserve.undo", tool="holdfast.undo", **UNDOABLE)
    commit(db, first, checkpoint={"reserved": True})
    end(db, first)
    assert undo_all(db) == ["reserve.undo"]
    [refused] = db.retry(task="t", resume=True)
    assert refused.outcome == "not_allowed" and "without resume" in refused.warning
    assert db.retry(task="t")[0].outcome == "created"
    second = claim(db)[0]
    commit(db, second, checkpoint={"checked": True})
    end(db, second)
    undo_all(db)
    assert db.retry(task="t", resume=True)[0].outcome == "created"


def choices(db, operation):
    return {e["step_id"]: e["choices"] for e in db.one("SELECT @schema@.held_for(%s)", operation)}


def decided(operation, decision, **fields):
    return {"decisions": [{"operation_id": operation, "decision": decision, **fields}]}


def test_a_child_answers_for_its_effects_until_it_ends(db):
    declare(db)
    first = start(db)
    below = child(db, first)
    effects(db, below, "charge")
    end(db, below)
    parent = retry(db, first)
    below = child(db, parent)
    effects(db, parent, "beside")
    end(db, below, "succeeded")
    assert choices(db, *plan(db, parent, "moved")) == {"charge": ["reuse", "leave"]}


def test_declaring_a_notice_ends_the_holds_of_its_earlier_calls(db):
    first = start(db)
    effects(db, first, "alert", tool="mail")
    [ship] = plan(db, retry(db, first), "ship")
    assert is_held(db, ship)
    db.sql("SELECT @iface@.register('{tool}', '{mail}', '{d}', %s::jsonb[], 'pod')", ['{"notice": true}'])
    db.sweep()
    send(db, ship)


@pytest.mark.parametrize("reuses", [False, True])
def test_a_changed_request_waits_for_reuse_or_send(db, reuses):
    declare(db, kind="worker")
    first = start(db)
    [old] = effects(db, first, "pay")
    run = retry(db, first, **decided(old, "leave"))
    effects(db, run, "other")
    [new] = plan(db, run, "pay", digest="sha256:more")
    assert choices(db, new) == {"pay": ["reuse", "leave"]}
    assert (adopt(db, new, old) if reuses else decide(db, new, "approved", anyway=True)) == "ok"
    if not reuses:
        send(db, new)
    [again] = plan(db, retry(db, run), "pay", digest="sha256:more")
    assert db.operation(again).adopted_from == (old if reuses else new)


def test_a_changed_child_that_is_sent_is_another_task(db):
    declare(db, kind="worker")
    first = start(db)
    old = chunk(db, first, "payee", "a")
    effects(db, old, "pay")
    end(db, old, "succeeded")
    new = chunk(db, retry(db, first), "payee", "b")
    assert new.task_id != old.task_id
    effects(db, new, "pay")


def with_undo(db, run, step, tool):
    [sent] = plan(db, run, step, tool=tool)
    plan(db, run, f"{step}.undo", tool="holdfast.undo", declaration={"compensate_tool": "refund", "call": step})
    return sent


@pytest.mark.parametrize("registered", [False, True])
@pytest.mark.parametrize("in_advance", [False, True])
def test_a_call_is_sent_after_the_undo_that_an_operator_chose(db, registered, in_advance):
    first = start(db)
    old = with_undo(db, first, "old", "a") if registered else plan(db, first, "old", **UNDOABLE)[0]
    send(db, old)
    end(db, first, "succeeded")
    db.retry(task="t", **decided(old, "undo") if in_advance else {})
    [run] = claim(db)
    [new] = plan(db, run, "new", tool="b")
    if not in_advance:
        assert choices(db, new) == {"old": ["reuse", "undo", "leave"]}
        assert decide(db, new, "undo", **{"from": old}) == "ok"
    db.sweep()
    assert choices(db, new) == {"old": []}
    assert {adopt(db, new, old), decide(db, new, "approved", anyway=True)} == {"not_allowed"}
    assert undo_all(db) == ["old" + ".undo" * registered]
    db.sweep()
    send(db, new)
    end(db, run, "succeeded")
    assert left_over(db, run) == []
    rollback(db)
    assert undo_all(db) == []


def test_an_effect_that_is_reused_in_advance_keeps_its_own_undo(db):
    first = start(db)
    old = with_undo(db, first, "old", "a")
    send(db, old)
    end(db, first, "succeeded")
    db.retry(task="t", **decided(old, "reuse", call="new"))
    [run] = claim(db)
    assert db.operation(with_undo(db, run, "new", "b")).adopted_from == old
    effects(db, run, "ship")
    end(db, run, "succeeded")
    assert left_over(db, run) == []
    rollback(db)
    assert undo_all(db) == ["old.undo"]


def test_an_effect_is_left_until_it_is_reused(db):
    first = start(db)
    [old] = effects(db, first, "old")
    run = retry(db, retry(db, first, **decided(old, "leave")))
    assert not is_held(db, *plan(db, run, "new"))
    plan(db, run, "old")
    assert is_held(db, *plan(db, retry(db, run), "new"))


@pytest.mark.parametrize("kind", [{}, CHILD])
@pytest.mark.parametrize("together", [False, True])
def test_leaving_an_effect_does_not_send_its_request_under_another_name(db, kind, together):
    declare(db, kind="worker")
    first = start(db)
    [paid] = plan(db, first, "pay0", digest="sha256:a", **kind)
    if kind:
        end(db, claim(db)[0], "succeeded")
    else:
        send(db, paid)
    run = retry(db, first)
    [added] = plan(db, run, "pay0", digest="sha256:z", **kind)
    plan(db, run, *["pay1"] * together, digest="sha256:a", **kind)
    assert decide(db, added, "approved", leave_earlier=True) == "ok"
    assert not is_held(db, *plan(db, run, "pay2", **kind))
    [shifted] = plan(db, run, "pay1", digest="sha256:a", **kind)
    db.sweep()
    assert is_held(db, shifted) and adopt(db, shifted, paid) == "ok"


def test_a_call_after_the_failure_holds_new_calls_too(db):
    first = start(db)
    send(db, *plan(db, first, "ship", tool="ship"), "failed_final")
    effects(db, first, "response", tool="mail")
    assert is_held(db, *plan(db, retry(db, first), "ship", tool="ship"))


def test_a_reused_child_does_not_hold_the_same_call(db):
    declare(db)
    first = start(db)
    below = child(db, first)
    [paid] = effects(db, below, "charge")
    end(db, below, "succeeded")
    run = retry(db, first)
    commit(db, run, intents=[intent(run, "child", **CHILD)])
    tip, charge = plan(db, run, "tip", "charge")
    assert (is_held(db, tip), is_held(db, charge)) == (False, False)
    assert adopt(db, charge, paid) != "ok"


def test_a_spawned_task_does_not_hold_the_same_call(db):
    declare(db)
    first = start(db)
    spawned = child(db, first, detached=True)
    effects(db, spawned, "charge")
    end(db, spawned, "succeeded")
    run = retry(db, first)
    plan(db, run, "child", tool="holdfast.task", declaration={"handler": "plan", "detached": True}, digest="sha256:1")
    assert not is_held(db, *plan(db, run, "charge"))
