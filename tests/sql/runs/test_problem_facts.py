"""The facts behind the findings about pods, failures, holds and budgets."""

import budget_calls
import flow_calls
import pytest
from budget_calls import BY_KEY, override, pay
from verbs import claim, planned, register, said
from workflow_calls import call, commit, declare


def facts(db):
    return call(db, "admin_status", findings=True)["facts"]


def report(db, pod, *problems, ttl_ms=600_000):
    common = {
        "subject": "",
        "severity": "warning",
        "message": "M",
        "advice": "A",
        "detail": "",
        "age_ms": 0,
        "keep_ms": 0,
    }
    listed = [common | problem for problem in problems]
    call(db, "pod_report", pod=pod, version="1", slots={}, uptime_ms=0, ttl_ms=ttl_ms, problems=listed)


def problems(db):
    return [(one["event"], one["pods"], one["subjects"]) for one in facts(db)["pod_problems"]]


def test_a_problem_of_several_pods_is_one_entry_until_the_last_stops_reporting_it(db):
    report(db, "a", {"event": "e", "subject": "orders", "age_ms": 60_000})
    report(db, "b", {"event": "e", "subject": "refunds", "detail": "denied"})
    assert problems(db) == [("e", ["a", "b"], ["orders", "refunds"])]
    assert facts(db)["pod_problems"][0]["detail"] == "denied"
    report(db, "a")
    assert problems(db) == [("e", ["b"], ["refunds"])]
    report(db, "b", {"event": "e", "subject": "refunds"}, ttl_ms=0)
    assert problems(db) == []


def test_a_loss_outlasts_the_restart_of_its_pod_and_is_deleted_when_it_expires(db):
    report(db, "a", {"event": "loss", "keep_ms": 3_600_000}, ttl_ms=0)
    report(db, "a")
    assert problems(db) == [("loss", ["a"], [])]
    db.sql("UPDATE @schema@.pod_problems SET expires_at = expires_at - interval '1 hour'")
    assert problems(db) == []
    report(db, "b")
    assert db.one("SELECT count(*) FROM @schema@.pod_problems") == 0


def fail(db, handler, count):
    declare(db, handler)
    db.submit(*({"task": f"{handler}{n}", "handler": handler} for n in range(count)))
    for run in db.claim("pod"):
        commit(db, run, finish="failed")


def failed_handlers(db, few, most):
    found = db.one("SELECT @schema@.failed_handlers(%s, %s)", few, most)
    return found and {one["handler"]: (one["count"], one["complete"], one["run_id"] is not None) for one in found}


def test_many_failures_of_one_handler_hide_no_other(db):
    fail(db, "rare", 2)
    fail(db, "common", 6)
    assert failed_handlers(db, few=8, most=100) is None
    assert failed_handlers(db, few=3, most=100) == {"common": (6, True, True), "rare": (2, True, True)}
    db.sql("SELECT @schema@.count_rollups(now() - interval '1 min', now())")
    assert failed_handlers(db, few=3, most=4) == {"common": (4, False, True), "rare": (2, False, False)}
    db.retry(task="rare0")
    db.retry(task="rare1")
    assert failed_handlers(db, few=3, most=100) == {"common": (6, True, True)}


def test_the_chart_counts_the_failing_calls_that_the_status_counts(db):
    register(db, "pay")
    _, calls = planned(db, "a", "b")
    for claimed in claim(db, *calls):
        said(db, "record_not_sent", claimed)
    report(db, "a")
    assert call(db, "admin_status")["failing"] == call(db, "admin_activity")["points"][-1]["failing"] == 2


def test_a_tool_that_no_pod_declares_any_more_has_no_worker(db):
    register(db, "pay")
    assert not call(db, "admin_status")["tools"][0]["no_worker"]
    db.sql("UPDATE @schema@.registry SET seen_at = seen_at - interval '91 s'")
    assert call(db, "admin_status")["tools"][0]["no_worker"]


def holds(db):
    return {queue["task_id"]: queue["held_by"] for queue in call(db, "admin_queues")["items"]}


def test_a_queue_names_the_pauses_that_hold_it(db):
    register(db, "pay")
    declare(db)
    planned(db, "a", task="calls")
    db.submit(task="waits")
    assert holds(db) == {"calls": None, "waits": None}
    db.sql("SELECT @iface@.tool_pause('pay', true, 'ann', 'a new contract')")
    db.sql("SELECT @iface@.handler_pause('plan', true, 'bob', 'a bug')")
    assert holds(db) == {
        "calls": "Tool pay is paused for all tenants.",
        "waits": "Handler plan is paused for all tenants.",
    }
    db.sql("SELECT @iface@.tenant_pause('default', true, 'eve', 'unpaid')")
    assert holds(db)["waits"] == "Tenant default is paused by eve: unpaid. Handler plan is paused for all tenants."


@pytest.mark.parametrize(
    ("target", "sentence"),
    [
        ({"key": "a"}, "An override by ann sets key_concurrency to 0 for a key of tenant default: a plan."),
        ({"tenant": "default"}, "An override by ann sets key_concurrency to 0 for tenant default: a plan."),
        ({}, "An override for all tenants sets key_concurrency to 0."),
    ],
)
def test_a_queue_and_its_finding_name_the_override_that_holds_it(db, target, sentence):
    flow_calls.declare(db, {"key_concurrency": 1})
    flow_calls.submit(db, "a1", "a2")
    assert flow_calls.tasks(flow_calls.claim(db)) == ["a1"]
    assert (holds(db), facts(db)["overridden_queues"]) == ({"a2": None}, None)
    override(db, 0, handler="plan", **target)
    assert holds(db) == {"a2": sentence}
    assert facts(db)["overridden_queues"] == {"plan": {"sentence": sentence, "value": 0}}


def fullest(db):
    budget = budget_calls.shown(db)["budget"]
    return budget["used"], budget["limit"]


@pytest.mark.parametrize("target", [{"key": "large"}, {"tenant": "default"}])
def test_a_higher_override_hides_no_full_budget(db, target):
    budget_calls.register(db, BY_KEY)
    override(db, 10_000, tool="pay", **target)
    pay(db, 2000, "large")
    assert fullest(db) == (2000, 10_000)
    db.sql(
        """INSERT INTO @schema@.budget_accounts (account, tool_name, tenant_id, per_key, used, check_at)
           VALUES (gen_random_uuid(), 'pay', 'other', true, 100, 'infinity')"""
    )
    assert fullest(db) == (100, 100)


def test_a_lower_override_is_not_hidden_by_a_larger_account(db):
    budget_calls.register(db, BY_KEY)
    override(db, 10, tool="pay", key="small")
    pay(db, 50, "large")
    pay(db, 9, "small")
    assert fullest(db) == (9, 10)
    accounts = db.one("SELECT @schema@.budget_use('pay', '')")["accounts"]
    assert [(one["used"], one["limit"]) for one in accounts] == [(9, 10), (50, 100)]
