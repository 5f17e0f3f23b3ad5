"""Which budgets apply while pods declare different ones, what a result changes, and what all of that costs."""

import neighbour_work
import pytest
from budget_calls import (
    BUDGET,
    BY_KEY,
    EXCEEDED,
    SEALED,
    decide,
    elapse,
    fits,
    inbox,
    left,
    pay,
    register,
    shown,
    stop_pod,
)
from database import intent
from neighbour_work import buffers
from psycopg.types.json import Jsonb
from retention_calls import call, start
from verbs import claim
from workflow_calls import commit

PERIOD = {"budget_of": "/cents", "budget_period_ms": 3600000, "key_by": "/to"}
RATED = BY_KEY | {"key_rate_limit": 25}
BOTH = PERIOD | {"total_budget": 100, "key_budget": 60}
METERED = BUDGET | {"budget_of_result": "/cost"}


def limits(db):
    return {one["kind"]: one["limit"] for one in shown(db)["budget"]["budgets"]}


@pytest.mark.parametrize(
    ("declarations", "expected"),
    [
        ([BUDGET], {"total_budget": 100}),
        ([BY_KEY], {"key_budget": 100}),
        ([RATED], {"key_budget": 100}),
        ([BUDGET, BY_KEY], {"key_budget": 100}),
        ([BY_KEY, RATED], {"key_budget": 100}),
        ([BY_KEY, BUDGET], {"total_budget": 100}),
        ([BUDGET, RATED, RATED | {"budget": 200}], {"total_budget": 200}),
        ([BUDGET, RATED, PERIOD | {"key_budget": 5, "key_rate_limit": 25}], {"key_budget": 5}),
        ([PERIOD | {"total_budget": 100, "key_rate_limit": 25}], {"total_budget": 100}),
        ([RATED | {"key_budget": 60}], {"total_budget": 100, "key_budget": 60}),
        ([BUDGET, RATED, BOTH, RATED], {"total_budget": 100}),
        ([RATED, BOTH, RATED], {"key_budget": 100}),
        ([BOTH, {}], {"total_budget": 100, "key_budget": 60}),
    ],
)
def test_a_series_of_deploys_leaves_these_budgets(db, declarations, expected):
    for declaration in declarations:
        call(db, "require_approval", pay=declaration)
        register(db, declaration)
    assert limits(db) == expected


def test_a_rate_limit_for_each_key_does_not_split_the_total(db):
    register(db)
    pay(db, 70)
    [warning] = call(db, "require_approval", pay=RATED)["warnings"]
    register(db, RATED)
    assert "remains a total" in warning and shown(db)["budget"]["warning"] == warning
    assert left(db, 30, to="new")


def test_a_call_must_fit_both_budgets(db):
    register(db, BOTH)
    pay(db, 50, "a")
    beyond_key, beyond_total = pay(db, 11, "a"), pay(db, 51, "b")
    assert inbox(db) == {beyond_key: EXCEEDED, beyond_total: EXCEEDED}
    assert (left(db, 10, to="a"), left(db, 50, to="b")) == (True, True)
    assert [one["operation_id"] for one in call(db, "admin_approvals", key="a")["items"]] == [beyond_key]
    decide(db, beyond_key)
    assert (fits(db, 1, to="a"), left(db, 39, to="b")) == (False, True)
    assert [one["used"] for one in shown(db)["budget"]["budgets"]] == [61, 61]


def test_the_lowest_value_of_the_running_pods_applies(db):
    register(db, pod="old")
    register(db, BUDGET | {"budget": 10}, pod="new")
    call(db, "require_approval", pay=BUDGET)
    register(db, pod="old")
    assert (left(db, 10), shown(db)["budget"]["declared_by"]) == (True, "pod new")
    stop_pod(db, "old"), stop_pod(db, "new")
    register(db, {}, pod="other")
    assert left(db, 10)
    register(db, pod="old")
    assert left(db, 100)


