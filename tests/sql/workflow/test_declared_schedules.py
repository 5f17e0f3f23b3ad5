"""Schedules that handlers declare, through deploys and rollbacks."""

import hashlib
import json
import random
from datetime import UTC, datetime

import pytest
from workflow_calls import call, commit, declare, define, drain, utc

YEAR = datetime.now(UTC).year


@pytest.fixture(autouse=True)
def handler(db):
    declare(db)


def report(db, pod, cron=None, slots=("plan",), ttl_ms=600_000, name="plan", schedules=(), **options):
    options["handler"] = slots and slots[0]
    spec = {"tenant": "default", "cron": cron, "time_zone": "UTC", "input": {}, "missed": "all", "overlap": "allow"}
    spec |= options
    schedules = {name: spec | {"digest": str(spec)}} if cron else dict(schedules)
    identity = {"pod": pod, "token": hashlib.sha256(pod.encode()).hexdigest()[:36], "version": "test", "uptime_ms": 0}
    reply = call(db, "pod_report", **identity, slots=dict.fromkeys(slots, 1), ttl_ms=ttl_ms, schedules=schedules)
    return reply.get("schedule_errors")


def stop(db, pod):
    report(db, pod, slots=(), ttl_ms=0)


def listed(db, field="cron"):
    return [row.schedule[field] for row in db.sql("SELECT schedule FROM @iface@.schedule_list()")]


def control(db, action):
    return db.one("SELECT outcome FROM @iface@.schedule_control('default', 'plan', %s)", action)


def fall_behind(db, years=2):
    db.sql("UPDATE @schema@.schedules SET next_at = %s", utc(f"{YEAR - years + 1}-01-01"))


def fired(db):
    drain(db)
    return [int(row.task_id[14:18]) for row in db.sql("SELECT task_id FROM @schema@.agent_runs ORDER BY 1")]


def test_a_declaration_stays_in_force_while_a_pod_has_it(db):
    rng, pods, current = random.Random(41), {}, None
    for number in range(60):
        if pods and rng.random() < 0.5:
            stop(db, gone := rng.choice(list(pods)))
            del pods[gone]
        else:
            pods[f"p{number}"] = rng.choice([None, "@yearly", "0 0 29 2 *", "0 1 29 2 *"])
        for pod in rng.sample(list(pods), len(pods)):
            report(db, pod, pods[pod])
        declared = set(pods.values()) - {None}
        [found] = listed(db) or [None]
        assert found in ({current} if current in declared or not pods else declared or {None})
        current = found


@pytest.mark.parametrize("cron", [None, "0 0 29 2 *"])
def test_due_times_fire_before_a_change_or_removal(db, cron):
    report(db, "old", "@yearly")
    fall_behind(db)
    stop(db, "old")
    report(db, "new", cron)
    assert fired(db) == [YEAR - 1, YEAR]
    report(db, "new", cron)
    assert (listed(db), fired(db)) == ([cron] if cron else [], [YEAR - 1, YEAR])


def test_the_new_expression_starts_where_the_old_one_ended(db):
    report(db, "old", "0 0,1 29 2 *")
    stop(db, "old")
    db.sql("UPDATE @schema@.declared_schedules SET ends_at = %s", utc(f"{YEAR - 1}-01-01"))
    report(db, "new", "@yearly")
    assert fired(db) == [YEAR]


@pytest.mark.parametrize("slots", [["another"], ["plan"]], ids=["no handler", "no declaration"])
def test_times_wait_for_the_declaring_pod_to_return(db, slots):
    report(db, "a", "@yearly", ttl_ms=0)
    fall_behind(db)
    db.sql("UPDATE @schema@.schedules SET declared_until = next_at - interval '1 day'")
    assert (listed(db, "suspended"), fired(db)) == ([True], [])
    report(db, "other", slots=slots)
    assert fired(db) == []
    report(db, "b", "@yearly")
    assert (listed(db, "suspended"), fired(db)) == ([False], [YEAR - 1, YEAR])


