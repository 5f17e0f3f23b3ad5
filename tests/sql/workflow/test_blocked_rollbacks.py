"""An automatic rollback sends no undo past a later call that stands and has no undo."""

import contextlib
from collections.abc import Iterator
from typing import Any

import pytest
from database import intent
from psycopg.types.json import Jsonb
from retention_calls import call, start
from rollback_calls import child, effect, end, endings, report, retry, rollback, undo_all
from verbs import answered, resolve, sent
from wide_rollbacks import every_family_wide
from workflow_calls import claim, commit, declare, drain


@pytest.fixture(autouse=True, params=["narrow", "planned"])
def engine(request: pytest.FixtureRequest, db: Any) -> Iterator[None]:
    """Like both_rollback_engines, but the default check runs both, because the guarantees cite this file."""
    with every_family_wide(db) if request.param == "planned" else contextlib.nullcontext():
        yield


@pytest.fixture
def run(db: Any) -> Any:
    declare(db, kind="worker")
    return start(db)


def undo(run: Any, name: str, **declaration: str) -> dict[str, Any]:
    return intent(run, f"{name}.undo", tool="holdfast.undo", declaration={"compensate_tool": "refund"} | declaration)


def make(db: Any, run: Any, name: str, *others: Any, verdict: str | None = "succeeded", **fields: Any) -> str:
    """Calls the tool `name`, in one commit with the other intents."""
    one = intent(run, name, **{"tool": name, "declaration": {}} | fields)
    commit(db, run, intents=[one, *others])
    if verdict and db.operation(one["operation_id"]).status == "prepared":
        answered(db, db.dispatch("d1", one["operation_id"])[0], verdict)
    return one["operation_id"]


def charge(db: Any, run: Any, name: str = "charge") -> None:
    make(db, run, name, undo(run, name, call=name))


def shipped_order(db: Any, run: Any) -> None:
    charge(db, run)
    make(db, run, "ship")
    end(db, run)
    assert undo_all(db) == []


def declare_tool(db: Any, tool: str, **declaration: Any) -> None:
    db.sql("SELECT @iface@.register('{tool}', %s, %s, %s, 'pod')", [tool], [str(declaration)], [Jsonb(declaration)])


def findings(db: Any) -> list[dict[str, Any]]:
    return db.one("SELECT @schema@.blocked_rollbacks_by_tool()")


def cancel(db: Any, task: str = "t") -> None:
    assert db.cancel(task=task)[0].outcome == "cancelled"
    db.sql("UPDATE @schema@.worker_leases SET expires_at = clock_timestamp() WHERE owner IS NOT NULL")


@pytest.mark.parametrize("ending", ["failure", "cancellation", "deadline"])
@pytest.mark.parametrize("work", ["call", "step", "compensation"])
def test_every_automatic_rollback_waits_at_a_call_that_stands(db: Any, run: Any, ending: str, work: str) -> None:
    if work == "call":
        charge(db, run)
    elif work == "step":
        commit(db, run, intents=[undo(run, "charge")])
    else:
        declare(db, kind="worker", rollback_on="cancel_or_failure")
        effect(db, run, "charge")
    ship = make(db, run, "ship")
    charge(db, run, "insure")
    if ending == "failure":
        end(db, run)
    elif ending == "cancellation":
        cancel(db)
    else:
        db.sql("UPDATE @schema@.agent_runs SET deadline = now()")
        db.sql("UPDATE @schema@.worker_leases SET expires_at = clock_timestamp()")
        db.acquire("other", run.run_id)
    assert undo_all(db) == ["insure.undo"] and endings(db) == []
    waiting = report(db, run)["waiting"]
    assert waiting["reason"] == "rollback_blocked" and ship in waiting["message"]
    assert [(one["tool"], one["undo_tool"], one["count"]) for one in findings(db)] == [("ship", "refund", 1)]
    assert db.one("SELECT count(*) FROM @schema@.followups WHERE kind = 'rollback'") == 0, "it is polled"
    assert db.retry(task="t")[0].outcome != "created"

    assert rollback(db, dry_run=True)["outcome"] == "ok" and undo_all(db) == []
    assert rollback(db)["outcome"] == "ok"
    assert undo_all(db) == ["charge" if work == "compensation" else "charge.undo"]
    assert [(one["undone"], one["kept"]) for one in endings(db)] == [(2, 1)] and findings(db) == []


@pytest.mark.parametrize(("verdict", "undone"), [("succeeded", []), ("failed_final", ["charge.undo"])])
def test_a_call_in_flight_blocks_only_if_it_succeeds(db: Any, run: Any, verdict: str, undone: list[str]) -> None:
    charge(db, run)
    assert "warning" not in call(db, "admin_cancel_undos", task="t")
    ship = make(db, run, "ship", verdict=None)
    sent(db, ship)
    assert "the call ship has no undo" in call(db, "admin_cancel_undos", task="t")["warning"]
    cancel(db)
    assert undo_all(db) == [] and findings(db) == []
    resolve(db, {"operation_id": ship, "revision": db.operation(ship).revision, "verdict": verdict})
    assert undo_all(db) == undone and len(findings(db)) == (verdict == "succeeded")


