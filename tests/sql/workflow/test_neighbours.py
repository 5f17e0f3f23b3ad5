"""The buffers that a task or a poll reads do not depend on other work, open or finished."""

import contextlib
import uuid

import flow_calls
import neighbour_work
import pytest
from database import intent, of_claim
from neighbour_work import NEIGHBOURS, buffers
from retention_calls import transaction
from stack import wait_until
from verbs import signal
from workflow_calls import apply, call, claim, commit, declare, spawn

SERVED = "SELECT array_agg(name) FROM @schema@.registry WHERE name !~ '^other_[a-z]'"  # also the idle neighbours


def probe(db):
    """A step, a call, a signal, a child, a limited and an ordered task."""
    served = db.one(SERVED)

    def start(handler):
        db.submit(task=uuid.uuid4().hex, handler=handler, input={"k": "k"})
        if handler == "ordered":
            flow_calls.claim(db, limit=0)
        return take()

    def take():
        [run] = claim(db, handlers=served)
        return run

    run = start("plan")
    pay = intent(run, "call")
    commit(db, run, journal=["step"], intents=[pay], waits=[pay["operation_id"]], wait_mode="all")
    db.answer(of_claim(db.dispatch("pod", tools=["pay"])[0], "pod"))
    commit(db, take(), wait_signal="go")
    signal(db, task=run.task_id)
    spawn(db, take(), "child")
    for next_run in (take, take, lambda: start("limited"), lambda: start("ordered")):
        commit(db, next_run(), finish="succeeded", output={})
    flow_calls.claim(db, limit=0)


@pytest.mark.cost
def test_a_task_costs_the_same_beside_any_neighbour(db):
    declare(db)
    declare(db, "limited", max_concurrency=5)
    declare(db, "ordered", flow={"key_by": "/k", "ordered": True, "key_concurrency": 1})
    neighbour_work.finished(db, 1000)
    probe(db)
    costs = {"alone": buffers(db, lambda: probe(db))}
    for add, size in NEIGHBOURS.items():
        add(db, min(1500, size))
        probe(db)
        costs[add.__name__] = buffers(db, lambda: probe(db))
    assert max(costs.values()) < 1.5 * costs["alone"], costs


def test_a_limit_counts_leases_that_are_older_than_the_upgrade(db):
    declare(db, max_concurrency=2)
    db.submit(*({"task": f"t{n}"} for n in range(4)), {"task": "other", "handler": "other"})
    assert len(db.claim("pod", 1, handlers=["plan"]) + db.claim("pod", handlers=["other"])) == 2
    db.sql("UPDATE @schema@.worker_leases SET handler = NULL")
    [run] = db.claim("pod")
    assert db.one("SELECT run_id FROM @schema@.worker_leases WHERE handler = 'plan'") == run.run_id
    assert db.claim("pod") == []


