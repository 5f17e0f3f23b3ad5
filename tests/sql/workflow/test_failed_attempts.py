"""Failed attempts do not fill a history."""

import pytest
from database import item
from workflow_calls import claim, commit, declare

JOURNAL = "SELECT jsonb_agg(e ORDER BY j.revision) FROM @schema@.run_journal j, jsonb_array_elements(j.entries) e"


def attempt(name, failures):
    return {"type": "attempt", "name": name, "failures": failures}


def fail(db, run, failures, *names):
    notes = {"attempts": [f"attempt:{name}" for name in names]}
    journal = [attempt(name, failures) for name in names]
    [done] = db.commit(item(run, "pod", journal=journal, notes=notes), dispatcher="pod")
    run.revision = done.revision


def kept(db, name):
    return [entry["failures"] for entry in db.one(JOURNAL) if entry["name"] == name]


@pytest.fixture
def run(db):
    db.submit(task="t")
    return claim(db)[0]


def test_a_step_keeps_its_first_attempt_and_the_last_ten(db, run):
    fail(db, run, 1, "ship")
    fail(db, run, 2, "ship", "mail")
    commit(db, run, journal=[attempt("ship", 3), {"type": "done", "name": "price"}])
    for failures in range(4, 31):
        fail(db, run, failures, "ship")
    assert kept(db, "ship") == [1, 2, 3, *range(21, 31)]  # the rows of 2 and 3 have other entries too
    assert kept(db, "mail") == [2]


def test_many_failing_steps_keep_only_the_first_and_last(db, run):
    for failures in range(1, 6):
        fail(db, run, failures, *map(str, range(600)))
    assert kept(db, "0") == [1, 5]


def test_a_history_that_an_earlier_pod_has_filled_is_shortened(db, run):
    declare(db, kind="worker")
    db.sql(
        """INSERT INTO @schema@.run_journal (run_id, revision, entries)
           SELECT %s, n, jsonb_build_array(jsonb_build_object('type', CASE n WHEN 30 THEN 'done' ELSE 'attempt' END,
                                           'name', 'ship', 'failures', n, 'error', repeat('x', 1700000)))
           FROM generate_series(1, 60) n""",
        run.run_id,
    )
    loaded = db.one("SELECT * FROM @iface@.step_history(%s, %s, '{NULL}', '{}', '{}')", [run.run_id], [60])
    assert (loaded.outcome, kept(db, "ship")) == ("ok", [1, 30, 60])