def test_a_pause_survives_changes_and_a_rollback(db):
    report(db, "a", "@yearly")
    assert (control(db, "delete"), define(db, name="plan").outcome, control(db, "pause")) == (
        "invalid",
        "invalid",
        "ok",
    )
    for cron in "@monthly", None, "@yearly":
        report(db, "a", cron)
        assert listed(db, "paused") == ([True] if cron else [])


def test_an_operators_schedule_is_kept_until_it_is_deleted(db):
    define(db, name="plan")
    fall_behind(db)
    assert "delete it" in report(db, "a", "@yearly")["plan"]
    assert (listed(db, "declared"), control(db, "delete")) == ([False], "ok")
    assert report(db, "a", "@yearly") is None
    assert (listed(db, "declared"), fired(db)) == ([True], [YEAR - 1, YEAR])


def test_an_invalid_declaration_is_reported_and_keeps_the_previous_one(db):
    problems = "SELECT error FROM @iface@.workflow_problems()"
    for kept in [], [False]:
        assert "unknown time zone" in report(db, "a", "@yearly", time_zone="Europe/Berln")["plan"]
        assert "Europe/Berln" in db.one(problems)
        assert listed(db, "suspended") == kept
        assert report(db, "a", "@yearly") is None
        assert db.sql(problems) == []


@pytest.mark.parametrize(
    ("old", "new", "zone", "last", "pending", "moved"),
    [
        ("0 9 * * *", "0 23 * * *", "UTC", "06T09", "07T09", "07T23"),
        ("0 23 * * *", "0 9 * * *", "UTC", "05T23", "06T23", "06T09"),
        ("0 10 * * *", "0 11 * * mon-fri", "UTC", "05T10", "06T10", "06T11"),
        ("0 9,21 * * *", "0 10,22 * * *", "UTC", "06T09", "06T21", "06T22"),
        ("0 * * * *", "45 * * * *", "UTC", "06T09", "06T10", "06T10:45"),
        ("0 9 * * mon", "0 9 * * sun", "UTC", "04T09", "11T09", "17T09"),
        ("0 9 20 * *", "0 9 2 * *", "UTC", None, "20T09", "02T09"),
        ("0 9 * * *", "0 9 * * *", "America/New_York", "06T09", "07T09", "07T14"),
        ("0 10 * * *", "0 10 * * *", "Europe/Berlin", "05T10", "06T10", "06T09"),
        ("0 23 * * *", "0 0 * * *", "Europe/Berlin", "05T23", "06T23", "06T23"),
        ("0 9 * * *", "0 9 * * *", "Pacific/Tarawa", "06T09", "07T09", "06T21"),
        ("0 9 * * *", "0 10 * * *", "UTC", None, "07T09", None),  # it was created after today's time
        ("0 9 * * mon", "0 10 * * *", "UTC", "04T09", "11T09", None),
        ("0 9 * * *", "0 * * * *", "UTC", "06T09", "07T09", None),
    ],
)
def test_a_change_moves_the_next_firing_and_a_rollback_moves_it_back(db, old, new, zone, last, pending, moved):
    def at(time):
        return time and utc(f"2027-01-{time}")

    def move(cron, time_zone, next_at, *to):
        row = {"cron": cron, "time_zone": time_zone, "next_at": at(next_at), "last_at": at(last)}
        query = "SELECT @schema@.cron_moved(jsonb_populate_record(NULL::@schema@.schedules, %s), %s, %s, %s)"
        return db.one(query, json.dumps(row, default=str), *to, at("06T09:30"))  # a Wednesday

    assert move(old, "UTC", pending, new, zone) == at(moved)
    assert not moved or move(new, zone, moved, old, "UTC") == at(pending)


