"""Child tasks, long runs, limits and schedules on real pods, with encryption on."""

import json
import pathlib
import sys

import pytest

from tests.lib.installation import STALL_TOLERANT, FullPods
from tests.lib.stack import wait_until

HANDLER = f"command = exec {sys.executable} -S {pathlib.Path(__file__).with_name('workflow_handler.py')}"
KEYS = {"KEY1": "11" * 32, "KEY2": "22" * 32}


class Cluster(FullPods):
    program = "holdfast-test"
    log_level = "info"
    environment = KEYS

    def start(self):
        shared = (
            "[pool]\nlive_ms = 60000\n"
            "[key.k1]\nenv = KEY1\n[key.k2]\nenv = KEY2\n[encryption]\nwrite_key = k1\n"
            f"[tool.pay]\nkind = http\ncapability = none\nurl = {self.remote().url}/pay\nallow_private = true\n"
            f"timeout_ms = 25000\n{STALL_TOLERANT}"
            f"[handler.work]\n{HANDLER}\nprocesses = 2\nmask = /secret\n"
            f"[handler.narrow]\n{HANDLER}\nprocesses = 2\nmax_concurrency = 2\n"
            f"[handler.slow]\n{HANDLER}\nprocesses = 1\nrate_limit = 5\nrate_burst = 1\n"
        )
        self.config = self.write_config(shared)
        self.cli("config", "check")
        first = self.write_config(f"{shared}[handler.single]\n{HANDLER}\nprocesses = 1\n", "first")
        for path in (first, self.config):
            self.full_pod(path)
        self.until("count(*) = 1 FROM @schema@.registry WHERE name = 'single'")

    def cli(self, *arguments, **options):
        return super().cli(*arguments, dsn=self.db.dsn, **options)

    def enqueue(self, task, handler, **value):
        self.db.sql("SELECT @iface@.enqueue(%s, %s, %s)", handler, json.dumps(value), task)

    def output(self, task):
        self.await_run(task, "succeeded", 180)
        return json.loads(self.cli("show", task, "--json"))["runs"][-1]["output"]


@pytest.fixture(scope="module")
def cluster(build, postgres, kafka, tmp_path_factory):
    with Cluster(build, postgres, kafka, tmp_path_factory.mktemp("workflow")) as made:
        made.start()
        yield made
        made.assert_clean_exit()
        assert made.db.sql("SELECT * FROM @schema@.stranded") == []


def test_a_journal_arrives_as_deltas_and_survives_a_reload(cluster):
    cluster.enqueue("count", "single", do="count")
    seen = cluster.output("count")
    assert [entry["n"] for entry in seen] == list(range(40))
    assert [entry["loaded"] for entry in seen[16:]] == [1] * 15 + [31] + [1] * 8
    cluster.cli("rekey", "--set", "encryption.write_key=k2")
    assert cluster.db.one("SELECT count FROM @iface@.sealed_keys() WHERE part = 'journal' AND key = 'k2'") == 40


@pytest.mark.full
def test_a_long_plan_still_sees_its_early_results(cluster):
    request = {"first": {"$ref": "/steps/s0/result/id"}}
    steps = [{"id": f"s{n}", "tool": "pay", "after": [f"s{n - 1}"], "request": request} for n in range(1, 30)]
    cluster.enqueue("chain", "plan", steps=[{"id": "s0", "tool": "pay"}, *steps])
    assert len({step["result"]["id"] for step in cluster.output("chain")["steps"].values()}) == 30


@pytest.mark.full
def test_a_thousand_children_are_joined(cluster):
    cluster.enqueue("fan", "work", do="fan_out", count=1000)
    assert cluster.output("fan") == sum(range(1000))
    assert "s3cret" not in cluster.cli("show", "fan", "--json")
    for table in ("run_data", "tool_operations"):
        assert cluster.db.one(f"SELECT count(*) FROM @schema@.{table} t WHERE t::text ~ 's3cret'") == 0


def test_cancelling_a_parent_cancels_its_children(cluster):
    cluster.enqueue("doomed", "work", do="fan_out", count=3, child={"do": "wait"})
    children = f"count(*) = 3 FROM @schema@.agent_runs WHERE task_id ^@ 'child:{cluster.run_status('doomed').run_id}'"
    cluster.until(children)
    cluster.cli("cancel", "doomed")
    cluster.until(f"{children} AND status = 'cancelled'")


