"""Order, rate limits by key, debounce and batches on two pods that encrypt."""

import itertools
import json
import random
import sys
import uuid
from pathlib import Path

import pytest
from confluent_kafka import Producer

from tests.lib.installation import STALL_TOLERANT
from tests.lib.stack import wait_until

HANDLERS = {
    "plain": "",
    "ordered": "key_by = /k\nordered = true",
    "keyed": "key_by = key\nordered = true",
    "daily": "key_by = /k\nkey_rate_limit = 2\nkey_rate_period_ms = 86400000\nkey_rate_burst = 2",
    "paced": "key_by = /k\nkey_rate_limit = 10\nkey_rate_burst = 1",
    "limited": "key_by = /k\nkey_concurrency = 2",
    "debounced": "key_by = /k\ndebounce_ms = 200\non_failure = plain",
    "batched": "key_by = /k\nbatch_size = 3\nbatch_wait_ms = 200\nordered = true\non_failure = plain\nmask = /pin",
}


def start_pods(site):
    site.log = Path(site.folder, "invocations")
    site.log.touch()
    site.create_topics("changes", "imports")
    command = f"exec {sys.executable} -S {Path(__file__).with_name('flow_handler.py')} {site.log}"
    site.config = site.write_config(
        "[key.k1]\nenv = KEY\n[encryption]\nwrite_key = k1\n"
        f"[tool.pay]\nkind = http\ncapability = none\nurl = {site.remote().url}/pay\nallow_private = true\n"
        f"timeout_ms = 25000\n{STALL_TOLERANT}"
        f"[source.changes]\ntopic = {site.topic('changes')}\nhandler = keyed\ntask_id = position\n"
        f"[source.imports]\ntopic = {site.topic('imports')}\nhandler = limited\ntask_id = /id\nordered = false\n"
        + "".join(
            f"[handler.{name}]\nkind = exec\ncommand = {command}\nprocesses = 1\n{more}\n"
            for name, more in HANDLERS.items()
        )
    )
    cli(site, "config", "check")
    for _ in range(2):
        site.full_pod(site.config)
    site.until(f"count(*) = {len(HANDLERS) - 1} FROM @schema@.flow_policies")


def cli(site, *arguments, **options):
    return site.cli(*arguments, dsn=site.db.dsn, **options)


def enqueue(site, handler, key, *inputs, start=0, options=""):
    """Submits the tasks KEY0, KEY1, ... in one transaction."""
    site.db.begin()
    for n, value in enumerate(inputs, start):
        text = json.dumps({"k": key, "n": n} | value)
        site.db.sql(f"SELECT @iface@.enqueue(%s, %s, %s{options})", handler, text, f"{key}{n}")
    site.db.end()


def invocations(site, key, count=0, field="n"):
    def found():
        return [entry[field] for entry in map(json.loads, site.log.read_text().splitlines()) if entry["k"] == key]

    wait_until(lambda: len(found()) >= count, 120, f"{count} invocations for {key}")
    return found()


def result(site, task, status="succeeded"):
    site.await_run(task, status, 120)
    run = max(json.loads(cli(site, "show", task, "--json"))["runs"], key=lambda run: run["created_at"])
    return run["output"] if status == "succeeded" else run["failure"]["reason"]


def waits_for(site, task, limit):
    site.until(
        f"@schema@.run_limit(active_run_id) ->> 'limit' = '{limit}' FROM @schema@.agent_tasks WHERE task_id = '{task}'"
    )


def hooks(site, *tasks):
    site.until("count(*) = 0 FROM @schema@.followups")
    query = (
        "SELECT r.task_id FROM @schema@.agent_runs r JOIN @schema@.agent_tasks h ON h.task_id = 'failure:' || r.run_id"
    )
    return sorted(row.task_id for row in site.db.sql(query) if row.task_id in tasks)