@pytest.mark.parametrize("missed", ["latest", "all", "skip"])
def test_a_period_fires_once_through_deploys_rollbacks_and_pauses(db, missed):
    early, late = "0 0 1 1 *", "59 59 23 31 12 *"
    report(db, "old", late, missed=missed)
    report(db, "new", early, missed=missed)
    assert fired(db) == []
    stop(db, "old")
    report(db, "new", early, missed=missed)
    assert fired(db) == [YEAR]
    rng = random.Random(missed)
    for _ in range(25):
        report(db, "new", rng.choice([early, late, "0 1 1 1 *", None]), missed=missed)
        control(db, rng.choice(["pause", "resume"]))
        assert {time[:4] for time in listed(db, "next_at") if time} <= {str(YEAR + 1)}
    assert fired(db) == [YEAR]


def test_a_new_tenant_continues_the_schedule_after_the_rollout(db):
    report(db, "old", "@yearly")
    fall_behind(db)
    report(db, "new", "@yearly", tenant="acme")
    assert db.one("SELECT array_agg(tenant_id) FROM @schema@.schedules") == ["default"]
    stop(db, "old")
    db.sql("UPDATE @schema@.schedules SET declared_until = next_at + interval '1 day'")
    for _ in range(2):
        report(db, "new", "@yearly", tenant="acme")
        drain(db)
    assert fired(db) == [YEAR - 1, YEAR]
    assert db.one("SELECT array_agg(tenant_id ORDER BY task_id) FROM @schema@.agent_runs") == ["default", "acme"]
    report(db, "new", "@yearly")
    assert (fired(db), control(db, "pause")) == ([YEAR - 1, YEAR], "ok")
    report(db, "new", "@yearly", tenant="acme")
    assert db.one("SELECT array_agg(tenant_id) FROM @schema@.schedules WHERE next_at IS NULL") == ["acme"]


@pytest.mark.parametrize("change", [{"tenant": "acme"}, {"name": "other"}, {"cron": "@monthly"}, {"cron": None}])
def test_kept_times_outlast_a_deploy_and_its_rollback(db, change):
    declared = {"cron": "@yearly", "missed": "keep"}
    report(db, "a", **declared)
    fall_behind(db, 3)
    drain(db)
    [kept] = listed(db, "missed_times")
    assert kept["count"] == 2
    report(db, "a", **declared | change)
    assert all(times == kept for times in listed(db, "missed_times"))
    report(db, "a", **declared)
    assert listed(db, "missed_times") == [kept]


def test_a_renamed_handler_continues_its_schedule(db):
    declare(db, "renamed")
    versions = [{}, {"slots": ["renamed"], "renamed_from": "plan"}, {"slots": ["renamed"], "name": "renamed"}]
    report(db, "0", "@yearly")
    control(db, "pause")
    for old, new in (0, 1), (1, 2), (2, 1), (1, 0), (0, 1):
        for version in versions[old], versions[new]:
            assert report(db, str(new), "@yearly", **versions[new]) is None
            assert listed(db, "handler") == version.get("slots", ["plan"])
            assert (listed(db, "name"), listed(db, "paused")) == ([version.get("name", "plan")], [True])
            stop(db, str(old))
    report(db, "1", slots=["renamed"])
    assert listed(db) == []


@pytest.mark.parametrize("change", [{"tenant": "acme"}, {"name": "other"}])
@pytest.mark.parametrize(("overlap", "queued"), [("skip", 0), ("queue", 2)])
def test_runs_do_not_overlap_those_of_the_former_schedule(db, change, overlap, queued):
    report(db, "a", "@yearly", overlap=overlap)
    fall_behind(db, 1)
    drain(db)
    runs = db.claim("pod", 10)
    report(db, "a", "@yearly", overlap=overlap, **change)
    fall_behind(db)
    for _ in range(1 + queued):
        drain(db)
        assert len(runs) == 1 and db.claim("pod", 10) == []
        commit(db, *runs, finish="succeeded")
        drain(db)
        runs = db.claim("pod", 10)
    assert runs == []


