"""Order, rate limits by key, debounce and batches on two pods that encrypt."""

import itertools
import json
import random
import sys
import uuid
from pathlib import Path

import pytest
from confluent_kafka import Producer

from tests.lib.installation import STALL_TOLERANT, FullPods
from tests.lib.stack import wait_until

HANDLERS = {
    "plain": "",
    "ordered": "key_by = /k\nordered = true",
    "keyed": "key_by = key\nordered = true",
    "daily": "key_by = /k\nkey_rate_limit = 2\nkey_rate_period_ms = 86400000\nkey_rate_burst = 2",
    "paced": "key_by = /k\nkey_rate_limit = 10\nkey_rate_burst = 1",
    "debounced": "key_by = /k\ndebounce_ms = 200\non_failure = plain",
    "batched": "key_by = /k\nbatch_size = 3\nbatch_wait_ms = 200\nordered = true\non_failure = plain\nmask = /pin",
}


class Site(FullPods):
    log_level = "info"
    environment = {"KEY": "11" * 32}  # noqa: RUF012

    def start(self):
        self.log = Path(self.folder, "invocations")
        self.log.touch()
        self.create_topics("changes")
        command = f"exec {sys.executable} -S {Path(__file__).with_name('flow_handler.py')} {self.log}"
        self.config = self.write_config(
            "[key.k1]\nenv = KEY\n[encryption]\nwrite_key = k1\n"
            f"[tool.pay]\nkind = http\ncapability = none\nurl = {self.remote().url}/pay\nallow_private = true\n"
            f"timeout_ms = 25000\n{STALL_TOLERANT}"
            f"[source.changes]\ntopic = {self.topic('changes')}\nhandler = keyed\ntask_id = position\n"
            + "".join(
                f"[handler.{name}]\ncommand = {command}\nprocesses = 1\n{more}\n" for name, more in HANDLERS.items()
            )
        )
        self.cli("config", "check")
        for _ in range(2):
            self.full_pod(self.config)
        self.until(f"count(*) = {len(HANDLERS) - 1} FROM @schema@.flow_policies")

    def cli(self, *arguments, **options):
        return super().cli(*arguments, dsn=self.db.dsn, **options)

    def enqueue(self, handler, key, *inputs, start=0, options=""):
        """Submits the tasks KEY0, KEY1, ... in one transaction."""
        self.db.begin()
        for n, value in enumerate(inputs, start):
            text = json.dumps({"k": key, "n": n} | value)
            self.db.sql(f"SELECT @iface@.enqueue(%s, %s, %s{options})", handler, text, f"{key}{n}")
        self.db.end()

    def invocations(self, key, count=0, field="n"):
        def found():
            return [entry[field] for entry in map(json.loads, self.log.read_text().splitlines()) if entry["k"] == key]

        wait_until(lambda: len(found()) >= count, 120, f"{count} invocations for {key}")
        return found()

    def result(self, task, status="succeeded"):
        self.await_run(task, status, 120)
        run = max(json.loads(self.cli("show", task, "--json"))["runs"], key=lambda run: run["created_at"])
        return run["output"] if status == "succeeded" else run["failure"]["reason"]

    def waits_for(self, task, limit):
        self.until(
            f"@schema@.run_limit(active_run_id) ->> 'limit' = '{limit}' FROM @schema@.agent_tasks WHERE task_id = '{task}'"
        )

    def hooks(self, *tasks):
        self.until("count(*) = 0 FROM @schema@.followups")
        query = "SELECT r.task_id FROM @schema@.agent_runs r JOIN @schema@.agent_tasks h ON h.task_id = 'failure:' || r.run_id"
        return sorted(row.task_id for row in self.db.sql(query) if row.task_id in tasks)


@pytest.fixture(scope="module")
def site(build, postgres, kafka, tmp_path_factory):
    with Site(build, postgres, kafka, tmp_path_factory.mktemp("flow")) as made:
        made.start()
        yield made
        made.until("count(*) = 0 FROM @schema@.flow_keys WHERE handler <> 'daily'")
        made.until("count(*) = 0 FROM @schema@.flow_runs WHERE state <> 'ended'")
        made.assert_clean_exit()
        assert made.db.sql("SELECT run_id FROM @schema@.stranded UNION ALL SELECT run_id FROM @schema@.orphans") == []


def bulk_retry(site, search, *flags):
    words = "bulk", "retry", "--search", search, "--reason", "test", "--json", *flags
    done = site.holdfast(*words, config=site.config, dsn=site.db.dsn, code=None)
    return [json.loads(line)["outcome"] for line in done.stdout.splitlines()]