@pytest.fixture(scope="module")
def site(new_site, tmp_path_factory):
    with new_site(tmp_path_factory.mktemp("flow"), log_level="info", environment={"KEY": "11" * 32}) as made:
        start_pods(made)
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
        assert invocations(site, f"row{key}", 8) == [[n] for n in range(8)]


def test_two_runs_of_a_key_are_in_progress_at_a_time(site):
    """One of them, and the run that waits, come from a source."""
    enqueue(site, "limited", "busy", {"do": "hold"})
    producer = Producer({"bootstrap.servers": site.kafka.bootstrap})
    for n, action in (1, "hold"), (2, None):
        value = {"id": f"busy{n}", "k": "busy", "n": n, "do": action}
        producer.produce(site.topic("imports"), key="busy", value=json.dumps(value))
    assert producer.flush(60) == 0
    site.await_run("busy2", "pending")
    enqueue(site, "limited", "idle", {})
    result(site, "idle0")
    assert sorted(invocations(site, "busy", 2)) == [[0], [1]]
    site.until("count(*) = 1 FROM @schema@.flow_runs WHERE handler = 'limited' AND state = 'waiting'")
    site.db.cancel(task="busy1")
    result(site, "busy2")
    site.db.cancel(task="busy0")


@pytest.mark.full
def test_doctor_reports_events_that_are_spread_over_partitions(site):
    producer = Producer({"bootstrap.servers": site.kafka.bootstrap})
    site.until("@schema@.source_counts() #> '{0,unordered}' = '0'")
    producer.produce(site.topic("changes"), value="{}", partition=1)
    assert producer.flush(60) == 0
    site.until("@schema@.source_counts() #> '{0,unordered}' > '0'")
    assert "spread over partitions" in site.holdfast("doctor", config=site.config, dsn=site.db.dsn, code=None).stdout


@pytest.mark.full
@pytest.mark.parametrize(
    ("later", "outcome"), [(["read", "save"], "created"), (["read", "save", "log"], "not_allowed")]
)
def test_a_failed_run_supersedes_with_a_step_that_the_retry_would_execute(site, later, outcome):
    enqueue(site, "ordered", outcome, {"do": "steps", "steps": ["read", "save"]}, {"do": "steps", "steps": later})
    assert result(site, f"{outcome}1", "failed") == "broken"
    site.until("count(*) = 0 FROM @schema@.flow_endings")
    assert site.db.retry(task=f"{outcome}0")[0].outcome == "not_allowed"
    assert bulk_retry(site, outcome, "--limit", "1") == ["not_allowed"]
    assert bulk_retry(site, outcome) == [outcome, "created"]


@pytest.mark.full
def test_a_bulk_retry_does_not_overwrite_a_failed_run_that_it_leaves_out(site):
    for n, task in enumerate(["gap0", "gap1", "left-out", "gap3", "gap4"]):
        site.db.sql("SELECT @iface@.enqueue('ordered', %s, %s)", json.dumps({"k": "gap", "n": n, "do": "fail"}), task)
    result(site, "gap4", "failed")
    site.until("count(*) = 0 FROM @schema@.flow_endings")
    assert bulk_retry(site, "gap") == ["not_allowed", "not_allowed", "created", "created"]
    assert invocations(site, "gap", 7)[5:] == [[3], [4]]


@pytest.mark.full
def test_a_bulk_retry_of_several_requests_keeps_the_order(site):
    enqueue(site, "ordered", "outage", *[{"do": "fail"}] * 202)
    result(site, "outage201", "failed")
    site.until("count(*) = 0 FROM @schema@.flow_endings")
    assert bulk_retry(site, "outage") == ["created"] * 202
    assert invocations(site, "outage", 404) == [[n] for n in range(202)] * 2


@pytest.mark.full
def test_a_record_that_waits_for_its_task_is_not_overtaken(site):
    other = site.db.another()
    other.begin()
    other.sql("SELECT @iface@.enqueue('plain', '{}', 'late0')")
    for n, handler in enumerate(["ordered", "ordered", "plain"]):
        site.produce("tasks", "late", {"task_id": f"late{n}", "handler": handler, "input": {"k": "late", "n": n}})
    assert invocations(site, "late", 1) == [[2]]
    other.end("ROLLBACK")
    other.close()
    assert invocations(site, "late", 3) == [[2], [0], [1]]


