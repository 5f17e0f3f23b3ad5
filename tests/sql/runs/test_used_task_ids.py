"""Every way to start a task against every way to send its ID again, and the retry of a success."""

import itertools
import time
from datetime import UTC, datetime, timedelta

import pytest
from database import arrays, intent
from mailbox_calls import START
from psycopg.errors import InvalidParameterValue
from psycopg.types.json import Jsonb
from retention_calls import publish, purge
from workflow_calls import call, claim, commit, declare, define, drain, miss_three

INPUT, OTHER = {"cents": 500}, {"cents": 900}
NOW = datetime.now(UTC)
MINUTE, HOUR, DAY = timedelta(minutes=1), timedelta(hours=1), timedelta(days=1)
offsets = itertools.count()


def source(sent):
    return f"tasks/0/{next(offsets)}/{int(sent.timestamp() * 1000)}"


def record(db, task="t", value=INPUT, sent=NOW, **fields):
    digest = db.one("SELECT @schema@.input_digest(%s)", Jsonb(value))
    run_id = db.one("SELECT @schema@.new_run_id()")
    return {"task": task, "input": value, "input_digest": digest, "source": source(sent), "run_id": run_id} | fields


def send(db, *arguments, **fields):
    """Returns the outcome, and for a conflict its text."""
    [done] = db.submit(record(db, *arguments, **fields))
    return done.detail["detail"] if done.outcome == "request_conflict" else done.outcome


def by_record(db):
    send(db, default_dedup=True)


def by_enqueue(db):
    db.sql("SELECT @iface@.enqueue('plan', %s, 't')", Jsonb(INPUT))


def by_first_only_source(db):
    send(db, dedup=True, input_digest=None)


def by_signal(db):
    signal = {"tenant": "default", "key": "s", "own_key": True, "digest": "d", "signal_id": "s", "name": "go"}
    members = START | {"input_digest": ("p_input_digest", "text")}
    db.call("signal_or_start", **arrays(members, [record(db, handler="plan") | signal]))


def by_parent(db):
    db.submit(task="parent")
    [parent] = claim(db)
    child = intent(parent, "child", tool="holdfast.task", body=INPUT, declaration={"handler": "plan", "detached": True})
    commit(db, parent, intents=[child])
    drain(db)
    commit(db, parent, finish="succeeded")


def by_schedule(db):
    miss_three(db, missed="latest")
    db.sql("UPDATE @schema@.schedules SET input = %s", Jsonb(INPUT))


def by_schedule_run(db):
    define(db)
    run_id = str(db.one("SELECT @schema@.new_run_id()"))
    call(db, "admin_run_schedule", tenant="default", name="s", run=run_id, input=INPUT, by="ann")


STARTS = (by_record, by_enqueue, by_first_only_source, by_signal, by_parent, by_schedule, by_schedule_run)
KEEP_A_DIGEST = (by_record, by_enqueue, by_signal)


def started(db, start):
    declare(db)
    start(db)
    [run] = claim(db)
    return run


@pytest.mark.parametrize("start", STARTS)
def test_every_resend_in_every_state(db, start):
    run = started(db, start)
    task = run.task_id
    for state in "active", "ended", "purged":
        if state == "ended":
            commit(db, run, finish="succeeded")
            drain(db)
        elif state == "purged":
            publish(db)
            assert purge(db)
        is_known = state != "purged" or start in KEEP_A_DIGEST
        for sender in {"default_dedup": True}, {"dedup": True}:
            harmless = {"labels": {"a": "b"}, "priority": 3, "deadline": NOW + DAY}
            assert ("duplicate" if is_known else "cannot be compared") in send(db, task, **sender, **harmless)
            assert ("another input" if is_known else "cannot be compared") in send(db, task, OTHER, **sender)
            assert "already has run" in send(db, task, not_before=NOW + DAY, **sender)
        assert 'set dedup to "none" to run it again, or to "task_id"' in send(db, task, must_be_new=True)
        assert send(db, task, OTHER, dedup=True, input_digest=None) == "duplicate"  # first_only
        for arguments in "input => '{}'", "input => '{\"cents\": 500}', not_before => now() + interval '1 day'":
            with pytest.raises(InvalidParameterValue, match="already has run"):
                db.sql(f"SELECT @iface@.enqueue('plan', task_id => %s, {arguments})", task)
    assert send(db, task) == "created"  # dedup none


