"""Undos after an interrupted step, undos that fail, and the retry of a success."""

import hashlib

import pytest
from database import intent, item, lease
from retention_calls import start
from rollback_calls import child, effect, end, endings, report, retry, rollback, undo_all, undo_next
from verbs import compensate, undo_due
from workflow_calls import claim, commit, declare, drain

pytestmark = pytest.mark.usefixtures("both_rollback_engines")


@pytest.fixture
def run(db):
    declare(db, kind="worker", undo_delay_ms=None)
    return start(db)


def register_undo(db, run, step="s", **declaration):
    one = intent(run, f"{step}.undo", tool="holdfast.undo", declaration={"compensate_tool": "release"} | declaration)
    commit(db, run, intents=[one])
    return one["operation_id"]


def save(db, run, **notes):
    [done] = db.commit(item(run, "pod", notes=notes), dispatcher="d1")
    run.revision = done.revision


def fail(db, run, **notes):
    [done] = db.commit(item(run, "pod", finish="failed", notes=notes), dispatcher="d1")
    assert done.outcome == "ok", done
    drain(db)


def interrupt(db, run, how):
    if how == "cancel":
        db.cancel(task="t")
        db.release(lease(run, "pod"))
    elif how in ("takeover", "release"):
        if how == "release":
            db.release(lease(run, "pod"))
        else:
            db.sql("UPDATE @schema@.worker_leases SET expires_at = clock_timestamp()")
        fail(db, *db.acquire("pod", run.run_id))
    elif how == "step":
        fail(db, run, failed_steps=["other", "s"])
    elif how == "other branch":
        fail(db, run, function_ended=True)
    elif how == "attempt":
        fail(db, run, failure="interrupted")
    else:
        db.sql(
            f"UPDATE @schema@.agent_runs SET {'deadline = now()' if how == 'deadline' else 'attempts = max_attempts'}"
        )
        db.sql("UPDATE @schema@.worker_leases SET expires_at = clock_timestamp()")
        db.acquire("other", run.run_id)


def go_back(db, seconds):
    db.sql("UPDATE @schema@.tool_operations SET created_at = created_at - %s * interval '1 s'", seconds)
    columns = ("interrupted_at", "step_interrupted_at", "updated_at")
    db.sql("UPDATE @schema@.agent_runs SET " + ", ".join(f"{c} = {c} - interval '{seconds} s'" for c in columns))


def unconfirmed(db, run):
    summary = report(db, run)
    steps = [call["step_id"] for call in summary["calls"] if call.get("unconfirmed")]
    assert summary.get("unconfirmed") == (len(steps) or None)
    return steps


INTERRUPTIONS = ["cancel", "deadline", "crash loop", "takeover", "release", "step", "other branch", "attempt"]


@pytest.mark.parametrize("how", INTERRUPTIONS)
def test_undos_wait_for_the_request_of_an_interrupted_step(db, run, how):
    register_undo(db, run)
    interrupt(db, run, how)
    go_back(db, 15)
    assert undo_all(db) == []
    assert "was interrupted" in report(db, run)["waiting"]["message"]
    go_back(db, 15)
    assert undo_all(db) == ["s.undo"]


@pytest.mark.parametrize("how", INTERRUPTIONS)
def test_only_the_undo_of_the_interrupted_step_is_unconfirmed(db, run, how):
    register_undo(db, run, "other")
    save(db, run, ended_steps=["other"])
    register_undo(db, run, "added", after="other.undo", nth=1)
    register_undo(db, run)
    interrupt(db, run, how)
    assert unconfirmed(db, run) == ["s.undo"]


@pytest.mark.parametrize("how", ["step", "other branch", "release"])
def test_a_later_attempt_does_not_confirm_an_interrupted_step(db, run, how):
    register_undo(db, run)
    if how == "release":
        db.release(lease(run, "pod"))
        [run] = db.acquire("pod", run.run_id)
    else:
        save(db, run, **{"failed_steps": ["s"]} if how == "step" else {"function_ended": True})
    register_undo(db, run, "next")
    save(db, run, ended_steps=["s", "next"])
    go_back(db, 30)
    fail(db, run, function_ended=True)
    assert undo_all(db) == ["next.undo", "s.undo"]
    assert (unconfirmed(db, run), [one["unconfirmed"] for one in endings(db)]) == (["s.undo"], [1])


@pytest.mark.parametrize(
    ("step", "undo"),
    [("s#2", "s_2.undo"), ("für 🛒", "f_r__.undo"), ("s" * 60, "s" * 39), ("s" * 59, None), ("s\n", "s_.undo")],
)
def test_undos_wait_for_a_step_with_any_name(db, run, step, undo):
    name = f"{undo}-{hashlib.sha256(f'{step}.undo'.encode()).hexdigest()[:24]}" if undo else f"{step}.undo"
    commit(db, run, intents=[intent(run, name, tool="holdfast.undo", declaration={"compensate_tool": "release"})])
    fail(db, run, failed_steps=[step])
    assert undo_all(db) == []
    go_back(db, 30)
    assert undo_all(db) == [name]