def test_the_events_of_a_record_key_execute_in_order(site):
    rng, producer = random.Random(1), Producer({"bootstrap.servers": site.kafka.bootstrap})
    for n, key in itertools.product(range(8), range(10)):
        value = {"k": f"row{key}", "n": n, "do": rng.choice(["nap", "fail", None])}
        producer.produce(site.topic("changes"), key=f"row{key}", value=json.dumps(value))
    assert producer.flush(60) == 0
    for key in range(10):
        assert site.invocations(f"row{key}", 8) == [[n] for n in range(8)]


def test_doctor_reports_events_that_are_spread_over_partitions(site):
    producer = Producer({"bootstrap.servers": site.kafka.bootstrap})
    site.until("@schema@.source_counts() #> '{0,unordered}' = '0'")
    producer.produce(site.topic("changes"), value="{}", partition=1)
    assert producer.flush(60) == 0
    site.until("@schema@.source_counts() #> '{0,unordered}' > '0'")
    assert "spread over partitions" in site.holdfast("doctor", config=site.config, dsn=site.db.dsn, code=None).stdout


@pytest.mark.parametrize(
    ("later", "outcome"), [(["read", "save"], "created"), (["read", "save", "log"], "not_allowed")]
)
def test_a_failed_run_supersedes_with_a_step_that_the_retry_would_execute(site, later, outcome):
    site.enqueue("ordered", outcome, {"do": "steps", "steps": ["read", "save"]}, {"do": "steps", "steps": later})
    assert site.result(f"{outcome}1", "failed") == "broken"
    site.until("count(*) = 0 FROM @schema@.flow_endings")
    assert site.db.retry(task=f"{outcome}0")[0].outcome == "not_allowed"
    assert bulk_retry(site, outcome, "--limit", "1") == ["not_allowed"]
    assert bulk_retry(site, outcome) == [outcome, "created"]


def test_a_bulk_retry_does_not_overwrite_a_failed_run_that_it_leaves_out(site):
    for n, task in enumerate(["gap0", "gap1", "left-out", "gap3", "gap4"]):
        site.db.sql("SELECT @iface@.enqueue('ordered', %s, %s)", json.dumps({"k": "gap", "n": n, "do": "fail"}), task)
    site.result("gap4", "failed")
    site.until("count(*) = 0 FROM @schema@.flow_endings")
    assert bulk_retry(site, "gap") == ["not_allowed", "not_allowed", "created", "created"]
    assert site.invocations("gap", 7)[5:] == [[3], [4]]


@pytest.mark.full
def test_a_bulk_retry_of_several_requests_keeps_the_order(site):
    site.enqueue("ordered", "outage", *[{"do": "fail"}] * 202)
    site.result("outage201", "failed")
    site.until("count(*) = 0 FROM @schema@.flow_endings")
    assert bulk_retry(site, "outage") == ["created"] * 202
    assert site.invocations("outage", 404) == [[n] for n in range(202)] * 2


def test_a_record_that_waits_for_its_task_is_not_overtaken(site):
    other = site.db.another()
    other.begin()
    other.sql("SELECT @iface@.enqueue('plain', '{}', 'late0')")
    for n, handler in enumerate(["ordered", "ordered", "plain"]):
        site.produce("tasks", "late", {"task_id": f"late{n}", "handler": handler, "input": {"k": "late", "n": n}})
    assert site.invocations("late", 1) == [[2]]
    other.end("ROLLBACK")
    other.close()
    assert site.invocations("late", 3) == [[2], [0], [1]]


def test_a_record_key_that_loses_the_order_is_refused(site):
    for n, key in enumerate(["spread0", None, "slot", "spread", "ordered"]):
        record = {"task_id": f"spread{n}", "handler": "ordered", "input": {"k": "spread", "n": n}}
        site.produce("tasks", key, record | {"concurrency_key": "slot"})
    letters = site.read("dead-letters", 3)
    assert site.cli("dlq", "list", "--json").count("does not keep the order") == 3
    assert sorted(site.invocations("spread", 2)) == [[3], [4]]
    for letter in letters:
        site.cli("dlq", "replay", f"{letter.partition()}:{letter.offset()}", "--reason", "test")
    assert sorted(site.invocations("spread", 5)) == [[n] for n in range(5)]


def test_an_undecryptable_input_fails_and_frees_its_handler(site):
    run = uuid.uuid4()
    sealed = {"$sealed": f"v1.lost.{'0' * 32}.{'A' * 48}", "place": f"run/{run}/input"}
    site.db.submit(task="u0", handler="ordered", run_id=run, input=sealed)
    site.enqueue("ordered", "u", {}, start=1)
    site.until("count(unreadable_at) = 1 FROM @schema@.flow_runs")
    assert site.invocations("u") == []
    site.db.sql("UPDATE @schema@.flow_runs SET unreadable_at = '-infinity' WHERE unreadable_at IS NOT NULL")
    assert (site.result("u0", "failed"), site.result("u1")["n"]) == ("undecryptable", 1)


