"""A filter that names nothing is reported, and a caller of one tenant learns nothing of the others."""

import uuid

import pytest
from database import intent
from neighbour_work import buffers, multiply
from workflow_calls import call, claim, commit, declare, define


def unmatched(db, of=None, one_tenant=False, **filters):
    found = call(db, "admin_lookup", filter=filters, list=of, one_tenant=one_tenant)["unmatched"]
    return [one["field"] for one in found]


@pytest.fixture
def names(db):
    """The names of a run of the tenant acme."""
    declare(db)
    db.sql("SELECT @iface@.register('{tool}', '{pay}', '{d}', '{NULL}', 'pod')")
    db.submit(task="t", tenant="acme", labels={"customer": "7"}, concurrency_key="k")
    [run] = claim(db)
    commit(db, run, intents=[intent(run, "pay", tool="pay")])
    return {"handler": "plan", "tool": "pay", "label": "customer=7", "task": "t", "key": "k", "run": str(run.run_id)}


def test_each_kind_of_name_is_looked_up(db, names):
    worker = {"worker": "app", "build": "b1", "handlers": ["plan"], "tools": [], "waits": []}
    call(db, "build_report", pod="pod", token=str(uuid.uuid4()), ttl_ms=60000, workers=[worker])
    define(db, tenant="new")
    for field, name in (names | {"tenant": "acme", "build": "b1", "parent": names["run"]}).items():
        assert (unmatched(db, **{field: name}), unmatched(db, **{field: name + "%s"})) == ([], [field])
    assert unmatched(db, label=["customer", "client", "customer=8"], tenant="new") == ["label"] * 2
    assert len(unmatched(db, label=list("abcde"))) == 3
    assert [unmatched(db, "queues", name=name) for name in ("plan", "pay", "pat")] == [[], [], ["name"]]


def test_the_names_of_signals_and_events_are_looked_up(db, names):
    db.sql("INSERT INTO @schema@.signals (tenant_id, task_id, signal_id, name) VALUES ('acme', 't', 's', 'go')")
    db.sql("INSERT INTO @schema@.unclaimed_events VALUES (now(), 1, 'acme', 'paid@7', 's', NULL, now())")
    assert unmatched(db, "signals", name="go") == unmatched(db, "events", name="paid", key="7") == []
    assert unmatched(db, "signals", name="og") + unmatched(db, "events", name="go", key="k") == ["name", "key", "name"]
    assert unmatched(db, "signals", task="t") == ["task"], "a mailbox is that of the default tenant"


def test_the_names_of_another_tenant_look_like_any_unknown_name(db, names):
    db.submit(task="own", tenant="beta", handler="other")
    for field, name in names.items():
        assert unmatched(db, one_tenant=True, tenant="acme", **{field: name}) == []
        assert unmatched(db, one_tenant=True, tenant="beta", **{field: name}) == [field]


@pytest.mark.cost
def test_the_search_does_not_grow_with_the_runs(db, names):
    def cost():
        return sum(
            buffers(db, lambda field=field, one=one: unmatched(db, one_tenant=one, tenant="acme", **{field: "x"}))
            for field in names
            for one in (False, True)
        )

    db.sql("CREATE OR REPLACE FUNCTION @schema@.name_sample() RETURNS integer LANGUAGE sql IMMUTABLE RETURN 20")
    multiply(db, db.submit(task="few", tenant="acme")[0].run_id, 100)
    cost()  # plans the statements
    few = cost()
    multiply(db, db.submit(task="many", tenant="acme")[0].run_id, 3000)
    assert cost() < 1.6 * few