@pytest.mark.full
def test_a_record_key_that_loses_the_order_is_refused(site):
    for n, key in enumerate(["spread0", None, "slot", "spread", "ordered"]):
        record = {"task_id": f"spread{n}", "handler": "ordered", "input": {"k": "spread", "n": n}}
        site.produce("tasks", key, record | {"concurrency_key": "slot"})
    letters = site.read("dead-letters", 3)
    assert cli(site, "dlq", "list", "--json").count("does not keep the order") == 3
    assert sorted(invocations(site, "spread", 2)) == [[3], [4]]
    for letter in letters:
        cli(site, "dlq", "replay", f"{letter.partition()}:{letter.offset()}", "--reason", "test")
    assert sorted(invocations(site, "spread", 5)) == [[n] for n in range(5)]


@pytest.mark.full
def test_an_undecryptable_input_fails_and_frees_its_handler(site):
    run = uuid.uuid4()
    sealed = {"$sealed": f"v1.lost.{'0' * 32}.{'A' * 48}", "place": f"run/{run}/input"}
    site.db.submit(task="u0", handler="ordered", run_id=run, input=sealed)
    enqueue(site, "ordered", "u", {}, start=1)
    site.until("count(unreadable_at) = 1 FROM @schema@.flow_runs")
    assert invocations(site, "u") == []
    site.db.sql("UPDATE @schema@.flow_runs SET unreadable_at = '-infinity' WHERE unreadable_at IS NOT NULL")
    assert (result(site, "u0", "failed"), result(site, "u1")["n"]) == ("undecryptable", 1)


@pytest.mark.full
def test_malformed_inputs_of_a_debounce_fail_alone(site):
    enqueue(site, "debounced", "v", {}, {}, {"do": "malformed"}, {"do": "malformed"})
    assert result(site, "v0")["n"] == 1 and result(site, "v2", "failed") == "invalid_input"
    assert invocations(site, "v") == [[3], [2], [1]]


@pytest.mark.full
def test_a_waiting_run_holds_only_its_key(site):
    enqueue(site, "ordered", "a", {"do": "hold"}, {}, {"do": "hold"}, {})
    enqueue(site, "ordered", "b", {})
    assert result(site, "b0") == {"k": "b", "n": 0}
    waits_for(site, "a3", "ordered")
    assert site.db.sql("SELECT * FROM @schema@.flow_keys WHERE label IS NOT NULL") == []
    cli(site, "cancel", "a1")
    assert invocations(site, "a", 1) == [[0]]
    cli(site, "cancel", "a0")
    assert invocations(site, "a", 2) == [[0], [2]]
    for dry_run in ([], ["--dry-run"]):
        refused = site.holdfast("retry", "a1", *dry_run, config=site.config, dsn=site.db.dsn, code=None)
        assert "superseded by a later run of its key (task a2)" in refused.stdout
    cli(site, "retry", "a1", "--allow-superseded")
    waits_for(site, "a1", "ordered")
    cli(site, "signal", "a2", "go")
    assert invocations(site, "a", 4) == [[0], [2], [1], [3]]


@pytest.mark.full
def test_not_before_deadlines_and_concurrency_keys_still_apply(site):
    enqueue(site, "plain", "slot", {"do": "hold"}, options=", concurrency_key => 'slot'")
    invocations(site, "slot", 1)
    enqueue(site, "ordered", "c", {}, options=", not_before => now() + '1 day'")
    enqueue(site, "ordered", "c", {}, start=1, options=", concurrency_key => 'slot'")
    enqueue(site, "ordered", "c", {}, start=2, options=", deadline => clock_timestamp() + '1 s'")
    enqueue(site, "ordered", "c", {}, start=3, options=", not_before => clock_timestamp() + '0.5 s'")
    waits_for(site, "c1", "concurrency_key")
    assert result(site, "c2", "failed") == "deadline_exceeded"
    cli(site, "signal", "slot0", "go")
    assert invocations(site, "c", 2) == [[1], [3]]
    cli(site, "cancel", "c0")