def test_malformed_inputs_of_a_debounce_fail_alone(site):
    site.enqueue("debounced", "v", {}, {}, {"do": "malformed"}, {"do": "malformed"})
    assert site.result("v0")["n"] == 1 and site.result("v2", "failed") == "invalid_input"
    assert site.invocations("v") == [[3], [2], [1]]


def test_a_waiting_run_holds_only_its_key(site):
    site.enqueue("ordered", "a", {"do": "hold"}, {}, {"do": "hold"}, {})
    site.enqueue("ordered", "b", {})
    assert site.result("b0") == {"k": "b", "n": 0}
    site.waits_for("a3", "ordered")
    assert site.db.sql("SELECT * FROM @schema@.flow_keys WHERE label IS NOT NULL") == []
    site.cli("cancel", "a1")
    assert site.invocations("a", 1) == [[0]]
    site.cli("cancel", "a0")
    assert site.invocations("a", 2) == [[0], [2]]
    for dry_run in ([], ["--dry-run"]):
        refused = site.holdfast("retry", "a1", *dry_run, config=site.config, dsn=site.db.dsn, code=None)
        assert "superseded by a later run of its key (task a2)" in refused.stdout
    site.cli("retry", "a1", "--allow-superseded")
    site.waits_for("a1", "ordered")
    site.cli("signal", "a2", "go")
    assert site.invocations("a", 4) == [[0], [2], [1], [3]]


def test_not_before_deadlines_and_concurrency_keys_still_apply(site):
    site.enqueue("plain", "slot", {"do": "hold"}, options=", concurrency_key => 'slot'")
    site.invocations("slot", 1)
    site.enqueue("ordered", "c", {}, options=", not_before => now() + '1 day'")
    site.enqueue("ordered", "c", {}, start=1, options=", concurrency_key => 'slot'")
    site.enqueue("ordered", "c", {}, start=2, options=", deadline => clock_timestamp() + '1 s'")
    site.enqueue("ordered", "c", {}, start=3, options=", not_before => clock_timestamp() + '0.5 s'")
    site.waits_for("c1", "concurrency_key")
    assert site.result("c2", "failed") == "deadline_exceeded"
    site.cli("signal", "slot0", "go")
    assert site.invocations("c", 2) == [[1], [3]]
    site.cli("cancel", "c0")


def test_an_input_without_a_key_fails_alone(site):
    site.enqueue("ordered", "d", {"k": None}, {})
    assert (site.result("d0", "failed"), site.result("d1")["n"]) == ("invalid_key", 1)


def test_children_are_batched_and_cannot_wait_for_their_parents_key(site):
    children = [{"id": f"c{n}", "handler": "batched", "input": {"k": "kids", "n": n}} for n in range(2)]
    children.append({"id": "c2", "handler": "ordered", "input": {"k": "e"}})
    site.enqueue("ordered", "e", {"do": "children", "intents": children})
    assert [one.get("reason", one.get("n")) for one in site.result("e0")] == [0, 1, "key_deadlock"]


def test_a_rate_limit_holds_one_key_and_does_not_make_it_serial(site):
    site.enqueue("daily", "f", {"do": "hold"}, {}, {})
    site.enqueue("daily", "g", {})
    assert site.result("f1") and site.result("g0")
    site.cli("signal", "f0", "go")
    site.waits_for("f2", "key_rate")
    assert sorted(site.invocations("f", 2)) == [[0], [1]]
    site.cli("cancel", "f2")


def test_starts_are_spaced_across_pods(site):
    site.enqueue("paced", "h", *[{}] * 8)
    site.invocations("h", 8)
    rows = site.db.sql("SELECT started_at FROM @schema@.agent_runs WHERE handler = 'paced' ORDER BY 1")
    assert min((b.started_at - a.started_at).total_seconds() for a, b in itertools.pairwise(rows)) >= 0.1


def test_debounce_executes_the_latest_input_and_shares_its_result(site):
    site.enqueue("debounced", "i", {}, {}, {"do": "continue"})
    assert site.invocations("i", 2) == [[2], [2]]
    site.enqueue("debounced", "i", {}, {"do": "fail"}, start=3)
    site.waits_for("i4", "ordered")
    site.cli("signal", "i2", "go")
    assert [site.result(f"i{n}")["n"] for n in range(3)] == [2, 2, 2]
    assert site.result("i3", "failed") == "broken"
    assert site.invocations("i") == [[2], [2], [4]]
    assert site.hooks("i3", "i4") == ["i4"]

    def published():
        events = [json.loads(record.value()) for record in site.read("results", 1, settle=True)]
        return [event for event in events if event["task_id"] == "i0"]

    [event] = wait_until(published, 120, "the result of i0")
    assert (event["type"], event["output"]["n"]) == ("run.succeeded", 2) and event["merged_into"] != event["run_id"]


