"""Brings runs into the states that the tests start from."""

import datetime

from database import intent, item

UTC = datetime.UTC


def later(seconds):
    return datetime.datetime.now(UTC) + datetime.timedelta(seconds=seconds)


def held(db, task="t1", owner="a", **submission):
    [made] = db.submit(task=task, **submission)
    assert made.outcome == "created", made
    [got] = db.acquire(owner, made.run_id)
    assert got.outcome == "acquired", got
    return got


def commit(db, got, owner="a", **members):
    [done] = db.commit(item(got, owner, **members))
    if done.outcome == "ok":
        got.revision = done.revision
    return done


def settle(db, operation_id, status, sent=True):
    """As a dispatch would leave it."""
    db.sql(
        "UPDATE @schema@.tool_operations SET status = 'dispatching', attempts = attempts + 1 WHERE operation_id = %s",
        operation_id,
    )
    if status == "unsent":
        db.sql(
            "UPDATE @schema@.tool_operations SET status = 'unknown', attempts_not_sent = attempts WHERE operation_id = %s",
            operation_id,
        )
    elif status != "dispatching":
        db.sql(
            "UPDATE @schema@.tool_operations SET status = %s, remote_id = 'r1', result = '{\"ok\": true}' WHERE operation_id = %s",
            status,
            operation_id,
        )


def retried(db, **request):
    """A run whose step `pay` succeeded, which then failed, and its retry in the hands of b."""
    got = held(db)
    op = intent(got, "pay")
    commit(db, got, intents=[op])
    settle(db, op["operation_id"], "succeeded")
    commit(db, got, finish="failed", output={})
    [made] = db.retry(task="t1", **request)
    assert made.outcome == "created", made
    [new] = db.claim("b")
    assert new.run_id == made.run_id
    return got, op, new
