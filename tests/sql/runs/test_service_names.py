"""Which service may declare a name, the work that waits for it, and calls that end its workers."""

import json
import uuid

import pytest
from database import intent, item

PAYOUT = {"kind": "tool", "name": "pay", "setting": "[tool.pay]", "protects": True}


def ask(db, function, **query):
    return db.one(f"SELECT * FROM @iface@.{function}(%s)", json.dumps(query))


def admit(db, service, *tools, owns=True, expects=(), handlers=(), build="1"):
    names = {"handlers": handlers, "tools": tools}
    worker = {"worker": "app", "service": service, "build": build, "waits": []} | names
    report = {"pod": "p", "token": str(uuid.uuid4()), "ttl_ms": 600000, "workers": [worker]}
    return ask(db, "admit_build", **report, declares=names | {"owns": owns}, expects=expects)


def stop_workers(db):
    for table in "pod_builds", "service_declarations":
        db.sql(f"UPDATE @schema@.{table} SET expires_at = now()")


@pytest.mark.parametrize("release", ["deploy", "operator", "earlier defaults"])
def test_a_service_without_workers_keeps_its_names_until_they_are_released(db, release):
    admit(db, "shop", "email")
    stop_workers(db)
    assert admit(db, "crm", "email") == {"service": "shop", "name": "email"}
    if release == "operator":
        assert [ask(db, "admin_release_service", name="shop")["outcome"] for _ in "12"] == ["ok", "missing"]
    else:
        admit(db, "shop", "other" if release == "deploy" else "email", owns=release == "deploy")
        stop_workers(db)
    assert admit(db, "crm", "email") == {}


def test_a_move_admits_only_its_two_services_and_its_name(db):
    admit(db, "shop", "email", "pay")
    moves = [{"to": "crm", "name": "mail"}, {"to": "two words"}, {"to": "shop"}, {"to": "crm", "name": "email"}]
    outcomes = [ask(db, "admin_move_names", **{"from": "shop"} | move)["outcome"] for move in moves]
    assert outcomes == ["missing", "invalid", "invalid", "ok"]
    assert [admit(db, service, "email").get("name") for service in ("crm", "shop", "third")] == [None, None, "email"]
    assert admit(db, "crm", "pay")["name"] == "pay"


@pytest.mark.parametrize("service", ["shop", ""])
def test_only_a_new_build_of_the_same_application_is_refused_for_a_dropped_name(db, service):
    admit(db, service, "email")
    admit(db, service, "email", "pay")
    assert admit(db, service, "email", expects=[PAYOUT]) == {}
    stop_workers(db)
    assert admit(db, service, "email", "wire", expects=[PAYOUT]) == {"dropped": PAYOUT}
    assert admit(db, service and "crm", "lead", expects=[PAYOUT]) == {}
    assert db.one("SELECT @schema@.undeclared(%s)", json.dumps([PAYOUT])) == []
    assert admit(db, service, "email", "wire", expects=[PAYOUT | {"protects": False}]) == {}
    assert db.one("SELECT @schema@.undeclared(%s)", json.dumps([PAYOUT])) == [
        "[tool.pay]: no build declares the tool pay"
    ]


def test_a_protected_name_may_be_dropped_once_another_service_has_it(db):
    admit(db, "shop", "email", "pay")
    ask(db, "admin_move_names", **{"from": "shop", "to": "billing"})
    admit(db, "billing", "pay")
    assert admit(db, "shop", "email", expects=[PAYOUT]) == {}


def lose_claim(db):
    db.sql("UPDATE @schema@.tool_operations SET dispatch_until = now()")
    db.sweep()


def end_backoff(db):
    db.sql("UPDATE @schema@.tool_operations SET not_before = now() WHERE not_before IS NOT NULL")


def test_the_gauge_follows_a_run_its_call_its_lookup_and_its_undo(db):
    def work():
        return {service: n for service, n in ask(db, "admin_health")["service_work"].items() if n}

    assert [admit(db, "shop", handlers=["h"]), admit(db, "bank", "pay"), admit(db, "refunds", "refund"), work()] == [
        {}
    ] * 4
    owner, [run] = f"p/{uuid.uuid4()}/{uuid.uuid4()}", db.submit(task="t", handler="h")
    assert work() == {"shop": 1}
    [held] = db.acquire(owner, run.run_id)
    undo = {"on_cancel": "compensate", "compensate_tool": "refund"}
    db.commit(item(held, owner, intents=[intent(held, "s", capability="query", declaration=undo)]))
    assert work() == {"shop": 1, "bank": 1}
    db.dispatch("d/1")
    db.cancel(task="t")
    assert work() == {"shop": 1, "bank": 1}
    db.expire(run.run_id)
    lose_claim(db)
    db.sql("UPDATE @schema@.tool_operations SET not_before = now() + interval '1 hour'")
    assert work() == {}
    end_backoff(db)
    assert work() == {"bank": 1}
    db.sql("UPDATE @schema@.tool_operations SET status = 'succeeded', result = '1', revision = revision + 1")
    assert work() == {"refunds": 1}


def test_the_gauge_counts_a_declared_schedule_shortly_before_it_is_due(db):
    admit(db, "shop", handlers=["h"])
    db.sql("SELECT @iface@.register('{handler}', '{h}', '{1}', ARRAY[jsonb '{}'], 'p')")
    schedule = {"digest": "1", "handler": "h", "tenant": "default", "cron": "0 0 1 1 *", "input": {}}
    pod = {"pod": "p", "version": "1", "uptime_ms": 1, "ttl_ms": 1, "token": str(uuid.uuid4())}
    ask(db, "pod_report", **pod, slots={"h": 1}, schedules={"h": schedule})
    for ahead, work in ("1 hour", 0), ("30 s", 1):
        db.sql("UPDATE @schema@.schedules SET next_at = now() + %s::interval", ahead)
        assert ask(db, "admin_health")["service_work"] == {"shop": work}


def test_a_keyed_call_that_is_lost_five_times_waits_for_another_build(db):
    def resent():
        end_backoff(db)
        return len(db.dispatch("d/1", verb="claim_unknown"))

    admit(db, "shop", "pay")
    stop_workers(db)
    [held] = db.acquire("a/1", db.submit(task="t")[0].run_id)
    db.sql("UPDATE @schema@.agent_runs SET max_attempts = @schema@.no_attempt_limit()")
    keyed = {"capability": "idempotency_key", "declaration": {"kind": "worker", "retention_ms": 86400000}}
    db.commit(item(held, "a/1", intents=[intent(held, "s", **keyed)]))
    db.dispatch("d/1")
    assert [lose_claim(db) or resent() for _ in range(5)] == [1, 1, 1, 1, 0]
    admit(db, "shop", "pay")
    assert resent() == 0
    admit(db, "shop", "pay", build="2")
    assert resent() == 1
