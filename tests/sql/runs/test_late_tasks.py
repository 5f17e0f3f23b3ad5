"""A task that is created while a batch waits for its locks is not covered by those locks."""

import uuid
from concurrent.futures import ThreadPoolExecutor

import pytest
from stack import wait_until


@pytest.mark.parametrize("named_by", ["task", "run", "both"])
def test_a_retry_starts_no_run_beside_a_new_submission(db, named_by):
    holder, retrier, submitter = db.another(), db.another(), db.another()
    pid, first = retrier.connection.info.backend_pid, uuid.uuid4()
    late = {"task": None if named_by == "run" else "late", "run_id": None if named_by == "task" else first}

    def waits_for(session):
        return session.connection.info.backend_pid in db.one("SELECT pg_blocking_pids(%s)", pid)

    db.submit(task="held")
    holder.begin()
    holder.cancel(task="held")
    submitter.submit(task="warm-up")  # planning must not use up the retry's lock timeout
    with ThreadPoolExecutor(1) as pool:
        retry = pool.submit(retrier.retry, {"task": "held"}, late, stop=False)
        wait_until(lambda: waits_for(holder), 60, "a lock wait")
        db.submit(task="late", run_id=first)
        db.cancel(task="late")
        submitter.begin()
        [second] = submitter.submit(task="late")
        holder.end()
        wait_until(lambda: retry.done() or waits_for(submitter), 60, "the retry's decision")
        submitter.end()
        outcomes = [row.outcome for row in retry.result()]
    active = db.one("SELECT array_agg(run_id) FROM @schema@.agent_runs WHERE task_id = 'late' AND status = 'pending'")
    assert active == [second.run_id]
    assert outcomes == ["created", "missing"]