@pytest.mark.full
def test_an_input_without_a_key_fails_alone(site):
    enqueue(site, "ordered", "d", {"k": None}, {})
    assert (result(site, "d0", "failed"), result(site, "d1")["n"]) == ("invalid_key", 1)


@pytest.mark.full
def test_children_are_batched_and_cannot_wait_for_their_parents_key(site):
    children = [{"id": f"c{n}", "handler": "batched", "input": {"k": "kids", "n": n}} for n in range(2)]
    children.append({"id": "c2", "handler": "ordered", "input": {"k": "e"}})
    enqueue(site, "ordered", "e", {"do": "children", "intents": children})
    assert [one.get("reason", one.get("n")) for one in result(site, "e0")] == [0, 1, "key_deadlock"]


def test_a_rate_limit_holds_one_key_and_does_not_make_it_serial(site):
    enqueue(site, "daily", "f", {"do": "hold"}, {}, {})
    enqueue(site, "daily", "g", {})
    assert result(site, "f1") and result(site, "g0")
    cli(site, "signal", "f0", "go")
    waits_for(site, "f2", "key_rate")
    assert sorted(invocations(site, "f", 2)) == [[0], [1]]
    cli(site, "cancel", "f2")


@pytest.mark.full
def test_starts_are_spaced_across_pods(site):
    enqueue(site, "paced", "h", *[{}] * 8)
    invocations(site, "h", 8)
    rows = site.db.sql("SELECT started_at FROM @schema@.agent_runs WHERE handler = 'paced' ORDER BY 1")
    assert min((b.started_at - a.started_at).total_seconds() for a, b in itertools.pairwise(rows)) >= 0.1


def test_debounce_executes_the_latest_input_and_shares_its_result(site):
    enqueue(site, "debounced", "i", {}, {}, {"do": "continue"})
    assert invocations(site, "i", 2) == [[2], [2]]
    enqueue(site, "debounced", "i", {}, {"do": "fail"}, start=3)
    waits_for(site, "i4", "ordered")
    cli(site, "signal", "i2", "go")
    assert [result(site, f"i{n}")["n"] for n in range(3)] == [2, 2, 2]
    assert result(site, "i3", "failed") == "broken"
    assert invocations(site, "i") == [[2], [2], [4]]
    assert hooks(site, "i3", "i4") == ["i4"]

    def published():
        events = [json.loads(record.value()) for record in site.read("results", 1, settle=True)]
        return [event for event in events if event["task_id"] == "i0"]

    [event] = wait_until(published, 120, "the result of i0")
    assert (event["type"], event["output"]["n"]) == ("run.succeeded", 2) and event["merged_into"] != event["run_id"]


@pytest.mark.full
@pytest.mark.parametrize("handler", ["debounced", "batched"])
def test_cancelling_a_run_cancels_those_merged_into_it(site, handler):
    enqueue(site, handler, handler, {"do": "hold"}, {"do": "hold"})
    cli(site, "cancel", *invocations(site, handler, 1, "task"))
    site.await_run(f"{handler}0", "cancelled")
    site.await_run(f"{handler}1", "cancelled")


