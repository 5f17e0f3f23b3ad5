"""The retention commands and the policy, on a real pod with encryption on."""

import json
import os

import pytest

from tests.lib.installation import STALL_TOLERANT

KEYS = {"KEY1": "11" * 32}


def start(site):
    site.start_pod(
        "[key.k1]\nenv = KEY1\n[encryption]\nwrite_key = k1\n"
        f"[tool.pay]\nkind = http\ncapability = none\nurl = {site.remote().url}/pay\nallow_private = true\n"
        f"timeout_ms = 25000\n{STALL_TOLERANT}"
    )
    site.until("count(*) = 1 FROM @schema@.registry WHERE name = 'plan'")


def cli(site, *arguments, **options):
    return site.cli(*arguments, dsn=site.db.dsn, **options)


def pay(site, task, code=0):
    plan = json.dumps({"steps": [{"id": "pay", "tool": "pay", "request": {"amount": 12}}]})
    said = cli(site, "submit", "--task", task, "--dedup", "task_id", "--input", plan, "--wait", code=code)
    site.until("count(*) = 0 FROM @schema@.outbox_events")
    return said


def run_ids(site):
    return sorted(str(row.run_id) for row in site.db.sql("SELECT run_id FROM @schema@.agent_runs"))


@pytest.fixture(scope="module")
def site(new_site, tmp_path_factory):
    with new_site(tmp_path_factory.mktemp("retention"), program="holdfast-test", environment=KEYS) as made:
        start(made)
        yield made
        made.assert_clean_exit()


def test_erase(site):
    pay(site, "private")
    assert "--reason" in cli(site, "erase", "private", code=2)
    assert "no such task" in cli(site, "erase", "typo", "--reason", "asked", code=1)
    assert "1 run(s)" in cli(site, "erase", "private", "--reason", "asked")
    [run] = json.loads(cli(site, "show", "private", "--json"))["runs"]
    assert run["output"] == run["operations"][0]["result"] == {"$erased": True}
    refusal = cli(site, "retry", "private", code=1)
    assert "not_allowed" in refusal
    assert "input was erased" in refusal


def test_a_bulk_erasure_takes_a_parent_before_its_child(site):
    for task in "parent", "child":  # the child's ID sorts first
        site.db.sql("""SELECT @iface@.enqueue('plan', '{"steps": []}', %s, labels => '{"customer": "7"}')""", task)
    site.until("bool_and(status = 'succeeded') FROM @schema@.agent_runs")
    site.until("count(*) = 0 FROM @schema@.outbox_events")
    command = ("bulk", "erase", "--label", "customer=7", "--reason", "asked")
    cli(site, *command, "--expect", site.holdfast(*command, "--dry-run", dsn=site.db.dsn).stderr.split()[-1])
    erased = site.db.sql("SELECT target ->> 'task' AS task FROM @schema@.operator_actions ORDER BY at")
    assert [row.task for row in erased[-2:]] == ["parent", "child"]


def test_purge_deletes_only_what_it_archived(site, tmp_path):
    site.db.sql("""SELECT @iface@.enqueue('plan', '{"steps": []}', 't' || g) FROM generate_series(1, 210) g""")
    site.until("bool_and(status = 'succeeded') FROM @schema@.agent_runs")
    site.until("count(*) = 0 FROM @schema@.outbox_events")
    runs, archive = run_ids(site), tmp_path / "runs.jsonl"
    purge = ("purge", "--older-than", "0s", "--archive", archive)
    assert f"would delete {len(runs)} run" in cli(site, *purge, "--dry-run")
    assert not archive.exists()
    assert "invalid age" in cli(site, "purge", "--older-than", "30", code=2)
    os.mkfifo(archive)
    assert "not a regular file" in cli(site, *purge, code=2)
    archive.unlink()
    archive.write_text('{"run_id": "earlier"')
    assert "incomplete" in cli(site, *purge, code=2)
    archive.write_text('{"run_id": "earlier"}\n')
    small_disk = ("sh", "-c", 'trap "" XFSZ; ulimit -f 8; exec "$@"', "sh")
    assert "File too large" in cli(site, *purge, code=2, wrapper=small_disk)
    assert run_ids(site) == runs

    # A chain that exceeds the size of one export splits its batch.
    site.db.sql("UPDATE @schema@.run_data SET output = to_jsonb(repeat('x', 8000000)) WHERE run_id = %s", runs[5])
    assert json.loads(cli(site, *purge, "--json"))["runs"] == len(runs)
    assert sorted(json.loads(line)["run_id"] for line in archive.read_text().splitlines()) == [*runs, "earlier"]
    assert run_ids(site) == []


@pytest.mark.full
def test_a_pod_applies_the_policy(site):
    assert "after 30d" in cli(site, "retention", "show")
    cli(site, "retention", "set", "off")
    checks = json.loads(cli(site, "doctor", "--json", code=None))["checks"]
    assert [check["result"] for check in checks if check["check"] == "retention"] == ["warn"]
    assert "--older-than" in cli(site, "purge", code=2)
    pay(site, "invoice")
    cli(site, "retention", "set", "1s")
    site.until("count(*) = 0 FROM @schema@.agent_runs")
    cli(site, "retention", "set", "30d")

    assert "was purged" in pay(site, "invoice", code=1)
    for words in ["show"], ["retry"], ["rollback", "--reason", "test"], ["cancel", "--dry-run"]:
        assert "was purged" in cli(site, *words, "invoice", code=1), words
    assert run_ids(site) == []
    audit = json.loads(cli(site, "failover", "audit", "--dry-run", "--json").splitlines()[-1])
    assert audit["operations"] > 0
    assert (audit["forks"], audit["orphans"]) == (0, 0)


@pytest.mark.full_cases("no_spare_connection")
@pytest.mark.parametrize("limit", [-1, 40], ids=["spare_connections", "no_spare_connection"])
def test_a_rule_purges_a_backlog_and_doctor_reports_the_lag(site, limit):
    def lag():
        return next(check["result"] for check in site.doctor_checks() if check["check"] == "retention.lag")

    purgers = "FROM pg_stat_activity WHERE application_name ^@ 'holdfast purge' AND datname = current_database()"
    cli(site, "retention", "set", "30d")
    site.db.sql(f"ALTER DATABASE {site.database} CONNECTION LIMIT {limit}")
    site.until(f"count(*) = {int(limit < 0)} {purgers}")
    tasks = [{"task": f"old{n}", "handler": "nobody"} for n in range(250)]
    site.db.submit(*tasks)
    site.db.cancel(*({"task": task["task"]} for task in tasks))
    site.db.sql(
        "UPDATE @schema@.agent_runs SET created_at = now() - interval '1 day', updated_at = now() - interval '1 day'"
    )
    with site.db.connection.transaction():
        site.db.sql("SELECT pg_advisory_xact_lock(hashtextextended('@schema@ purge scans', 0))")
        age = "1h" if limit < 0 else "2h"
        assert f"cancelled runs of any handler: kept {age}" in cli(
            site, "retention", "set", age, "--status", "cancelled"
        )
        assert lag() == "warn"
    site.until("count(*) = 0 FROM @schema@.agent_runs WHERE status = 'cancelled'")
    assert lag() == "ok"
    assert "cancelled" not in cli(site, "retention", "set", "default", "--status", "cancelled")
    site.db.sql(f"ALTER DATABASE {site.database} CONNECTION LIMIT -1")