def test_an_encrypted_input_without_a_digest_is_never_taken_for_the_same(db):
    run = started(db, by_parent)
    db.sql("""UPDATE @schema@.run_data SET input = '{"$sealed": "x"}'""")
    assert "cannot be compared" in send(db, run.task_id, dedup=True)


def test_a_purged_id_is_not_new_on_the_short_path(db):
    commit(db, started(db, by_record), finish="succeeded")
    publish(db)
    assert purge(db) == 1
    assert db.submit_leased("pod", record(db, must_be_new=True, max_attempts=3))[0].outcome == "request_conflict"


def test_a_resent_request_id_stays_a_duplicate(db):
    request = {"key": "web-1", "own_key": True, "must_be_new": True}
    assert [send(db, **request) for _ in range(2)] == ["created", "duplicate"]
    assert "set dedup" in send(db, **request | {"key": "web-2"})


# The first submission was sent two hours ago with a delay of a day.
@pytest.mark.parametrize("state", ["waiting", "cancelled", "purged", "stored by 0.10.0"])
def test_another_start_time_is_a_conflict(db, state):
    sent = NOW - 2 * HOUR
    run_id = db.one("SELECT @schema@.hashed_run_id(%s, '')", int(sent.timestamp() * 1000))
    assert send(db, sent=sent, not_before=sent + DAY, run_id=run_id) == "created"
    is_cancelled = state in ("cancelled", "purged")
    if is_cancelled:
        db.cancel(task="t")
    if state == "purged":
        drain(db)
        publish(db)
        assert purge(db) == 1
    if state == "stored by 0.10.0":
        db.sql("UPDATE @schema@.agent_tasks SET not_before = NULL, delay_ms = NULL")
        db.sql("UPDATE @schema@.control SET once_since = %s", NOW - HOUR)
    assert send(db, dedup=True, not_before=sent + DAY) == "duplicate"
    for shift in -MINUTE / 2, 0 * MINUTE, MINUTE / 2:
        assert ("start time" if is_cancelled else "duplicate") in send(db, dedup=True, not_before=NOW + DAY + shift)
    for moved in None, NOW, NOW + DAY - 2 * MINUTE, NOW + DAY + 2 * MINUTE:
        assert 'to move it, submit it with on_active "cancel_previous"' in send(db, dedup=True, not_before=moved)

    assert send(db, cancel_previous=True, not_before=NOW + HOUR) == "created"
    assert send(db, dedup=True, not_before=NOW + HOUR) == "duplicate"
    assert "start time" in send(db, dedup=True, not_before=sent + DAY)


def test_a_resend_is_a_duplicate_if_the_first_record_was_read_after_its_start_time(db):
    sent = NOW - 2 * HOUR
    assert [send(db, dedup=True, sent=sent, not_before=sent + HOUR) for _ in range(2)] == ["created", "duplicate"]


def test_enqueue_may_compute_its_delay_again(db):
    declare(db)
    enqueue = "SELECT @iface@.enqueue('plan', task_id => 't', not_before => clock_timestamp() + interval '1 day')"
    assert db.one(enqueue) == db.one(enqueue)


def test_records_and_tasks_from_before_the_migration_keep_their_meaning(db):
    commit(db, started(db, by_first_only_source), finish="succeeded")
    migrated = datetime.fromtimestamp(time.time() + 1, UTC)
    db.sql("UPDATE @schema@.control SET once_since = %s", migrated)
    before, after = migrated - MINUTE, migrated + MINUTE
    assert send(db, "t", OTHER, after, dedup=True) == "duplicate"  # the task has no digest
    assert send(db, sent=before, dedup=True, not_before=NOW + DAY) == "duplicate"
    assert "set dedup" in send(db, sent=after, must_be_new=True)
    assert db.retry(task="t", source=source(after), allow_succeeded=None)[0].outcome == "not_allowed"
    assert db.retry(task="t", source=source(before), allow_succeeded=None)[0].outcome == "created"
    commit(db, claim(db)[0], finish="succeeded")
    assert send(db, sent=before, must_be_new=True) == "created"


@pytest.mark.parametrize("options", [{}, {"from_step": "load"}, {"resume": True}, {"fresh": True}])
def test_a_success_is_retried_only_with_its_option(db, options):
    run = started(db, by_record)
    commit(db, run, finish="succeeded")
    for target in {"task": "t"}, {"run_id": run.run_id}:
        [refused] = db.retry(target | options | {"allow_succeeded": False})
        assert refused.outcome == "not_allowed" and "--allow-succeeded" in refused.warning
    assert db.retry(task="t", allow_succeeded=True, **options)[0].outcome == "created"
