"""Deduplication of submissions by task_id."""

from concurrent.futures import ThreadPoolExecutor

import pytest
from psycopg.errors import InvalidParameterValue
from retention_calls import call, finish, publish, purge, start
from run_calls import commit, held
from workflow_calls import declare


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


@pytest.mark.parametrize("state", ["active", "ended", "purged"])
def test_a_duplicate_for_another_handler_is_refused_by_name(db, state):
    run = start(db, "t1")
    if state != "active":
        finish(db, run)
    if state == "purged":
        publish(db)
        assert purge(db) == 1
    record = {"task": "t1", "handler": "other", "dedup": True, "key": "k", "own_key": True, "source": "s"}
    first, again = db.submit(record) + db.submit(record)
    assert (first.outcome, first.run_id, again.first_outcome, again.detail) == (
        "invalid",
        None,
        "invalid",
        first.detail,
    )
    failure = db.one("SELECT body FROM @schema@.outbox_events WHERE type = 'submission.rejected'")["failure"]
    assert (failure["reason"], failure["request_id"]) == ("handler_mismatch", "k")
    assert 'with handler "plan", not "other"' in failure["detail"]
    assert not (call(db, "admin_lookup", task="t1")["run"] or {}).get("superseded")  # its own waiters are not affected
    declare(db, "other")
    with pytest.raises(InvalidParameterValue, match="already exists with handler"):
        db.sql("SELECT @iface@.enqueue('other', task_id => 't1')")
    assert db.submit(task="t1", dedup=True)[0].outcome == "duplicate"
