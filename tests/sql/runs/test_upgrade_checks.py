"""What `holdfast migrate` refuses or lists before an upgrade. tests/upgrade runs the same on earlier schemas."""

import pytest
from database import intent, item
from psycopg.types.json import Jsonb
from retention_calls import call, start
from verbs import signal
from workflow_calls import commit, declare, define


def changes(db, version=95):
    return {row.subject: row.names for row in db.sql("SELECT * FROM @schema@.changes_of_0_10(%s)", version)}


def listed(db, version):
    return [row.names for row in db.sql("SELECT * FROM @schema@.upgrade_changes(%s)", version)]


def declare_tool(db, name, **declaration):
    db.sql("SELECT @iface@.register('{tool}', %s, '{d}', %s, 'pod')", [name], [Jsonb(declaration)])


def test_versions_are_compared_as_numbers(db):
    for version in ("0.2.0", "0.8.12", "0.9.0", "0.10.0", "0.10.0-rc1", "1.0.0"):
        call(db, "pod_report", pod=f"p{version}", version=version, slots={}, uptime_ms=0, ttl_ms=60000)
    call(db, "pod_report", pod="stopped", version="0.8.0", slots={}, uptime_ms=0, ttl_ms=-1000)
    assert call(db, "admin_status")["outdated_pods"] == ["p0.2.0 (0.2.0)", "p0.8.12 (0.8.12)", "p0.9.0 (0.9.0)"]


def test_handlers_and_tools_with_earlier_defaults_are_listed(db):
    declare(db, "plan", kind="plan", defaults=None)
    for name, defaults in (("b", None), ("a", "0.5"), ("c", "0.6"), ("d", "0.7")):
        declare(db, name, kind="worker", defaults=defaults)
        declare_tool(db, name, defaults=defaults)
    assert changes(db) == {
        f"{kind} with the behaviour of {release}": names
        for kind in ("handlers", "tools")
        for release, names in (("0.5", ["a", "b"]), ("0.6", ["c"]))
    }
    assert listed(db, 95) == list(changes(db).values())
    assert listed(db, 96) == []


def test_the_former_limit_of_the_tasks_topic_is_listed(db):
    declare(db, kind="worker", defaults="0.7")
    assert changes(db) == {}
    assert list(changes(db, version=82).values()) == [["tasks"]]


def test_exec_handlers_are_listed_if_signals_are_in_use(db):
    declare(db, kind="exec", defaults="0.7")
    start(db, "t")
    assert changes(db) == {}
    signal(db, task="t", signal_id="s", name="go")
    assert list(changes(db).values()) == [["plan"]]


def test_declared_schedules_that_allow_overlap_are_listed(db):
    declare(db)
    for name, overlap in (("declared", "allow"), ("queued", "queue"), ("stored", "allow")):
        define(db, name=name, overlap=overlap)
    db.sql("UPDATE @schema@.schedules SET declared_until = now() WHERE name <> 'stored'")
    assert list(changes(db).values()) == [["declared"]]


def test_tools_that_can_block_a_rollback_are_listed_if_rollbacks_are_in_use(db):
    declare_tool(db, "ship")
    declare_tool(db, "charge", compensate_tool="refund")
    declare_tool(db, "mail", notice=True)
    declare(db, rollback_on="never")
    assert listed(db, 102) == []
    declare(db, "order", rollback_on="failure")
    assert listed(db, 102) == [["ship"]]
    assert listed(db, 104) == []


def test_repeatable_tools_and_schedules_that_drop_missed_times_are_listed(db):
    declare(db)
    declare_tool(db, "set_price", capability="safe_to_repeat")
    for name, missed in (("declared", "latest"), ("all", "all"), ("stored", "latest")):
        define(db, name=name, missed=missed)
    db.sql("UPDATE @schema@.schedules SET declared_until = now() WHERE name <> 'stored'")
    assert listed(db, 102) == [["set_price"], ["declared"]]


def test_the_tools_that_plans_of_tenants_have_called_are_listed(db):
    declare(db)
    senders = {"release": ("acme", "acme.tasks/0/1"), "enqueued": ("acme", "sql:app"), "own": ("default", "tasks/0/1")}
    for tool, (tenant, source) in senders.items():
        db.submit(task=tool, tenant=tenant, source=source)
        [run] = db.claim("pod")
        commit(db, run, intents=[intent(run, "a", tool=tool)])
    assert listed(db, 102) == [["release"]]


def test_the_topics_of_sources_are_listed(db):
    call(db, "declare_sources", topics=["shop.orders"])
    assert listed(db, 102) == [["shop.orders"]]


@pytest.mark.parametrize("work", ["none", "finished", "ready", "leased", "parked", "call"])
def test_a_name_that_no_pod_declares_is_listed_only_with_open_work(db, work):
    declare(db, kind="worker", defaults=None)
    declare_tool(db, "mail")
    if work == "ready":
        db.submit(task="t")
    elif work != "none":
        run = start(db)
    if work == "finished":
        db.commit(item(run, "pod", finish="succeeded"))
    elif work == "parked":
        db.commit(item(run, "pod", wait_mode="none", wait_signal="go"))
    elif work == "call":
        commit(db, run, intents=[intent(run, "mail", tool="mail")])
    db.sql("UPDATE @schema@.registry SET seen_at = now() - interval '25 hours'")
    expected = {"none": [], "finished": [], "call": [["plan"], ["mail"]]}.get(work, [["plan"]])
    assert list(changes(db).values()) == expected