def test_a_combined_wait_ends_by_signal_or_time(cluster):
    cluster.enqueue("signalled", "work", do="wait")
    cluster.enqueue("timed", "work", do="wait", timeout=True)
    cluster.until("wait_signal IS NOT NULL FROM @schema@.agent_runs WHERE task_id = 'signalled'")
    cluster.cli("signal", "signalled", "no")
    assert [cluster.output("signalled"), cluster.output("timed")] == ["signal", "timeout"]


def test_handler_limits_hold_across_pods(cluster):
    for n in range(6):
        cluster.enqueue(f"narrow{n}", "narrow", seconds=0.3)
        cluster.enqueue(f"slow{n}", "slow")
    spans = [cluster.output(f"narrow{n}")["span"] for n in range(6)]
    assert max(sum(begin <= at < end for begin, end in spans) for at, _ in spans) <= 2
    starts = "FROM @schema@.run_history WHERE kind = 'started' AND task_id ^@ 'slow'"
    cluster.until(f"count(*) = 6 {starts}")
    assert cluster.db.one(f"SELECT max(at) - min(at) {starts}").total_seconds() >= 0.99


def test_a_schedule_fires_once_for_each_second(cluster):
    define = ("schedule", "set", "tick", "--handler", "work", "--missed", "all", "--input", '{"n": 7}', "--cron")
    assert 'invalid hour "24"' in cluster.cli(*define, "0 24 * * *", code=2)
    assert "created: next firing" in cluster.cli(*define, "* * * * * *")
    runs = "FROM @schema@.agent_runs WHERE task_id ^@ 'schedule:tick:'"
    cluster.until(f"count(*) >= 3 {runs}")
    cluster.cli("schedule", "pause", "tick")
    assert "paused" in cluster.cli("schedule", "list")
    tasks = cluster.db.one(f"SELECT array_agg(task_id ORDER BY task_id) {runs}")
    assert [(int(task[-3:-1]) - int(tasks[0][-3:-1]) - n) % 60 for n, task in enumerate(tasks)] == [0] * len(tasks)
    cluster.cli("rekey", "--set", "encryption.write_key=k2")
    assert cluster.db.one("SELECT key FROM @iface@.sealed_keys() WHERE part = 'schedule'") == "k2"
    cluster.cli("schedule", "resume", "tick")
    cluster.until(f"count(*) > {len(tasks)} {runs}")
    cluster.cli("schedule", "delete", "tick")
    assert cluster.output(cluster.db.one(f"SELECT max(task_id) {runs}"))["n"] == 7
    assert "no schedule" in cluster.cli("schedule", "pause", "tick", code=1)


def test_records_with_one_key_run_in_submission_order(cluster):
    fields = {"handler": "work", "concurrency_key": "account/7", "input": {"seconds": 0.03}}
    cluster.cli("submit", "-", stdin="".join(json.dumps({"task_id": f"key{n}"} | fields) + "\n" for n in range(8)))
    times = [at for n in range(8) for at in cluster.output(f"key{n}")["span"]]
    assert times == sorted(times)


def test_short_waits_keep_the_epoch_and_get_complete_contexts(cluster):
    cluster.enqueue("live", "single", do="live")
    cluster.until("count(*) = 1 FROM @schema@.agent_runs WHERE task_id = 'live' AND wait_signal = 'go'")
    cluster.cli("signal", "live", "go")
    calls = [[1, "operations", n, 0] for n in range(1, 21)]
    later = [[1, "timeout", 20, 1], [1, "operations", 21, 1], [1, "signal", 21, 1]]
    assert cluster.output("live") == [[1, None, 0, 0], *calls, *later]


def test_cancelling_a_live_run_frees_its_place(cluster):
    cluster.enqueue("unwanted", "single", do="wait")
    cluster.until("count(*) = 1 FROM @schema@.agent_runs WHERE task_id = 'unwanted' AND wait_mode IS NOT NULL")
    run_id = str(cluster.run_status("unwanted").run_id)
    cluster.cli("cancel", "unwanted")
    wait_until(
        lambda: any("run.ended" in line and run_id in line for line in cluster.logs().splitlines()), 60, "the notice"
    )
