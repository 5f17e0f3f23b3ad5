"""The commit that ends a run passes the slot of its concurrency key to the next run."""

import contextlib

import pytest
from database import item
from workflow_calls import apply, claim, commit, due


def queue(db, *runs):
    """Submits runs with one key, and returns their IDs. Each is a dictionary of further fields."""
    rows = db.submit(*({"task": f"t{n}", "concurrency_key": "k"} | run for n, run in enumerate(runs)))
    return [row.run_id for row in rows]


def holders(db):
    return db.one(
        "SELECT coalesce(array_agg(r.task_id ORDER BY r.task_id), '{}') FROM @schema@.keyed_runs k "
        "JOIN @schema@.agent_runs r USING (run_id) WHERE k.state IN ('admitted', 'stopping')"
    )


def test_a_backlog_needs_no_followup(db):
    ids = queue(db, *[{}] * 10)
    [run] = claim(db)
    for expected in ids[1:-1]:
        done = commit(db, run, finish="succeeded")
        assert (done.code, done.detail, done.followups, due(db)) == ("next_of_key", str(expected), False, [])
        [run] = db.claim("pod")
        assert (run.run_id, holders(db)) == (expected, [run.task_id])
    assert commit(db, run, finish="succeeded").followups
    assert [run.run_id for run in claim(db)] == ids[-1:]


@pytest.mark.parametrize(
    ("waiting", "finish", "admitted"),
    [
        ([{}, {}], "failed", ["t1"]),
        ([{"handler": "other"}, {}], "succeeded", ["t1"]),
        ([{}, {"concurrency_limit": 2}, {}], "succeeded", ["t1", "t2"]),
    ],
    ids=["failure", "another handler", "a higher limit"],
)
def test_other_cases_are_left_to_a_followup(db, waiting, finish, admitted):
    queue(db, {}, *waiting)
    [run] = claim(db)
    done = commit(db, run, finish=finish)
    assert (done.code, done.followups, holders(db)) == (None, True, [])
    apply(db, due(db))
    assert holders(db) == admitted


def test_two_commits_at_once_free_two_slots(db):
    queue(db, *[{"concurrency_limit": 2}] * 6)
    first, second = claim(db)
    with contextlib.closing(db.another()) as other:
        other.sql("BEGIN")
        assert commit(other, first, finish="succeeded").code == "next_of_key"
        assert commit(db, second, finish="succeeded").followups
        apply(db, due(db))
        other.sql("COMMIT")
    runs = claim(db)
    assert holders(db) == ["t2", "t3"]
    db.commit(*(item(run, "pod", finish="succeeded") for run in runs))
    claim(db)
    assert holders(db) == ["t4", "t5"]