@pytest.mark.cost
def test_polls_do_not_read_leases_and_claims_that_have_ended(db):
    neighbour_work.finished(db, 8000)
    runs = db.one("SELECT array_agg(run_id ORDER BY run_id) FROM @schema@.agent_runs")
    changes = (
        "worker_leases SET owner = 'pod'",
        "tool_operations SET status = 'dispatching', dispatch_until = now()",
        "tool_operations SET status = 'succeeded', dispatch_until = NULL",
        "worker_leases SET owner = NULL",
    )
    db.sql("SET session_replication_role = replica")
    costs = []
    for first in range(0, len(runs), 100):
        for change in changes:
            db.sql(f"UPDATE @schema@.{change} WHERE run_id = ANY (%s)", runs[first : first + 100])
        db.sweep()
        if first + 100 in (len(runs) // 10, len(runs)):
            costs.append(buffers(db, db.sweep))
    assert costs[1] <= 1.2 * costs[0], costs


def test_a_sweep_does_not_wait_for_the_note_of_another(db):
    with transaction(db) as other:
        other.sql("SELECT @schema@.note_horizon(now())")
        db.sweep()
    assert db.one("SELECT count(*) FROM @schema@.horizon_notes") == 1


@pytest.mark.cost
def test_an_old_snapshot_is_reported_and_polls_read_each_page_once(db):
    def sweep_later():
        db.sql("UPDATE @schema@.horizon_notes SET at = at - interval '20 s'")
        db.sweep()
        return db.one("SELECT @schema@.snapshot_is_old()")

    runs = 9000
    neighbour_work.finished(db, runs)
    declare(db, "other_finished", max_concurrency=5)
    declare(db)
    declare(db, "limited", max_concurrency=5)
    declare(db, "ordered", flow={"key_by": "/k", "ordered": True})
    db.sql("ANALYZE")
    polls = {
        "task": lambda: probe(db),
        "sweep": db.sweep,
        "urgent": lambda: db.sql("SELECT @iface@.work_waiting('sweep')"),
        "stats": lambda: db.call("stats"),
        "gate": lambda: db.call("gate_status"),
        "activity": lambda: db.sql("DELETE FROM @schema@.activity; SELECT @schema@.sample_activity(now() + '1 h')"),
        "health": lambda: call(db, "admin_health"),
        "limited handler": lambda: db.claim("pod", handlers=["other_finished"]),
        "limited tool": lambda: db.sql("SELECT @schema@.in_flight('other_finished', 5, now())"),
    }
    assert not sweep_later() and not sweep_later()
    with contextlib.closing(db.another()) as report, report.connection.transaction():
        report.sql("SET TRANSACTION ISOLATION LEVEL REPEATABLE READ; SELECT 1")
        db.sql("SELECT pg_current_xact_id()")
        assert not sweep_later() and sweep_later()
        before = {name: buffers(db, poll) for name, poll in polls.items()}
        assert not call(db, "admin_health")["vacuum"]["held_back"]
        neighbour_work.pass_through(db)
        assert sweep_later()
        growth = {name: buffers(db, poll) - before[name] for name, poll in polls.items()}
        assert max(growth.values()) < runs / 2, growth  # in hash order, each run would cost at least one
        wait_until(lambda: call(db, "admin_health")["vacuum"]["held_back"], 60, "the statistics", every=0.5)
        vacuum = call(db, "admin_health")["vacuum"]
        assert vacuum["seconds"] >= 40 and vacuum["dead_rows"] >= 6 * runs and vacuum["transactions"] < 1000
    assert not sweep_later()


def test_checks_of_many_failing_runs_are_spread_over_frequent_sweeps(db):
    due = "SELECT count(*) FROM @schema@.failing_work WHERE check_at <= now()"
    neighbour_work.failing(db, 500)
    db.sql("UPDATE @schema@.failing_work SET check_at = now()")
    for left in (300, 100, 0):
        assert db.one("SELECT @schema@.sweep_is_urgent(now())")
        db.sweep()
        assert db.one(due) == left
    assert not db.one("SELECT @schema@.sweep_is_urgent(now())")


def reserve(db, limit):
    return db.sql("SELECT * FROM @iface@.followups_due(%s, true)", limit)


@pytest.mark.parametrize("shift", ["-1 hour", "1 hour"])
def test_one_pod_gets_each_followup_until_it_gives_up_or_dies(db, shift):
    def keep_reservations():  # however slow the machine is
        db.sql("UPDATE @schema@.followups SET reserved_at = now() + interval '2 s' WHERE reserved_at IS NOT NULL")

    declare(db)
    db.submit(task="parent")
    spawn(db, claim(db)[0], *"abcde")
    first = reserve(db, 3)
    keep_reservations()
    second = reserve(db, 3)
    assert (len(first), len(second), len({row.id for row in first + second})) == (3, 2, 5)
    assert apply(db, first[1:]) == 2
    db.sql("SELECT @iface@.followups_apply(%s, '{NULL}', '{NULL}', '{NULL}')", [first[0].id])  # it lacks the key
    keep_reservations()
    assert apply(db, reserve(db, 5)) == 1
    db.sql("UPDATE @schema@.followups SET reserved_at = now() + %s::interval", shift)
    assert apply(db, reserve(db, 5)) == 2
    assert apply(db, second) == 0


@pytest.mark.cost
def test_an_outage_of_one_handler_is_sampled_and_hides_no_other(db):
    def counts():
        return {(row["name"], row["state"]): row["count"] for row in db.one("SELECT @schema@.failing_counts()")}

    neighbour_work.failing(db, 3)
    db.sql("UPDATE @schema@.failing_work SET name = 'small'")
    neighbour_work.failing(db, 5000)
    assert counts() == {("small", "run_retrying"): 3, ("other_failing", "run_retrying"): 5000}
    assert buffers(db, counts) < 4 * 5000
    for hours, last in enumerate(("00000000000a", "00000000000b"), 1):  # at most one of them is sampled
        db.sql(
            "UPDATE @schema@.failing_work SET since = now() - %s * interval '1 h' WHERE name <> 'small' AND subject ~ %s",
            hours,
            last + "$",
        )
        oldest = max(row["oldest_seconds"] for row in db.one("SELECT @schema@.failing_counts()"))
        assert oldest == pytest.approx(3600 * hours, abs=600)
    db.sql("UPDATE @schema@.agent_runs SET failures = 0 WHERE task_id ~ '-[0-9]+[02468]$'")  # they have recovered
    assert counts()["other_failing", "run_retrying"] == pytest.approx(2500, rel=0.2)


@pytest.mark.cost
def test_a_claim_reads_only_the_head_of_a_backlog_of_calls(db):
    """Statistics without an open run make the planner expect one row, which it would fetch by a bitmap and sort."""
    declare(db)
    neighbour_work.finished(db, 300)
    db.sql("ANALYZE")
    db.submit(task="t")
    [run] = claim(db)
    commit(db, run, intents=[intent(run, f"item:{n}", tool=("pay", "mail")[n % 2]) for n in range(1000)])
    db.sql("ANALYZE @schema@.tool_operations")
    claims = []
    assert buffers(db, lambda: claims.extend(db.dispatch("d1", tools=["pay"], limit=2))) < 500
    assert len(claims) == 2
