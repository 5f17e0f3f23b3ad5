"""The epochs that story() reports for the run timeline."""

from database import item


def story(db, run_id):
    return db.one("SELECT story FROM holdfast_v1.story(NULL, NULL, %s)", run_id)["runs"][0]


def step(db, run_id, owner, **decision):
    [held] = db.acquire(owner, run_id)
    assert db.commit(item(held, owner, **decision))[0].outcome == "ok"


def test_run_with_one_step_writes_no_epoch(db):
    run_id = db.submit(task="t")[0].run_id
    step(db, run_id, "a/1", finish="succeeded")
    assert story(db, run_id)["epochs"] == []


def test_later_epochs_have_their_pod_and_cause(db):
    run_id = db.submit(task="t")[0].run_id
    step(db, run_id, "a/1", release=True)
    released_at = story(db, run_id)["lease_ended_at"]
    step(db, run_id, "b/1", release=True, retry_ms=0)
    db.sweep()
    db.acquire("c/1", run_id)
    assert story(db, run_id)["lease_ended_at"] is None
    db.expire(run_id)
    db.acquire("d/1", run_id)
    epochs = story(db, run_id)["epochs"]
    assert [(e["epoch"], e["owner"], e["cause"]) for e in epochs] == [
        (2, "b", None),
        (3, "c", "retry"),
        (4, "d", "taken_over"),
    ]
    assert epochs[0]["previous_ended_at"] == released_at


def test_long_run_keeps_its_last_hundred_epochs(db):
    run_id = db.submit(task="t")[0].run_id
    for _ in range(104):
        step(db, run_id, "a/1", release=True)
    assert [e["epoch"] for e in story(db, run_id)["epochs"]] == list(range(5, 105))


def test_named_steps_are_listed_without_their_values(db):
    run_id = db.submit(task="t")[0].run_id
    entries = [
        {"type": "start", "kind": "step", "name": "a"},
        {"type": "attempt", "name": "a"},
        {"type": "done", "kind": "step", "name": "a", "value": "secret"},
        {"type": "done", "kind": "step", "name": "b", "error": "secret"},
        "another format",
    ]
    step(db, run_id, "a/1", release=True, journal=entries)
    run = story(db, run_id)
    assert [(s["name"], s["status"]) for s in run["steps"]] == [
        ("a", "attempt_failed"),
        ("a", "succeeded"),
        ("b", "failed"),
    ]
    assert "secret" not in str(run)