def test_the_newest_period_and_selectors_apply_without_alternating(db):
    register(db, {"budget": 3}, pod="old")
    register(db, pod="new")
    register(db, {"budget": 3}, pod="old")
    assert left(db, 100)


def settle(db, result, evidence=None):
    [c] = claim(db, limit=1)
    query = "SELECT outcome FROM @iface@.record_result(%s, %s, %s, %s, %s, '{succeeded}', '{NULL}', %s, %s)"
    owner = db.one("SELECT dispatch_owner FROM @schema@.tool_operations WHERE operation_id = %s", c.operation_id)
    values = (c.operation_id, owner, c.revision, c.attempt, c.request_digest, Jsonb(result), Jsonb(evidence or {}))
    assert db.one(query, *([value] for value in values)) == "recorded"


@pytest.mark.parametrize(
    ("result", "evidence", "cost"),
    [
        ({"cost": 2}, None, 2),
        ({"cost": "80"}, None, 80),
        ({"cost": 0}, None, 0),
        ({"cost": -1}, None, 25),
        ({}, None, 25),
        (None, None, 25),
        ({"$agent": {"result": {"kind": "tool_return", "result": {"cost": 2}}}}, None, 2),
        ({"$agent": {"result": {"kind": "tool_return", "result": {"return_value": {"cost": 2}}}}}, None, 2),
        ({"$agent": {"result": {"cost": 2}}}, None, 2),
        (SEALED, {"budget_of_result": "/cost", "budget_amount": 80}, 80),
        (SEALED, {"budget_of_result": "/other", "budget_amount": 80}, 25),
    ],
)
@pytest.mark.parametrize("swept", [False, True])
def test_a_reported_amount_replaces_the_reservation(db, result, evidence, cost, swept):
    register(db, METERED)
    pay(db, 25)
    settle(db, result, evidence)
    if swept:
        db.sweep()
        assert shown(db)["budget"]["used"] == cost
        assert ("found no amount" in (shown(db)["budget"]["warning"] or "")) == (cost == 25)
    assert left(db, 100 - cost)
    elapse(db, 61)
    assert left(db, 100)


def test_a_call_that_reserves_nothing_waits_once_results_have_exceeded_the_budget(db):
    register(db, METERED)
    pay(db, 0)
    settle(db, {"cost": 101})
    assert not fits(db, 0)


@pytest.mark.cost
def test_costs_do_not_grow_with_queued_calls_or_keys(db):
    def call_beyond_the_budget():
        commit(db, run, intents=[intent(run, f"s{len(costs)}", tool="other_budgeted", body={"to": "one"})])

    def scrape():
        db.sql("SELECT @schema@.with_budgets('[]')")

    costs = []
    for count in (300, 3000):
        neighbour_work.budgeted_calls(db, count)
        neighbour_work.budget_keys(db, count)
        neighbour_work.declare_budget(db, "other_budgeted", key_budget=1)
        db.sql("UPDATE @schema@.budget_accounts SET check_at = now() WHERE tool_name = 'other_budgeted'")
        run = start(db, f"t{count}", tenant="other")
        costs.append([buffers(db, action) for action in (db.sweep, call_beyond_the_budget, scrape)])
        assert len(inbox(db)) == len(costs)
    assert all(large <= 1.5 * small + 20 for small, large in zip(*costs, strict=True)), costs


@pytest.mark.cost
def test_scrapes_share_one_count_of_a_long_queue(db):
    def scrape():
        return db.one("SELECT prepared FROM @iface@.stats()")

    costs = []
    for added in (100, 10_000):
        neighbour_work.budgeted_calls(db, added)
        counted = scrape()
        assert counted == db.one("SELECT count(*) FROM @schema@.tool_operations WHERE status = 'prepared'")
        costs.append(buffers(db, lambda: db.sql("SELECT @schema@.count_operations(clock_timestamp())")))
    assert costs[1] <= costs[0], costs
    neighbour_work.budgeted_calls(db, 100)
    assert scrape() == counted
    db.sql("UPDATE @schema@.wait_counts SET operations_at = operations_at - interval '1 minute'")
    assert scrape() == counted + 100
