"""Child tasks, long runs, limits and schedules on real pods, with encryption on."""

import json
import pathlib
import sys

import pytest

from tests.lib.installation import STALL_TOLERANT
from tests.lib.stack import wait_until

HANDLER = f"kind = exec\ncommand = exec {sys.executable} -S {pathlib.Path(__file__).with_name('workflow_handler.py')}"
KEYS = {"KEY1": "11" * 32, "KEY2": "22" * 32}


def start(site):
    shared = (
        "[pool]\nlive_ms = 60000\n"
        "[key.k1]\nenv = KEY1\n[key.k2]\nenv = KEY2\n[encryption]\nwrite_key = k1\n"
        f"[tool.pay]\nkind = http\ncapability = none\nurl = {site.remote().url}/pay\nallow_private = true\n"
        f"timeout_ms = 25000\n{STALL_TOLERANT}"
        f"[handler.work]\n{HANDLER}\nprocesses = 2\nmask = /secret\n"
        f"[handler.narrow]\n{HANDLER}\nprocesses = 2\nmax_concurrency = 2\n"
        f"[handler.slow]\n{HANDLER}\nprocesses = 1\nrate_limit = 5\nrate_burst = 1\n"
    )
    site.config = site.write_config(shared)
    cli(site, "config", "check")
    first = site.write_config(f"{shared}[handler.single]\n{HANDLER}\nprocesses = 1\n", "first")
    for path in (first, site.config):
        site.full_pod(path)
    site.until("count(*) = 1 FROM @schema@.registry WHERE name = 'single'")


def cli(site, *arguments, **options):
    return site.cli(*arguments, dsn=site.db.dsn, **options)


def enqueue(site, task, handler, **value):
    site.db.sql("SELECT @iface@.enqueue(%s, %s, %s)", handler, json.dumps(value), task)


def output(site, task):
    site.await_run(task, "succeeded", 180)
    return json.loads(cli(site, "show", task, "--json"))["runs"][-1]["output"]


@pytest.fixture(scope="module")
def cluster(new_site, tmp_path_factory):
    with new_site(
        tmp_path_factory.mktemp("workflow"), program="holdfast-test", log_level="info", environment=KEYS
    ) as made:
        start(made)
        yield made
        made.assert_clean_exit()
        assert made.db.sql("SELECT * FROM @schema@.stranded") == []


@pytest.mark.full
def test_a_journal_arrives_as_deltas_and_survives_a_reload(cluster):
    enqueue(cluster, "count", "single", do="count")
    seen = output(cluster, "count")
    assert [entry["n"] for entry in seen] == list(range(40))
    assert [entry["loaded"] for entry in seen[16:]] == [1] * 15 + [31] + [1] * 8
    cli(cluster, "rekey", "--set", "encryption.write_key=k2")
    assert cluster.db.one("SELECT count FROM @iface@.sealed_keys() WHERE part = 'journal' AND key = 'k2'") == 40


@pytest.mark.full
def test_a_long_plan_still_sees_its_early_results(cluster):
    request = {"first": {"$ref": "/steps/s0/result/id"}}
    steps = [{"id": f"s{n}", "tool": "pay", "after": [f"s{n - 1}"], "request": request} for n in range(1, 30)]
    enqueue(cluster, "chain", "plan", steps=[{"id": "s0", "tool": "pay"}, *steps])
    assert len({step["result"]["id"] for step in output(cluster, "chain")["steps"].values()}) == 30


@pytest.mark.full
def test_a_thousand_children_are_joined(cluster):
    enqueue(cluster, "fan", "work", do="fan_out", count=1000)
    assert output(cluster, "fan") == sum(range(1000))
    assert "s3cret" not in cli(cluster, "show", "fan", "--json")
    for table in ("run_data", "tool_operations"):
        assert cluster.db.one(f"SELECT count(*) FROM @schema@.{table} t WHERE t::text ~ 's3cret'") == 0


def test_cancelling_a_parent_cancels_its_children(cluster):
    enqueue(cluster, "doomed", "work", do="fan_out", count=3, child={"do": "wait"})
    children = f"count(*) = 3 FROM @schema@.agent_runs WHERE task_id ^@ 'child:{cluster.run_status('doomed').run_id}'"
    cluster.until(children)
    cli(cluster, "cancel", "doomed")
    cluster.until(f"{children} AND status = 'cancelled'")


