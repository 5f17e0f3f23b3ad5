"""Deduplication of submissions by task_id."""

from concurrent.futures import ThreadPoolExecutor

import pytest
from run_calls import commit, held


@pytest.mark.parametrize("finish", [None, "succeeded", "failed"])
@pytest.mark.parametrize("own_key", [False, True])
def test_a_resent_task_is_reported_once_and_not_run(db, finish, own_key):
    run = held(db)
    commit(db, run, finish=finish)
    db.sql("DELETE FROM @schema@.requests")  # deduplication outlasts the request keys
    record = {"task": "t1", "key": "k", "own_key": own_key, "source": "s", "digest": "other", "cancel_previous": True}
    # The redelivery may reach a pod that does not deduplicate this topic.
    for dedup in (True, True, False):
        [done] = db.submit(record | {"dedup": dedup})
        assert (done.outcome, done.run_id) == ("duplicate", run.run_id)
    assert db.one("SELECT status FROM @schema@.agent_runs") == (finish or "running")
    body = db.one("SELECT body FROM @schema@.outbox_events WHERE type = 'submission.duplicate'")
    assert body["submission"] == {"first_outcome": "created", "source": "s"} | ({"request_id": "k"} if own_key else {})


def test_it_applies_per_record_and_tenant(db):
    commit(db, held(db), finish="succeeded")
    done = db.submit({"task": "t1"}, {"task": "t1", "tenant": "acme", "dedup": True})
    assert [d.outcome for d in done] == ["created", "created"]


def test_a_rejected_record_does_not_use_up_the_task_id(db):
    assert db.submit(task="t1", dedup=True, max_attempts=0)[0].outcome == "invalid"
    assert db.submit(task="t1", dedup=True)[0].outcome == "created"


def test_concurrent_submissions_create_one_run(db):
    sessions = [db.another() for _ in range(6)]
    with ThreadPoolExecutor(len(sessions)) as pool:
        done = list(pool.map(lambda session: session.submit(task="t1", dedup=True)[0], sessions))
    for session in sessions:
        session.close()
    assert sorted(d.outcome for d in done) == ["created"] + ["duplicate"] * 5
    assert len({d.run_id for d in done}) == 1
