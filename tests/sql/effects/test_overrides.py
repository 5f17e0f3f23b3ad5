"""Overrides of budgets and of key_concurrency."""

from functools import partial

import flow_calls
import psycopg
import pytest
from budget_calls import BUDGET, BY_KEY, fits, left, override, pay, register, shown
from flow_calls import claim, declare, submit, tasks
from retention_calls import race
from workflow_calls import call, commit


def remove(db, **target):
    return call(db, "admin_remove_override", **target)["outcome"]


def end_timed_overrides(db):
    db.sql("UPDATE @schema@.limit_overrides SET until = now() WHERE until < 'infinity'")
    db.sql("UPDATE @schema@.limit_overrides SET apply_at = now() WHERE apply_at IS NOT NULL")


def test_the_narrowest_override_applies(db):
    register(db, BY_KEY)
    targets = [(300, {}), (20, {"tenant": "default"}), (500, {"key": "a"})]
    for value, target in targets:
        override(db, value, tool="pay", **target)
        register(db, BY_KEY | {"budget": 50})
        assert left(db, value, to="a")
    override(db, 7, tool="pay", tenant="other", key="b")
    assert left(db, 20, to="b")
    for value, target in reversed(targets):
        assert left(db, value, to="a")
        assert [remove(db, tool="pay", **target) for _ in range(2)] == ["ok", "missing"]
    assert left(db, 50, to="a")


def test_zero_admits_nothing_until_its_time(db):
    register(db)
    override(db, 0, tool="pay", for_ms=60000)
    assert (fits(db, 0), shown(db)["budget"]["limit"]) == (False, 0)
    end_timed_overrides(db)
    assert (left(db, 100), call(db, "admin_overrides")["items"]) == (True, [])


def test_what_a_key_has_left(db):
    register(db, BY_KEY | {"key_budget": 60})
    pay(db, 45.5, "a"), pay(db, 10, "b")
    override(db, 200, tool="pay", total=True)
    override(db, 50, tool="pay", key="a")
    total, own = call(db, "admin_limits", tool="pay", key="a")["items"]
    assert [(one["kind"], one["declared"], one["limit"], one["remaining"]) for one in (total, own)] == [
        ("total_budget", 100, 200, 144.5),
        ("key_budget", 60, 50, 4.5),
    ]
    assert "reason" not in total["override"] and own["override"]["reason"] == "a plan"
    assert call(db, "admin_limits", tool="pay")["items"][1]["remaining"] is None
    assert call(db, "admin_limits", tool="mail")["items"] == []


def test_the_list_has_pages_and_no_text_of_a_key(db):
    register(db, BY_KEY)
    ids = [override(db, 1, tool="pay", key=f"secret-{n}")["override"]["id"] for n in range(3)]
    first = call(db, "admin_overrides", limit=2)
    rest = call(db, "admin_overrides", limit=2, cursor=first["next_cursor"])
    assert ([one["id"] for one in first["items"] + rest["items"]], rest["next_cursor"]) == (ids, None)
    assert [one["id"] for one in call(db, "admin_overrides", key="secret-1")["items"]] == [ids[1]]
    assert "secret" not in db.one("SELECT string_agg(o::text, '') FROM @schema@.limit_overrides o")
    assert (remove(db, id=ids[0]), call(db, "admin_overrides", tenant="other")["items"]) == ("ok", [])


def test_no_deploy_or_lift_switches_an_override_off(db):
    register(db, BY_KEY)
    override(db, 0, tool="pay", key="a")
    for declaration in BUDGET, {}:
        register(db, declaration)
        assert not fits(db, 1, to="a")
    assert "overrides" in call(db, "admin_lift_approval", tool="pay")["detail"]
    remove(db, tool="pay", key="a")
    assert call(db, "admin_lift_approval", tool="pay")["outcome"] == "ok"


def test_an_override_that_could_not_apply_is_refused(db):
    register(db)
    declare(db)
    targets = {"tool": "mail"}, {"handler": "plan"}, {"tool": "pay", "key": "a"}
    assert [override(db, 1, **target)["outcome"] for target in targets] == ["missing", "missing", "not_allowed"]
    wrong = [(-1, {}), (1.5, {}), (2**53, {}), (1, {"handler": "plan"}), (1, {"for_ms": 0}), (1, {"tenant": ""})]
    for value, more in wrong:
        with pytest.raises(psycopg.errors.InvalidParameterValue):
            override(db, value, tool="pay", **more)