def test_each_input_of_a_batch_has_its_own_outcome(site):
    enqueue(site, "batched", "j", {"pin": "pin-4711"}, {"bad": True}, {}, {})
    assert invocations(site, "j", 2) == [[0, 1, 2], [3]]
    assert [result(site, "j0")["n"], result(site, "j1", "failed"), result(site, "j2")["n"]] == [0, "bad", 2]
    assert hooks(site, "j0", "j1") == ["j1"]
    assert site.db.retry(task="j1")[0].outcome == "not_allowed"
    cli(site, "bulk", "retry", "--search", "j1", "--allow-superseded", "--reason", "test")
    assert invocations(site, "j", 3)[2] == [1]
    batch = invocations(site, "j", field="task")[0]
    assert result(site, batch)["$batch"][0]["output"]["pin"] == "[masked]"
    assert site.db.sql("SELECT run_id FROM @schema@.run_data d WHERE d::text LIKE %s", "%pin-4711%") == []
    site.until("""document ->> 'outcome' = 'ok' FROM @iface@.erase_task('{"task": "j0"}')""")
    assert result(site, batch) == {"$erased": True} and result(site, "j2")["n"] == 2


@pytest.mark.full
def test_large_inputs_make_smaller_batches(site):
    large = {"x": "x" * 400_000}
    enqueue(site, "batched", "large", large, large, {})
    assert invocations(site, "large", 2) == [[0], [1, 2]]


@pytest.mark.full
@pytest.mark.parametrize(("do", "reason"), [("short", "invalid_batch_result"), ("fail", "broken")])
def test_the_members_of_a_failed_batch_without_effects_are_retried_apart(site, do, reason):
    enqueue(site, "batched", do, {"do": do}, {})
    assert result(site, f"{do}0", "failed") == result(site, f"{do}1", "failed") == reason
    [batch] = invocations(site, do, field="task")
    assert hooks(site, batch, f"{do}0") == [f"{do}0"]
    [refused] = site.db.retry(task=batch)
    assert refused.outcome == "not_allowed" and "retry its tasks" in refused.warning
    cli(site, "retry", f"{do}1")
    assert result(site, f"{do}1")["n"] == 1 and invocations(site, do) == [[0, 1], [1]]


@pytest.mark.full
def test_retrying_members_does_not_repeat_the_effects_of_their_batch(site):
    enqueue(site, "batched", "m", {"do": "pay"}, {}, {})
    for n in (1, 0, 2):
        assert result(site, f"m{n}", "failed") == "broken"
        cli(site, "retry", f"m{n}", code=1)
        cli(site, "bulk", "retry", "--search", f"m{n}", "--allow-after-hook", "--reason", "test")
        assert result(site, f"m{n}")["n"] == n
    assert invocations(site, "m") == [[0, 1, 2]] * 2
    assert site.db.one("SELECT sum(attempts) FROM @schema@.tool_operations WHERE tool_name = 'pay'") == 1


@pytest.mark.full
def test_a_member_that_is_cancelled_too_late_is_not_executed_again(site):
    enqueue(site, "batched", "o", {"do": "hold"}, {})
    [batch] = invocations(site, "o", 1, "task")
    cli(site, "cancel", "o1")
    cli(site, "retry", "o1")
    cli(site, "signal", batch, "go")
    assert result(site, "o1")["n"] == 1 and invocations(site, "o") == [[0, 1]]


@pytest.mark.full
@pytest.mark.parametrize(
    ("options", "message"),
    [
        ("key_by = /k", "key_by has no effect without"),
        ("key_by = customer\nordered = true", "handler.x.key_by"),
        ("debounce_ms = 5", "ordered = true if all of them share one key"),
        ("debounce_ms = 5\nbatch_size = 2", "cannot be combined"),
        ("debounce_ms = 5\ndebounce_max_ms = 2", "must not be less"),
        ("batch_wait_ms = 5", "needs batch_size"),
        ("key_rate_burst = 5", "needs key_rate_limit"),
        ("key_concurrency = 2\nstop_on_failure = true", "one run of a key at a time"),
    ],
)
def test_options_that_make_no_sense_are_refused(site, options, message):
    config = site.write_config(f"[handler.x]\nkind = exec\ncommand = cat\n{options}\n", "bad")
    done = site.holdfast("config", "check", config=config, code=None)
    assert done.returncode != 0 and message in done.stderr