@pytest.mark.full
def test_a_combined_wait_ends_by_signal_or_time(cluster):
    enqueue(cluster, "signalled", "work", do="wait")
    enqueue(cluster, "timed", "work", do="wait", timeout=True)
    cluster.until("wait_signal IS NOT NULL FROM @schema@.agent_runs WHERE task_id = 'signalled'")
    cli(cluster, "signal", "signalled", "no")
    assert [output(cluster, "signalled"), output(cluster, "timed")] == ["signal", "timeout"]


def test_handler_limits_hold_across_pods(cluster):
    for n in range(6):
        enqueue(cluster, f"narrow{n}", "narrow", seconds=0.3)
        enqueue(cluster, f"slow{n}", "slow")
    spans = [output(cluster, f"narrow{n}")["span"] for n in range(6)]
    assert max(sum(begin <= at < end for begin, end in spans) for at, _ in spans) <= 2
    starts = "FROM @schema@.run_history WHERE kind = 'started' AND task_id ^@ 'slow'"
    cluster.until(f"count(*) = 6 {starts}")
    assert cluster.db.one(f"SELECT max(at) - min(at) {starts}").total_seconds() >= 0.99


def test_a_schedule_fires_once_for_each_second(cluster):
    define = ("schedule", "set", "tick", "--handler", "work", "--missed", "all", "--input", '{"n": 7}', "--cron")
    assert 'invalid hour "24"' in cli(cluster, *define, "0 24 * * *", code=2)
    assert "created: next firing" in cli(cluster, *define, "* * * * * *")
    runs = "FROM @schema@.agent_runs WHERE task_id ^@ 'schedule:tick:'"
    cluster.until(f"count(*) >= 3 {runs}")
    cli(cluster, "schedule", "pause", "tick")
    assert "paused" in cli(cluster, "schedule", "list")
    tasks = cluster.db.one(f"SELECT array_agg(task_id ORDER BY task_id) {runs}")
    assert [(int(task[-3:-1]) - int(tasks[0][-3:-1]) - n) % 60 for n, task in enumerate(tasks)] == [0] * len(tasks)
    cli(cluster, "rekey", "--set", "encryption.write_key=k2")
    assert cluster.db.one("SELECT key FROM @iface@.sealed_keys() WHERE part = 'schedule'") == "k2"
    cli(cluster, "schedule", "resume", "tick")
    cluster.until(f"count(*) > {len(tasks)} {runs}")
    cli(cluster, "schedule", "delete", "tick")
    assert output(cluster, cluster.db.one(f"SELECT max(task_id) {runs}"))["n"] == 7
    assert "no schedule" in cli(cluster, "schedule", "pause", "tick", code=1)


@pytest.mark.full
def test_records_with_one_key_run_in_submission_order(cluster):
    fields = {"handler": "work", "concurrency_key": "account/7", "input": {"seconds": 0.03}}
    cli(cluster, "submit", "-", stdin="".join(json.dumps({"task_id": f"key{n}"} | fields) + "\n" for n in range(8)))
    times = [at for n in range(8) for at in output(cluster, f"key{n}")["span"]]
    assert times == sorted(times)


@pytest.mark.full
def test_short_waits_keep_the_epoch_and_get_complete_contexts(cluster):
    enqueue(cluster, "live", "single", do="live")
    cluster.until("count(*) = 1 FROM @schema@.agent_runs WHERE task_id = 'live' AND wait_signal = 'go'")
    cli(cluster, "signal", "live", "go")
    calls = [[1, "operations", n, 0] for n in range(1, 21)]
    later = [[1, "timeout", 20, 1], [1, "operations", 21, 1], [1, "signal", 21, 1]]
    assert output(cluster, "live") == [[1, None, 0, 0], *calls, *later]


@pytest.mark.full
def test_cancelling_a_live_run_frees_its_place(cluster):
    enqueue(cluster, "unwanted", "single", do="wait")
    cluster.until("count(*) = 1 FROM @schema@.agent_runs WHERE task_id = 'unwanted' AND wait_mode IS NOT NULL")
    run_id = str(cluster.run_status("unwanted").run_id)
    cli(cluster, "cancel", "unwanted")
    wait_until(
        lambda: any("run.ended" in line and run_id in line for line in cluster.logs().splitlines()), 60, "the notice"
    )