@pytest.mark.parametrize("handler", ["debounced", "batched"])
def test_cancelling_a_run_cancels_those_merged_into_it(site, handler):
    site.enqueue(handler, handler, {"do": "hold"}, {"do": "hold"})
    site.cli("cancel", *site.invocations(handler, 1, "task"))
    site.await_run(f"{handler}0", "cancelled")
    site.await_run(f"{handler}1", "cancelled")


def test_each_input_of_a_batch_has_its_own_outcome(site):
    site.enqueue("batched", "j", {"pin": "pin-4711"}, {"bad": True}, {}, {})
    assert site.invocations("j", 2) == [[0, 1, 2], [3]]
    assert [site.result("j0")["n"], site.result("j1", "failed"), site.result("j2")["n"]] == [0, "bad", 2]
    assert site.hooks("j0", "j1") == ["j1"]
    assert site.db.retry(task="j1")[0].outcome == "not_allowed"
    site.cli("bulk", "retry", "--search", "j1", "--allow-superseded", "--reason", "test")
    assert site.invocations("j", 3)[2] == [1]
    batch = site.invocations("j", field="task")[0]
    assert site.result(batch)["$batch"][0]["output"]["pin"] == "[masked]"
    assert site.db.sql("SELECT run_id FROM @schema@.run_data d WHERE d::text LIKE %s", "%pin-4711%") == []
    site.until("""document ->> 'outcome' = 'ok' FROM @iface@.erase_task('{"task": "j0"}')""")
    assert site.result(batch) == {"$erased": True} and site.result("j2")["n"] == 2


def test_large_inputs_make_smaller_batches(site):
    large = {"x": "x" * 400_000}
    site.enqueue("batched", "large", large, large, {})
    assert site.invocations("large", 2) == [[0], [1, 2]]


@pytest.mark.parametrize(("do", "reason"), [("short", "invalid_batch_result"), ("fail", "broken")])
def test_the_members_of_a_failed_batch_without_effects_are_retried_apart(site, do, reason):
    site.enqueue("batched", do, {"do": do}, {})
    assert site.result(f"{do}0", "failed") == site.result(f"{do}1", "failed") == reason
    [batch] = site.invocations(do, field="task")
    assert site.hooks(batch, f"{do}0") == [f"{do}0"]
    [refused] = site.db.retry(task=batch)
    assert refused.outcome == "not_allowed" and "retry its tasks" in refused.warning
    site.cli("retry", f"{do}1")
    assert site.result(f"{do}1")["n"] == 1 and site.invocations(do) == [[0, 1], [1]]


def test_retrying_members_does_not_repeat_the_effects_of_their_batch(site):
    site.enqueue("batched", "m", {"do": "pay"}, {}, {})
    for n in (1, 0, 2):
        assert site.result(f"m{n}", "failed") == "broken"
        site.cli("retry", f"m{n}", code=1)
        site.cli("bulk", "retry", "--search", f"m{n}", "--allow-after-hook", "--reason", "test")
        assert site.result(f"m{n}")["n"] == n
    assert site.invocations("m") == [[0, 1, 2]] * 2
    assert site.db.one("SELECT sum(attempts) FROM @schema@.tool_operations WHERE tool_name = 'pay'") == 1


def test_a_member_that_is_cancelled_too_late_is_not_executed_again(site):
    site.enqueue("batched", "o", {"do": "hold"}, {})
    [batch] = site.invocations("o", 1, "task")
    site.cli("cancel", "o1")
    site.cli("retry", "o1")
    site.cli("signal", batch, "go")
    assert site.result("o1")["n"] == 1 and site.invocations("o") == [[0, 1]]


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ("key_by = /k", "key_by has no effect without"),
        ("key_by = customer\nordered = true", "handler.x.key_by"),
        ("debounce_ms = 5\nbatch_size = 2", "cannot be combined"),
        ("debounce_ms = 5\ndebounce_max_ms = 2", "must not be less"),
        ("batch_wait_ms = 5", "needs batch_size"),
        ("key_rate_burst = 5", "needs key_rate_limit"),
    ],
)
def test_options_that_make_no_sense_are_refused(site, options, message):
    config = site.write_config(f"[handler.x]\ncommand = cat\n{options}\n", "bad")
    done = site.holdfast("config", "check", config=config, code=None)
    assert done.returncode != 0 and message in done.stderr