@pytest.mark.parametrize("target", [{"key": "a"}, {"tenant": "default"}, {}], ids=str)
def test_an_override_of_key_concurrency_reaches_a_waiting_queue(db, target):
    declare(db, {"key_concurrency": 1})
    submit(db, *(f"a{n}" for n in range(5)))
    claim(db, 0)
    db.sql("UPDATE @schema@.flow_keys SET limit_key = NULL")  # as release 0.8.0 has stored it
    override(db, 0, handler="plan", for_ms=60000, **target)
    assert claim(db) == []
    end_timed_overrides(db)
    assert tasks(claim(db)) == ["a0"]
    override(db, 3, handler="plan", **target)
    second, _ = claim(db)
    [state] = call(db, "admin_limits", handler="plan", key="a")["items"]
    assert (state["limit"], state["used"], state["remaining"]) == (3, 3, 0)
    assert remove(db, handler="plan", **target) == "ok"
    commit(db, second, finish="succeeded")
    assert (claim(db), db.one("SELECT count(*) FROM @schema@.limit_overrides")) == ([], 0)


def test_an_override_keeps_key_concurrency_when_the_option_is_removed(db):
    declare(db, {"key_concurrency": 1})
    override(db, 0, handler="plan", key="a")
    declare(db)
    flow_calls.elapse(db, 1)
    claim(db)
    submit(db, "a0", "a1", "b0")
    db.submit(task="keyless", input={})
    assert tasks(claim(db)) == ["b0", "keyless"]
    remove(db, handler="plan", key="a")
    assert tasks(claim(db)) == ["a0", "a1"]
    assert not db.one("SELECT enabled FROM @schema@.flow_policies")


def test_an_override_says_what_it_replaces(db):
    register(db, BY_KEY)
    assert override(db, 7, tool="pay", dry_run=True)["replaced"] == "the declared value 100"
    assert override(db, 1, tool="pay")["replaced"] == "the declared value 100"
    timed = override(db, 2, tool="pay", tenant="default", until="2999-01-01T10:00:00+01:00")
    assert timed["replaced"] == "the override 1 for all tenants, set by ann"
    assert [override(db, 3, tool="pay", key="a")["replaced"] for _ in range(2)] == [
        "the override 2 for tenant default until 2999-01-01 09:00:00+00, set by ann",
        "the override 3 for this key, set by ann",
    ]


def test_an_override_warns_of_a_tenant_or_key_that_is_not_known(db):
    register(db, BY_KEY)
    pay(db, 1, to="a")
    known = [{}, {"tenant": "default"}, {"key": "a"}]
    assert [override(db, 1, tool="pay", **target)["warning"] for target in known] == [None] * 3
    assert override(db, 1, tool="pay", tenant="acme")["warning"] == "the tenant acme has no tasks or schedules"
    assert override(db, 1, tool="pay", key="A")["warning"].startswith("no call of tenant default with this key")


def test_an_override_of_a_handler_warns_of_a_key_without_runs(db):
    declare(db, {"key_concurrency": 1})
    submit(db, "a1")
    claim(db)
    known, unknown = (override(db, 2, handler="plan", key=key) for key in "ab")
    assert (known["replaced"], known["warning"]) == ("the declared value 1", None)
    assert unknown["warning"] == "no known run of tenant default has this key"


def expecting(db, **target):
    return target | {"expect": override(db, 0, dry_run=True, **target)["expect"]}


def test_an_override_needs_the_scope_and_value_of_its_preview(db):
    register(db, BY_KEY)
    seen = expecting(db, tool="pay", key="a")
    assert override(db, 0, **seen | {"key": None})["outcome"] == "stale"
    override(db, 7, tool="pay")
    refused = override(db, 0, **seen)
    assert refused["outcome"] == "stale" and "it is now the override 7 for all tenants" in refused["detail"]
    for value in 8, 9:
        seen = expecting(db, tool="pay", key="a")
        assert [override(db, value, **seen)["outcome"] for _ in range(2)] == ["ok", "stale"]
    assert [one["value"] for one in call(db, "admin_overrides")["items"]] == [7, 9]


def test_one_of_two_overrides_with_the_same_preview_wins(db):
    register(db)
    for value in 1, 2:  # the first inserts the row
        seen = expecting(db, tool="pay")
        results = race(db, partial(override, value=value, **seen), partial(override, value=50, **seen))
        assert [result["outcome"] for result in results] == ["ok", "stale"]


def test_a_removal_spares_an_override_that_was_replaced(db):
    register(db)
    old, new = (override(db, value, tool="pay")["override"] for value in (1, 2))
    assert [remove(db, id=one["id"], if_set_at=one["set_at"]) for one in (old, new)] == ["stale", "ok"]
