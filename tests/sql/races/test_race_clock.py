"""The clock is read after the last lock: a call that waited for its row is judged, and dated, by the time after the wait."""
import time

import pytest

from triples import STEP_SECONDS, Driver


@pytest.mark.parametrize("verb, refusal", [("commit", "lease_lost"), ("call", "lease_lost"), ("finish", "lease_lost"), ("park", "lease_lost"),
                                           ("release", "not_holder"), ("give_back_run", "not_holder")])
@pytest.mark.parametrize("table", ["worker_leases", "agent_runs"])
def test_a_lease_that_ran_out_during_the_wait(raced, verb, refusal, table):
    driver = Driver(raced)
    driver.world("held")
    session = driver.sessions[0]
    driver.one("UPDATE holdfast.worker_leases SET expires_at = clock_timestamp() + interval '3 seconds' RETURNING 1")
    driver.gate.execute("BEGIN")
    driver.gate.execute(f"SELECT FROM holdfast.{table} FOR UPDATE")
    session.send(verb)
    assert driver.gate.info.backend_pid in driver.settle(session)
    assert driver.one("SELECT expires_at > clock_timestamp() FROM holdfast.worker_leases"), "too slow to show anything"
    end = time.monotonic() + STEP_SECONDS
    while driver.one("SELECT expires_at > clock_timestamp() FROM holdfast.worker_leases"):
        assert time.monotonic() < end
        time.sleep(0.1)
    driver.gate.execute("COMMIT")
    assert session.answer().startswith(refusal)
    driver.close()


@pytest.mark.parametrize("verb, table", [("retry", "requests"), ("submit", "agent_runs")])
def test_a_new_run_is_never_older_than_the_end_of_the_one_before(raced, verb, table):
    """The run before ends while they wait between the task's lock and their look at that run: at a table first read there."""
    driver = Driver(raced)
    driver.world("held")
    session = driver.sessions[0]
    driver.gate.execute("BEGIN")
    driver.gate.execute(f"LOCK TABLE holdfast.{table} IN ACCESS EXCLUSIVE MODE")
    session.send(verb)
    assert driver.gate.info.backend_pid in driver.settle(session)
    assert driver.one("SELECT count(*) FROM pg_locks WHERE pid = %s AND relation = 'holdfast.agent_tasks'::regclass "
                      "AND mode = 'RowShareLock'", session.pid), "it waits before it has locked the task"
    driver.gate.execute("SELECT race.finish('gate')")
    driver.gate.execute("COMMIT")
    assert session.answer() == "created due"
    ended, created = driver.judge.execute("SELECT o.updated_at, n.created_at FROM holdfast.agent_runs o, holdfast.agent_runs n "
                                          "WHERE o.status = 'failed' AND n.status = 'pending'").fetchone()
    assert created >= ended
    driver.close()
