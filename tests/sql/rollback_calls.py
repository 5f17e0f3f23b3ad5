"""What pods and operators do in a rollback."""

from database import intent
from retention_calls import call
from verbs import answered, compensate, undo_due, undo_refused
from workflow_calls import claim, commit, drain

UNDOABLE = {"compensate_tool": "refund"}


def effect(db, run, step, declaration=UNDOABLE, verdict="succeeded"):
    """Plans a call and answers it, unless it is adopted."""
    one = intent(run, step, declaration=declaration)
    commit(db, run, intents=[one])
    if verdict and db.operation(one["operation_id"]).status == "prepared":
        answered(db, db.dispatch("d1", one["operation_id"])[0], verdict)
    return one["operation_id"]


def child(db, parent, step="child", **options):
    commit(db, parent, intents=[intent(parent, step, tool="holdfast.task", declaration={"handler": "plan"} | options)])
    [run] = claim(db)
    return run


def end(db, run, status="failed"):
    commit(db, run, finish=status)
    drain(db)


def rollback(db, task="t", **query):
    return call(db, "admin_rollback", task=task, by="ann", request_id=f"r-{task}", source="test", **query)


def undo_next(db, verdict="succeeded"):
    """What a pod does next. Returns the step that it compensated, or None."""
    drain(db)
    due = undo_due(db)
    if not due:
        return None
    [one] = due
    [made] = compensate(db, {"operation_id": one.operation_id, "tool": one.undo_tool, "by": "on_cancel"})
    assert made.outcome == "registered", made
    drain(db)
    assert undo_due(db) == [], "the next effect waits for this compensation"
    answered(db, db.dispatch("d1", made.operation_id)[0], verdict)
    return one.step_id


def undo_all(db):
    return list(iter(lambda: undo_next(db), None))


def try_to_compensate(db):
    drain(db)
    [due] = undo_due(db)
    [made] = compensate(db, {"operation_id": due.operation_id, "tool": due.undo_tool, "by": "on_cancel"})
    assert made.outcome == "not_allowed"
    undo_refused(db, {"operation_id": due.operation_id})
    return made.detail


def report(db, run):
    return call(db, "admin_run_details", runs=[str(run.run_id)])[str(run.run_id)]["rollback"]


def endings(db):
    rows = db.sql("SELECT body FROM @schema@.outbox_events WHERE type = 'submission.rolled_back' ORDER BY seq")
    return [row.body["rollback"] for row in rows]


def retry(db):
    assert db.retry(task="t")[0].outcome == "created"
    return claim(db)[0]


def force_plan(db):
    """Makes the open rollbacks wide ones."""
    db.sql("SELECT @schema@.store_plan(@schema@.new_plan(run_id, NULL)) FROM @schema@.rollbacks WHERE ended_at IS NULL")
