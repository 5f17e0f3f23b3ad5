"""A retry does not repeat an effect with a changed request, and can resume from the previous checkpoint."""

import pytest
from database import intent
from run_calls import commit, held, retried, settle


def perform(db, run, step, status="succeeded", **fields):
    operation = intent(run, step, **fields)
    assert commit(db, run, intents=[operation]).outcome == "ok"
    settle(db, operation["operation_id"], status)
    return operation["operation_id"]


def fail_and_retry(db, run, checkpoint=None, **request):
    assert commit(db, run, checkpoint=checkpoint, finish="failed").outcome == "ok"
    assert db.retry(task="t1", **request)[0].outcome == "created"
    return db.claim("a")[0]


def plan_changed(db, run):
    return commit(db, run, intents=[intent(run, "pay", digest="sha256:2")])


@pytest.mark.parametrize(("fresh", "version"), [(True, 1), (False, 2)])
def test_a_changed_request_is_sent_on_request(db, fresh, version):
    _, _, run = retried(db, fresh=fresh)
    changed = intent(run, "pay", version, digest="sha256:2")
    assert commit(db, run, "b", intents=[changed]).outcome == "ok"
    assert db.operation(changed["operation_id"]).status == "prepared"


@pytest.mark.parametrize("resume", [False, True])
@pytest.mark.parametrize("status", ["failed_final", "succeeded"])
def test_a_failed_or_compensated_step_may_change(db, status, resume):
    run = held(db)
    paid = perform(db, run, "pay", status)
    if status == "succeeded":
        perform(db, run, "refund", compensates=paid)
    done = plan_changed(db, fail_and_retry(db, run, resume=resume))
    assert (done.outcome, done.adopted) == ("ok", None)


@pytest.mark.parametrize("resume", [False, True])
def test_the_whole_chain_is_checked(db, resume):
    run = held(db)
    paid = perform(db, run, "pay")
    done = plan_changed(db, fail_and_retry(db, fail_and_retry(db, run), resume=resume))
    assert done.outcome == "intent_conflict"
    assert f"already succeeded as {paid}" in done.detail


def test_resume_carries_the_checkpoint_and_the_results_in_order(db):
    run = held(db)
    originals = [perform(db, run, step) for step in ("reserve", "pay")]
    perform(db, run, "ship", "failed_final")
    for checkpoint in ({"at": 1}, {"at": 2}, {}):
        run = fail_and_retry(db, run, checkpoint, resume=True)
        assert run.checkpoint == checkpoint
        assert [(o["adopted_from"], o["result"]) for o in run.operations] == [(o, {"ok": True}) for o in originals]
    assert commit(db, run, intents=[intent(run, "pay")]).outcome == "ok"
    assert db.dispatch("d") == []


def test_resume_skips_plain_retries_that_fell_behind(db):
    run = held(db)
    perform(db, run, "pay")
    refused = fail_and_retry(db, run, {"at": "paid"})
    assert refused.checkpoint == {}
    assert plan_changed(db, refused).outcome == "intent_conflict"
    idle = fail_and_retry(db, refused, {"at": "start"})
    assert fail_and_retry(db, idle, resume=True).checkpoint == {"at": "paid"}


def test_resume_uses_a_plain_retry_that_made_progress(db):
    second = fail_and_retry(db, held(db), {"at": 1})
    assert fail_and_retry(db, second, {"at": 2}, resume=True).checkpoint == {"at": 2}


def test_resume_applies_per_item_and_excludes_fresh(db):
    db.submit(*[{"task": task} for task in "xyz"])
    for run in db.claim("a"):
        commit(db, run, checkpoint={"of": run.task_id}, finish="failed")
    done = db.retry({"task": "x"}, {"task": "y", "resume": True, "fresh": True}, {"task": "z", "resume": True})
    assert [d.outcome for d in done] == ["created", "invalid", "created"]
    assert {run.task_id: run.checkpoint for run in db.claim("a")} == {"x": {}, "z": {"of": "z"}}
