"""The retention commands and the policy, on a real pod with encryption on."""

import json
import os

import pytest

from tests.lib.installation import STALL_TOLERANT, FullPods

KEYS = {"KEY1": "11" * 32}


class Site(FullPods):
    program = "holdfast-test"
    environment = KEYS

    def start(self):
        self.start_pod(
            "[key.k1]\nenv = KEY1\n[encryption]\nwrite_key = k1\n"
            f"[tool.pay]\nkind = http\ncapability = none\nurl = {self.remote().url}/pay\nallow_private = true\n"
            f"timeout_ms = 25000\n{STALL_TOLERANT}"
        )
        self.until("count(*) = 1 FROM @schema@.registry WHERE name = 'plan'")

    def cli(self, *arguments, **options):
        return super().cli(*arguments, dsn=self.db.dsn, **options)

    def pay(self, task, code=0):
        plan = json.dumps({"steps": [{"id": "pay", "tool": "pay", "request": {"amount": 12}}]})
        said = self.cli("submit", "--task", task, "--dedup", "task_id", "--input", plan, "--wait", code=code)
        self.until("count(*) = 0 FROM @schema@.outbox_events")
        return said

    def runs(self):
        return sorted(str(row.run_id) for row in self.db.sql("SELECT run_id FROM @schema@.agent_runs"))


@pytest.fixture(scope="module")
def site(build, postgres, kafka, tmp_path_factory):
    with Site(build, postgres, kafka, tmp_path_factory.mktemp("retention")) as made:
        made.start()
        yield made
        made.assert_clean_exit()


def test_erase(site):
    site.pay("private")
    assert "--reason" in site.cli("erase", "private", code=2)
    assert "no such task" in site.cli("erase", "typo", "--reason", "asked", code=1)
    assert "1 run(s)" in site.cli("erase", "private", "--reason", "asked")
    [run] = json.loads(site.cli("show", "private", "--json"))["runs"]
    assert run["output"] == run["operations"][0]["result"] == {"$erased": True}
    refusal = site.cli("retry", "private", code=1)
    assert "not_allowed" in refusal
    assert "input was erased" in refusal


def test_purge_deletes_only_what_it_archived(site, tmp_path):
    site.db.sql("""SELECT @iface@.enqueue('plan', '{"steps": []}', 't' || g) FROM generate_series(1, 210) g""")
    site.until("bool_and(status = 'succeeded') FROM @schema@.agent_runs")
    site.until("count(*) = 0 FROM @schema@.outbox_events")
    runs, archive = site.runs(), tmp_path / "runs.jsonl"
    purge = ("purge", "--older-than", "0s", "--archive", archive)
    assert f"would delete {len(runs)} run" in site.cli(*purge, "--dry-run")
    assert not archive.exists()
    assert "invalid age" in site.cli("purge", "--older-than", "30", code=2)
    os.mkfifo(archive)
    assert "not a regular file" in site.cli(*purge, code=2)
    archive.unlink()
    archive.write_text('{"run_id": "earlier"')
    assert "incomplete" in site.cli(*purge, code=2)
    archive.write_text('{"run_id": "earlier"}\n')
    small_disk = ("sh", "-c", 'trap "" XFSZ; ulimit -f 8; exec "$@"', "sh")
    assert "File too large" in site.cli(*purge, code=2, wrapper=small_disk)
    assert site.runs() == runs

    # A chain that exceeds the size of one export splits its batch.
    site.db.sql("UPDATE @schema@.run_data SET output = to_jsonb(repeat('x', 8000000)) WHERE run_id = %s", runs[5])
    assert json.loads(site.cli(*purge, "--json"))["runs"] == len(runs)
    assert sorted(json.loads(line)["run_id"] for line in archive.read_text().splitlines()) == [*runs, "earlier"]
    assert site.runs() == []


def test_a_pod_applies_the_policy(site):
    assert "after 30d" in site.cli("retention", "show")
    site.cli("retention", "set", "off")
    checks = json.loads(site.cli("doctor", "--json", code=None))["checks"]
    assert [check["result"] for check in checks if check["check"] == "retention"] == ["warn"]
    assert "--older-than" in site.cli("purge", code=2)
    site.pay("invoice")
    site.cli("retention", "set", "1s")
    site.until("count(*) = 0 FROM @schema@.agent_runs")
    site.cli("retention", "set", "30d")

    assert "was purged" in site.pay("invoice", code=1)
    assert "was purged" in site.cli("show", "invoice", code=1)
    assert site.runs() == []
    audit = json.loads(site.cli("failover", "audit", "--dry-run", "--json").splitlines()[-1])
    assert audit["operations"] > 0
    assert (audit["forks"], audit["orphans"]) == (0, 0)
