"""Deduplication of submissions by task_id."""

import time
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


def digest(db, text):
    return db.one("SELECT @schema@.input_digest(%s::jsonb)", text)


@pytest.mark.parametrize("state", ["active", "ended", "purged"])
def test_another_input_is_a_conflict_that_names_the_run(db, state):
    run = start(db, "t1", input_digest=digest(db, '{"cents": 500}'))
    if state != "active":
        finish(db, run)
    if state == "purged":
        publish(db)
        assert purge(db) == 1
    other = {"task": "t1", "default_dedup": True, "key": "k", "input_digest": digest(db, '{"cents": 900}')}
    first, redelivered = db.submit(other) + db.submit(other)
    assert (first.outcome, first.run_id) == ("request_conflict", run.run_id)
    assert (redelivered.first_outcome, redelivered.detail) == ("request_conflict", first.detail)
    failure = db.one("SELECT body FROM @schema@.outbox_events WHERE type = 'submission.rejected'")["failure"]
    assert (failure["reason"], failure["run_id"]) == ("request_conflict", str(run.run_id))

    declare(db, "plan")
    with pytest.raises(InvalidParameterValue, match=f"already has run {run.run_id} with another input"):
        db.sql("""SELECT @iface@.enqueue('plan', '{"cents": 900}', 't1')""")
    assert db.one("""SELECT @iface@.enqueue('plan', '{"cents": 500.0}', 't1')""") == run.run_id
    assert db.submit(task="t1", dedup=True)[0].outcome == "duplicate"  # it has no digest to compare


def test_the_input_is_that_of_the_submission_whose_result_a_duplicate_gets(db):
    first, second = digest(db, '{"n": 1}'), digest(db, '{"n": 2}')
    finish(db, start(db, "t1", input_digest=first))
    finish(db, start(db, "t1", input_digest=second))
    outcomes = [db.submit(task="t1", dedup=True, input_digest=sent)[0].outcome for sent in (first, second)]
    assert outcomes == ["request_conflict", "duplicate"]
    assert db.submit(task="t1", input_digest=None)[0].outcome == "created"
    resent = [db.submit(task="t1", dedup=True, input_digest=sent)[0].outcome for sent in (second, digest(db, "{}"))]
    assert resent == ["request_conflict", "duplicate"]  # compared with the stored input


def test_only_records_from_before_the_migration_run_an_id_again(db):
    finish(db, start(db, "t1"))
    now_ms = int(time.time() * 1000)
    db.sql("UPDATE @schema@.control SET dedup_since = to_timestamp(%s / 1000.0)", now_ms - 5000)
    record = {"task": "t1", "default_dedup": True, "input_digest": digest(db, "{}")}
    assert db.submit(record | {"source": f"tasks/0/2/{now_ms}"})[0].outcome == "duplicate"
    assert db.submit(record | {"source": f"tasks/0/1/{now_ms - 9000}"})[0].outcome == "created"
