"""Work that lists, erasures, firings and continuations must not repeat for each row: planning, and needless calls."""

import contextlib

import pytest
from database import item
from retention_calls import finish, start
from verbs import planned, signal
from workflow_calls import call, claim, commit, declare, define, drain

pytestmark = pytest.mark.cost
ROWS = 12


@contextlib.contextmanager
def recorded_plans(db):
    """Yields a list that gets the context of each plan that is made inside a function."""
    plans = []

    def record(notice):
        if notice.message_primary == "plan:" and notice.context:
            plans.append(notice.context)

    db.connection.add_notice_handler(record)
    db.sql("SET log_min_messages = fatal; SET client_min_messages = log; SET debug_print_plan = on")
    try:
        yield plans
    finally:
        db.sql("RESET debug_print_plan; RESET client_min_messages; RESET log_min_messages")
        db.connection.remove_notice_handler(record)


def function_calls(db, name, action):
    with db.connection.transaction():
        db.sql("SET LOCAL track_functions = 'pl'")
        count = "SELECT coalesce(sum(calls), 0) FROM pg_stat_xact_user_functions WHERE funcname = %s"
        before = db.one(count, name)
        action()
        return db.one(count, name) - before


def page_plans(db, function, limit, **query):
    with recorded_plans(db) as plans:
        assert len(call(db, function, limit=limit, **query)["items"]) == limit
    return plans


def approvals(db):
    planned(db, *(f"s{n}" for n in range(ROWS)), declaration={"approval": "required"})
    return "admin_approvals", {}


def signals(db):
    db.submit(task="t")
    signal(db, *({"task": "t"} for _ in range(ROWS)))
    return "admin_signals", {"task": "t"}


def runs_of_a_tool(db):
    for _ in range(ROWS):
        planned(db, "s", tool="pay")
    return "admin_runs", {"tool": "pay"}


@pytest.mark.parametrize("rows", [approvals, signals, runs_of_a_tool])
def test_a_longer_page_needs_no_more_plans(db, rows):
    function, query = rows(db)
    page_plans(db, function, ROWS, **query)
    short, long = (page_plans(db, function, limit, **query) for limit in (2, ROWS))
    assert 0 < len(long) <= len(short), long


def test_a_list_of_runs_plans_only_its_search(db):
    db.submit(task="t")
    page_plans(db, "admin_runs", 1, task="t")
    plans = page_plans(db, "admin_runs", 1, task="t")
    assert plans
    assert [plan for plan in plans if "runs_view" in plan] == []


def test_a_failed_run_is_not_examined_as_a_failing_one(db):
    declare(db)
    commit(db, start(db), finish="failed", output={"reason": "declined"})

    def list_failures():
        [run] = call(db, "admin_runs", status="failed", failures=True)["items"]
        assert "declined" in run["failure"]

    assert function_calls(db, "listed_failure", list_failures) == 1
    assert function_calls(db, "failing_state", list_failures) == 0


def test_an_erasure_does_not_plan_the_search_for_children_again(db):
    declare(db)
    for task in "ab":
        finish(db, start(db, task))
    db.sql("DELETE FROM @schema@.outbox_events")
    searches = []
    for task in "ab":
        with recorded_plans(db) as plans:
            assert call(db, "erase_task", task=task)["outcome"] == "ok"
        searches.append(sum("task_family" in plan for plan in plans))
    assert searches[0] > 0
    assert searches[1] == 0


def make_schedules_due(db, prefix):
    for n in range(ROWS):
        define(db, name=f"{prefix}{n}")
    last_firing = "date_trunc('year', now(), 'UTC')"
    db.sql(f"UPDATE @schema@.schedules SET next_at = {last_firing} WHERE starts_with(name, %s)", prefix)


def test_a_late_firing_searches_only_if_it_has_missed_another(db):
    declare(db)
    make_schedules_due(db, "s")
    searches = function_calls(db, "cron_next", lambda: drain(db))
    assert db.one("SELECT count(*) FROM @schema@.agent_runs") == ROWS
    assert ROWS <= searches <= 3 * ROWS


def fire_schedules(db, name):
    make_schedules_due(db, name)
    drain(db)
    assert len(claim(db, limit=ROWS)) == ROWS


def continue_a_run(db, name):
    run = start(db, name)
    for _ in range(3):
        successor = str(db.one("SELECT @schema@.new_run_id()"))
        following = {"run_id": successor, "input": {}, "drop_earlier": True}
        db.commit(item(run, "pod", finish="succeeded", next=following), dispatcher="d")
        [run] = db.acquire("pod", successor)
        assert run.outcome == "acquired"


@pytest.mark.parametrize("work", [fire_schedules, continue_a_run])
def test_the_query_of_a_chain_is_not_planned_again(db, work):
    declare(db)
    work(db, "a")
    with recorded_plans(db) as plans:
        work(db, "b")
    assert [plan for plan in plans if 'function "chain_of"' in plan] == []