def test_a_rollback_during_a_handover_restores_the_handler(db):
    declare(db, "renamed")
    report(db, "old", "@yearly")
    fall_behind(db)
    report(db, "old", "@monthly", ["renamed"], renamed_from="plan")
    assert (listed(db), listed(db, "handler")) == (["@yearly"], ["renamed"])
    report(db, "old", "@yearly")
    assert listed(db, "handler") == ["plan"]


@pytest.mark.parametrize("tenant", ["default", "acme"])
def test_a_name_stays_with_its_handler(db, tenant):
    declare(db, "other")
    report(db, "a", "@yearly")
    fall_behind(db)
    rng = random.Random(tenant)
    for _ in range(20):
        report(db, "a", *rng.choice([("@yearly",), (None,), (None, (), 0)]))
        assert "another schedule_name" in report(db, "b", "@monthly", ["other"], tenant=tenant)["other"]
        assert 'handler "other"' in db.one("SELECT error FROM @iface@.workflow_problems()")
        assert "other" not in listed(db, "handler")
        drain(db)
    assert report(db, "a", "@yearly") is None
    assert (listed(db, "handler"), fired(db)) == (["plan"], [YEAR - 1, YEAR])


@pytest.mark.parametrize("slots", [["renamed"], ["renamed", "plan"]])
@pytest.mark.parametrize(
    ("mistake", "advice"),
    [
        ({}, "schedule_renamed_from = plan"),
        ({"renamed_from": "pan"}, "schedule_renamed_from = plan"),
        ({"renamed_from": "plan", "name": "new"}, 'must stay "plan"'),
    ],
)
def test_times_wait_until_a_refused_rename_is_corrected(db, slots, mistake, advice):
    declare(db, "renamed")
    report(db, "old", "@yearly", ttl_ms=0)
    fall_behind(db)
    db.sql("UPDATE @schema@.schedules SET declared_until = next_at - interval '1 day'")
    assert advice in report(db, "new", "@yearly", slots, **mistake)["renamed"]
    assert advice in db.one("SELECT error FROM @iface@.workflow_problems()")
    assert (listed(db, "suspended"), fired(db)) == ([True], [])
    for options in {"renamed_from": "plan"}, {}:
        assert report(db, "new", "@yearly", slots, **options) is None
        assert (listed(db, "handler"), fired(db)) == (["renamed"], [YEAR - 1, YEAR])


@pytest.mark.parametrize("first", [{"name": "new"}, {"slots": ["renamed"], "renamed_from": "plan"}])
def test_a_rollback_of_both_names_starts_no_second_schedule(db, first):
    declare(db, "renamed")
    for version in {}, first, {"name": "new", "slots": ["renamed"], "renamed_from": "plan"}:
        assert report(db, "a", "@yearly", **version) is None
    assert 'must stay "new"' in report(db, "b", "@yearly")["plan"]
    assert listed(db, "name") == ["new"]
    stop(db, "a")
    assert db.one("SELECT outcome FROM @iface@.schedule_control('default', 'new', 'delete')") == "ok"
    assert (report(db, "b", "@yearly"), listed(db, "name")) == (None, ["plan"])


def test_a_refusal_leaves_the_pods_other_schedules_alone(db):
    declare(db, "other")
    report(db, "a", "@yearly")
    spec = {"tenant": "default", "cron": "@yearly", "time_zone": "UTC", "input": {}, "digest": "new"}
    schedules = {"moved": spec | {"handler": "plan"}, "plan": spec | {"handler": "other"}}
    assert list(report(db, "a", slots=["plan", "other"], schedules=schedules)) == ["other"]
    assert (listed(db, "name"), listed(db, "suspended")) == (["moved"], [False])


def test_equal_schedules_of_two_applications_stay_apart(db):
    for name in ("anna", "bert"):
        declare(db, name)
        assert report(db, name, "@yearly", [name], name=name) is None
    stop(db, "anna")
    for name in ("bert", "anna"):
        assert report(db, name, "@yearly", [name], name=name) is None
    fall_behind(db)
    assert fired(db) == [YEAR - 1, YEAR] * 2