def test_kept_effects_are_adopted_by_a_retry(db: Any, run: Any) -> None:
    commit(db, run, intents=[undo(run, "reserve")])
    assert rollback(db, keep=True)["outcome"] == "not_allowed"
    shipped_order(db, run)
    assert rollback(db, keep=True)["outcome"] == "ok"
    assert undo_all(db) == [] and findings(db) == []
    assert [(one["undone"], one["kept"]) for one in endings(db)] == [(0, 3)]
    assert rollback(db, keep=True)["outcome"] == "exists"
    again = retry(db)
    assert db.operation(make(db, again, "charge", verdict=None)).adopted_from is not None


NO_UNDO = [{"needs_no_undo": True}, {"notice": True}, {"capability": "safe_to_repeat"}]


@pytest.mark.parametrize("declaration", NO_UNDO, ids=str)
def test_a_call_that_needs_no_undo_blocks_nothing(db: Any, run: Any, declaration: dict[str, Any]) -> None:
    charge(db, run)
    make(db, run, "log", declaration=declaration, capability=declaration.get("capability", "none"))
    end(db, run)
    assert undo_all(db) == ["charge.undo"]


@pytest.mark.parametrize("declaration", NO_UNDO, ids=str)
def test_a_deploy_releases_the_rollback_up_to_the_next_call(db: Any, run: Any, declaration: dict[str, Any]) -> None:
    charge(db, run, "deposit")
    make(db, run, "print")
    shipped_order(db, run)
    declare_tool(db, "ship")
    declare_tool(db, "print", capability="none")
    assert undo_all(db) == []
    declare_tool(db, "ship", **declaration)
    assert undo_all(db) == ["charge.undo"]
    assert [one["tool"] for one in findings(db)] == ["print"]


def test_earlier_concurrent_and_refused_calls_block_nothing(db: Any, run: Any) -> None:
    make(db, run, "audit")
    make(db, run, "together", undo(run, "reserve"))
    make(db, run, "ship", verdict="failed_final")
    end(db, run)
    assert undo_all(db) == ["reserve.undo"] and len(endings(db)) == 1


def test_a_later_call_of_a_run_that_a_retry_continues_blocks_too(db: Any, run: Any) -> None:
    declare(db, kind="worker")
    effect(db, run, "charge")
    make(db, run, "ship")
    end(db, run)
    again = retry(db)
    declare(db, kind="worker", rollback_on="failure")
    end(db, again)
    assert undo_all(db) == [] and len(findings(db)) == 1


def test_the_call_of_a_child_does_not_block_its_parent(db: Any, run: Any) -> None:
    charge(db, run)
    below = child(db, run)
    make(db, below, "ship")
    end(db, below, "succeeded")
    end(db, run)
    assert undo_all(db) == ["charge.undo"]


def test_the_call_of_a_parent_blocks_the_undo_of_its_child(db: Any, run: Any) -> None:
    commit(db, run, intents=[undo(run, "reserve")])
    below = child(db, run)
    charge(db, below)
    end(db, below, "succeeded")
    make(db, run, "ship")
    end(db, run)
    assert undo_all(db) == [] and len(findings(db)) == 1


def test_a_parent_waits_behind_its_child_until_an_operator_rolls_it_back(db: Any, run: Any) -> None:
    shipped_order(db, child(db, run))
    assert [one["behind"] for one in findings(db)] == ["1 parent task"]
    assert rollback(db, cancel=True)["outcome"] == "cancelled"
    db.sql("UPDATE @schema@.worker_leases SET expires_at = clock_timestamp() WHERE owner IS NOT NULL")
    assert undo_all(db) == ["charge.undo"] and findings(db) == []


def test_the_finding_names_the_work_behind_the_rollback(db: Any) -> None:
    declare(db, kind="worker")
    db.submit(*({"task": task, "concurrency_key": "k"} for task in ("t", "second", "third")))
    shipped_order(db, claim(db)[0])
    assert claim(db) == []
    assert [one["behind"] for one in findings(db)] == ["2 runs with the same key"]
    listed = call(db, "admin_runs", rollback_blocked=True)["items"]
    assert [one["task_id"] for one in listed] == ["t"]
    rollback(db, keep=True)
    drain(db)
    assert [one.task_id for one in claim(db)] == ["second"]


@pytest.mark.parametrize("by", ["operator", "cancellation", "operator after the cancellation", "task"])
def test_a_requested_rollback_is_not_blocked(db: Any, run: Any, by: str) -> None:
    charge(db, run)
    make(db, run, "ship")
    if by == "task":
        commit(db, run, intents=[intent(run, "holdfast.rollback:1", tool="holdfast.rollback")])
    else:
        if by == "operator":
            end(db, run, "succeeded")
        elif by != "cancellation":
            cancel(db)
        rollback(db, cancel=by == "cancellation")
        db.sql("UPDATE @schema@.worker_leases SET expires_at = clock_timestamp() WHERE owner IS NOT NULL")
    assert undo_all(db) == ["charge.undo"]


def test_a_run_from_before_the_upgrade_finishes(db: Any, run: Any) -> None:
    db.sql("UPDATE @schema@.control SET once_since = clock_timestamp()")
    below = child(db, run)
    charge(db, below)
    make(db, below, "ship")
    end(db, below)
    assert undo_all(db) == ["charge.undo"]
