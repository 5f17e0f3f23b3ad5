"""The journal, and loading only what changed."""

import uuid

import verbs
from database import intent, item, of_claim
from workflow_calls import claim, commit


def history(db, run, since=None, unsettled=()):
    return db.one(
        "SELECT * FROM @iface@.step_history(%s, %s, %s, %s, %s)",
        [run.run_id],
        [run.revision],
        [since],
        [1] * len(unsettled),
        list(unsettled),
    )


def entries(loaded):
    return [entry for row in loaded.journal or [] for entry in row["entries"]]


def test_a_delta_has_only_new_and_formerly_unsettled_operations(db):
    db.submit(task="t")
    [run] = claim(db)
    for n in range(20):
        commit(db, run, intents=[intent(run, f"s{n}", tool="slow" if n == 3 else "pay")], journal=[n])
    db.answer(*[of_claim(got, "d") for got in db.dispatch("d", tools=["pay"], limit=20)])
    full, since = history(db, run), run.revision
    assert (len(full.operations), entries(full)) == (20, list(range(20)))
    db.answer(of_claim(db.dispatch("d")[0], "d"))
    commit(db, run, intents=[intent(run, "new")], journal=["new"], release=True)
    run = db.one("SELECT * FROM @iface@.claim('pod', gen_random_uuid(), 1, 60000, NULL, p_defer => true)")
    assert (run.history_deferred, run.operations) == (True, None)
    delta = history(db, run, since, full.open)
    assert [(o["step_id"], o["status"]) for o in delta.operations] == [("s3", "succeeded"), ("new", "prepared")]
    assert entries(delta) == ["new"]
    commit(db, run, release=True)
    assert len(claim(db)[0].operations) == 21  # as a pod of 0.1.0 asks


def test_repeated_and_refused_commits_append_nothing(db):
    db.submit(task="t")
    [run] = claim(db)
    db.sql("UPDATE @schema@.control SET max_body_bytes = 900000")
    write = item(run, "pod", journal=[1], commit_id=uuid.uuid4())
    writes = [item(run, "stale", journal=[2]), item(run, "pod", journal=["x" * 900001]), write, write]
    assert [db.commit(one)[0].outcome for one in writes] == ["lease_lost", "invalid", "ok", "ok"]
    assert db.one("SELECT entries FROM @schema@.run_journal") == [1]


def test_a_retry_inherits_the_journal_unless_it_is_fresh(db):
    db.submit(task="t")
    for n, expected in enumerate(([], [0], [0, 1], [], [3])):
        [run] = claim(db)
        assert entries(history(db, run)) == expected
        commit(db, run, journal=[n], finish="failed")
        db.retry(task="t", fresh=n == 2)


def test_any_of_several_signals_wakes_a_run(db):
    db.submit(task="t")
    commit(db, claim(db)[0], wait_signal="approve reject")
    verbs.signal(db, {"task": "t", "name": "other"})
    assert claim(db) == []
    verbs.signal(db, {"task": "t", "name": "reject"})
    assert [signal["name"] for signal in claim(db)[0].signals if signal.get("awaited")] == ["reject"]