@pytest.mark.parametrize("ending", ["failure", "cancelled while waiting"])
def test_undos_do_not_wait_if_their_steps_have_ended_normally(db, run, ending):
    register_undo(db, run)
    if ending == "failure":
        fail(db, run, failed_steps=["other"], ended_steps=["s"], function_ended=True)
    else:
        commit(db, run, wait_mode="none", wait_signal="go", release=True)
        db.cancel(task="t")
    assert (undo_all(db), unconfirmed(db, run)) == (["s.undo"], [])


def test_the_undos_of_calls_do_not_wait(db, run):
    effect(db, run, "charge", {})
    register_undo(db, run, "charge", call="charge")
    interrupt(db, run, "cancel")
    assert undo_all(db) == ["charge.undo"]


def failed_undos(db):
    return [row.undone_by.split("/")[2] for row in db.sql("SELECT undone_by FROM @schema@.failed_undos")]


@pytest.mark.parametrize("owner", ["task", "child", "running task"])
def test_a_failed_undo_can_be_resent(db, run, owner):
    register_undo(db, run, "older")
    holder = child(db, run) if owner == "child" else run
    register_undo(db, holder)
    if owner == "child":
        end(db, holder, "succeeded")
    if owner == "running task":
        commit(db, run, intents=[intent(run, "holdfast.rollback:1", tool="holdfast.rollback")])
    else:
        end(db, run)
    assert rollback(db, resend=True)["outcome"] == "not_allowed"
    for name in ("s.undo.compensate", "s.undo.compensate.2"):
        assert (undo_next(db, "failed_final"), undo_next(db), failed_undos(db)) == ("s.undo", None, [name])
        assert "--resend" in report(db, run)["waiting"]["advice"]
        assert rollback(db, resend=True, dry_run=True)["outcome"] == "ok" and undo_due(db) == []
        assert [rollback(db, resend=True)["outcome"] for _ in range(2)] == ["ok", "not_allowed"]
        assert failed_undos(db) == []
    assert undo_all(db) == ["s.undo", "older.undo"]
    assert (failed_undos(db), [(one["total"], one["undone"]) for one in endings(db)]) == ([], [(2, 2)])


def test_a_resent_compensation_must_be_encrypted_for_its_own_operation(db, run):
    paid = effect(db, run, "pay")
    end(db, run)
    rollback(db)
    drain(db)
    [first] = undo_due(db)
    undo_next(db, "failed_final")
    rollback(db, resend=True)
    [second] = undo_due(db)
    for due, outcome in (first, "missing"), (second, "registered"):
        body = {"$sealed": "v1.k.0.0", "place": f"operation/{due.compensation_id}/request"}
        [made] = compensate(db, {"operation_id": paid, "tool": "refund", "by": "on_cancel", "body": body})
        assert (made.outcome, made.operation_id) == (outcome, second.compensation_id)


def test_registering_a_resent_compensation_twice_sends_it_once(db, run):
    paid = effect(db, run, "pay")
    end(db, run)
    rollback(db)
    undo_next(db, "failed_final")
    rollback(db, resend=True)
    [due] = undo_due(db)
    made = [compensate(db, {"operation_id": paid, "tool": "refund", "by": "on_cancel"})[0] for _ in range(2)]
    assert [(one.outcome, one.operation_id) for one in made] == [
        (outcome, due.compensation_id) for outcome in ("registered", "exists")
    ]


@pytest.mark.parametrize(("registered", "attempts"), [(True, 1000), (False, 5)])
def test_a_repeatable_undo_outlasts_an_outage(db, run, registered, attempts):
    register_undo(db, run) if registered else effect(db, run, "pay")
    end(db, run)
    rollback(db)
    drain(db)
    [due] = undo_due(db)
    tool = {"tool": due.undo_tool, "capability": "safe_to_repeat", "declaration": {"max_attempts": 5}}
    [made] = compensate(db, {"operation_id": due.operation_id, "by": "on_cancel"} | tool)
    assert db.operation(made.operation_id).declaration["max_attempts"] == attempts


@pytest.mark.parametrize("ending", ["failed", "cancelled"])
def test_the_retry_of_a_success_is_rolled_back_only_by_an_operator(db, run, ending):
    declare(db, kind="worker")
    register_undo(db, run)
    end(db, run, "succeeded")
    for _ in range(2):
        again = retry(db)
        end(db, again) if ending == "failed" else interrupt(db, again, "cancel")
        assert undo_all(db) == []
    rollback(db)
    assert undo_all(db) == ["s.undo"]
    again = retry(db)
    register_undo(db, again)
    end(db, again)
    assert (undo_all(db), claim(db)) == (["s.undo"], [])


@pytest.mark.parametrize("how", INTERRUPTIONS)
def test_an_interruption_after_the_step_has_ended_delays_no_undo(db, run, how):
    register_undo(db, run)
    save(db, run, ended_steps=["s"])
    interrupt(db, run, how)
    assert undo_all(db) == ["s.undo"]
