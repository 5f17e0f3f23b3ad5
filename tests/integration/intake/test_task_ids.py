"""A task ID runs once: resends, conflicts, the dead letters of sources and their replay."""

import json
import random

import pytest
from confluent_kafka import Producer

CONFIG = """\
[source.orders]
topic = {p}orders
handler = job
ordered = false
task_id = /id
[source.visits]
topic = {p}visits
handler = job
ordered = false
task_id = /id
task_id_prefix = visit-
first_only = true
[source.payments]
topic = {p}payments
handler = job
ordered = false
task_id = /id
task_id_prefix = pay-
dedup_key = /event
not_before_from = /at
[handler.job]
kind = command
command = echo 42
"""
LATER = "2099-01-02T03:04:05Z"
TOPICS = ("tasks", "intents", "wakeups", "dead-letters", "orders", "visits", "payments")


@pytest.fixture(scope="module")
def site(new_site, tmp_path_factory):
    with new_site(tmp_path_factory.mktemp("ids"), topic_names=TOPICS) as made:
        made.producer = Producer({"bootstrap.servers": made.bootstrap})
        made.start_pod(CONFIG.format(p=made.prefix))
        made.config = made.write_config(CONFIG.format(p=made.prefix), "operator", made.boss_dsn)
        yield made


def send(site, topic, *values):
    for value in values:
        site.producer.produce(site.topic(topic), value if isinstance(value, str) else json.dumps(value), "key")
    assert site.producer.flush(60) == 0


def outcomes(site, task, count):
    """What became of the task's first `count` records."""
    site.until(f"(SELECT count(*) >= {count} FROM @schema@.requests WHERE task_id = '{task}')")
    rows = site.db.sql("SELECT outcome FROM @schema@.requests WHERE task_id = %s ORDER BY created_at", task)
    return [row.outcome for row in rows]


def letters(site, text, wanted=1):
    """The ID and headers of the dead letters whose value has this text."""
    for count in range(wanted, 100):
        records = [r for r in site.read("dead-letters", count, settle=True) if text.encode() in r.value()]
        if len(records) >= wanted:
            return [(f"{r.partition()}:{r.offset()}", dict(r.headers())) for r in records]


def runs(site, task):
    return site.db.one("SELECT count(*) FROM @schema@.agent_runs WHERE task_id = %s", task)


@pytest.mark.parametrize(
    ("fields", "outcome"),
    [
        ({}, "duplicate"),
        ({"priority": 3, "labels": {"a": "b"}}, "duplicate"),
        ({"input": {"cents": 900}}, "request_conflict"),
        ({"input": {"cents": 900}, "dedup": "task_id", "request_id": "explicit"}, "request_conflict"),
        ({"not_before": LATER}, "request_conflict"),
        ({"request_id": "again"}, "request_conflict"),
        ({"on_active": "reject"}, "request_conflict"),
        ({"request_id": "resent", "dedup": "task_id"}, "duplicate"),
        ({"request_id": "wanted", "on_active": "reject", "dedup": "none"}, "created"),
        ({"dedup": "none"}, "created"),
        ({"on_active": "join"}, "created"),
        ({"on_active": "cancel_previous"}, "created"),
    ],
)
def test_a_second_record(site, prefix, fields, outcome):
    record = {"task_id": prefix, "handler": "job", "input": {"cents": 500}}
    send(site, "tasks", record)
    site.await_run(prefix, "succeeded")
    send(site, "tasks", record | fields)
    assert outcomes(site, prefix, 2) == ["created", outcome]


def random_value(rng, depth):
    """JSON text, so that numbers keep their spelling."""
    texts = ["", "a", "b", "ab", "é", "\U0001f600", '\\"\n\x01\x7f', "1.0,", "value"]
    numbers = ["0", "-0.0", "7", "1.50", "100", "1e2", "1E-7", "12345678901234567890123.40", "-2.5e+30"]
    tags = [("$decimal", "12.30"), ("$bigint", "9007199254740993"), ("$float", "1e+16"), ("$bigint", "x")]
    tags += [("$datetime", "2027-01-01T00:00:00+01:00[Europe/Berlin]"), ("$dict", [[10, 1.0], [9, []]]), ("$dict", [1])]
    kind = rng.randrange(6 if depth else 4)
    if kind == 4:
        return "[" + ",".join(random_value(rng, depth - 1) for _ in range(rng.randrange(4))) + "]"
    if kind == 5:
        keys = rng.sample(texts, rng.randrange(5))
        return "{" + ",".join(f"{json.dumps(key)}:{random_value(rng, depth - 1)}" for key in keys) + "}"
    tagged = json.dumps(dict(zip(("$holdfast", "value"), rng.choice(tags), strict=True)))
    return [json.dumps(rng.choice(texts)), rng.choice(numbers), rng.choice(["true", "false", "null"]), tagged][kind]


def test_pods_and_enqueue_compute_the_same_digest(site):
    rng = random.Random(131)
    record = '{"task_id": "digest-%d", "handler": "job", "not_before": "%s", "input": {"v": %s, "w": %s}}'
    send(site, "tasks", *(record % (n, LATER, random_value(rng, 3), random_value(rng, 1)) for n in range(300)))
    site.until("(SELECT count(*) = 300 FROM @schema@.agent_tasks WHERE task_id ^@ 'digest-')")
    assert not site.db.sql(
        "SELECT d.input FROM @schema@.agent_tasks k JOIN @schema@.run_data d ON d.run_id = k.active_run_id "
        "WHERE k.task_id ^@ 'digest-' "
        "AND k.input_digest IS DISTINCT FROM @schema@.stored_digest(@schema@.input_digest(d.input))"
    )


def test_type_tags_do_not_make_another_input(site):
    plain = {"cents": "12.30", "at": "2027-01-01T00:00:00+01:00", "by": {"7": [1]}}
    tagged = {
        "by": {"$holdfast": "$dict", "value": [[7, {"$holdfast": "$tuple", "value": [1.0]}]]},
        "at": {"$holdfast": "$datetime", "value": plain["at"] + "[Europe/Berlin]"},
        "cents": {"$holdfast": "$decimal", "value": "12.30"},
    }
    send(site, "tasks", *({"task_id": "tags", "handler": "job", "input": value} for value in (plain, tagged)))
    assert outcomes(site, "tags", 2) == ["created", "duplicate"]


def test_replaying_a_conflict_takes_a_decision(site):
    send(site, "orders", *({"id": "shared", "cents": cents} for cents in (1, 1, 2, 3)))
    assert outcomes(site, "shared", 4) == ["created", "duplicate", "request_conflict", "request_conflict"]
    run_id = site.await_run("shared", "succeeded")
    (second, headers), (third, _) = letters(site, "shared", 2)
    assert headers["reason"] == b"request_conflict" and run_id in headers["detail"].decode()

    for selection in [second], ["--search", "shared"]:
        refused = site.holdfast("dlq", "replay", *selection, "-r", "test", config=site.config, code=None)
        assert refused.returncode != 0 and "--run-again" in refused.stderr
    assert runs(site, "shared") == 1
    for _ in range(2):
        assert not site.holdfast("dlq", "replay", second, "--task", "own", "-r", "test", config=site.config).stderr
        site.cli("dlq", "replay", third, "--run-again", "-r", "test")
    assert (runs(site, "own"), runs(site, "shared")) == (1, 2)


@pytest.mark.parametrize("topic", ["tasks", "orders"])
@pytest.mark.parametrize("first", ["--task", "--run-again", "--record"])
def test_a_dead_letter_is_applied_once_whatever_the_options(site, topic, first):
    task = f"once-{topic}{first}"

    def record(task_id, cents):
        event = {"id": task_id, "cents": cents}
        return event if topic == "orders" else {"task_id": task_id, "handler": "job", "input": event}

    def replay(*options, corrected=None):
        return site.cli("dlq", "replay", letter, *options, "-r", "test", stdin=json.dumps(corrected))

    send(site, topic, record(task, 1), record(task, 2))
    [(letter, _)] = letters(site, task)
    site.await_run(task, "succeeded")
    became = task if first == "--run-again" else f"{task}-b"
    options = {"--task": ["--task", became], "--run-again": ["--run-again"], "--record": ["--record", "-"]}
    replay(*options[first], corrected=record(became, 2))
    site.await_run(became, "succeeded")
    elsewhere = record(f"{task}-d", 2) | {"tenant_id": "other"}
    for options in [], ["--run-again"], ["--task", f"{task}-c"], ["--record", "-"]:
        assert f"already applied; task {became};" in replay(*options, corrected=elsewhere)
    assert site.db.one("SELECT count(*) FROM @schema@.agent_runs WHERE task_id ^@ %s", task) == 2
    assert json.loads(site.cli("dlq", "show", letter, "--json"))["replayed_as"] == became
    assert f"(replayed as task {became})" in site.cli("dlq", "list", "--search", task)


def test_replays_with_different_options_share_their_request_id(site):
    """So only one takes effect, even if both are sent before a pod has read either."""
    send(site, "tasks", *({"task_id": "raced", "handler": "job", "input": {"n": n}} for n in (1, 2)))
    [(letter, _)] = letters(site, "raced")
    site.await_run("raced", "succeeded")
    site.cli("dlq", "replay", letter, "--task", "raced-b", "-r", "test")
    site.db.sql("DELETE FROM @schema@.operator_actions WHERE target ->> 'id' = %s", letter)
    assert "already applied; task raced-b;" in site.cli("dlq", "replay", letter, "--run-again", "-r", "test")
    assert runs(site, "raced") == 1


@pytest.mark.parametrize("topic", ["tasks", "orders"])
def test_a_conflict_that_was_sent_twice_runs_again_once(site, topic):
    task = f"again-{topic}"
    events = [{"id": task, "cents": cents} for cents in (1, 2, 2, 3)]
    records = [{"task_id": task, "handler": "job", "input": event} for event in events]
    send(site, topic, *(records if topic == "tasks" else events))
    counts = []
    for letter, _ in letters(site, task, 3):
        site.await_run(task, "succeeded")
        site.cli("dlq", "replay", letter, "--run-again", "-r", "test")
        counts.append(runs(site, task))
    assert counts == [2, 2, 3]


def test_replays_of_a_record_that_was_sent_twice_run_once(site):
    record = {"task_id": "typo", "handler": "jbo"}
    send(site, "tasks", record, record)
    for letter, _ in letters(site, "typo", 2):
        site.cli("dlq", "replay", letter, "--record", "-", "-r", "test", stdin=json.dumps(record | {"handler": "job"}))
        site.await_run("typo", "succeeded")
    assert runs(site, "typo") == 1


def test_first_only_drops_later_events(site):
    send(site, "visits", {"id": "visitor", "page": 1}, {"id": "visitor", "page": 2})
    assert outcomes(site, "visit-visitor", 2) == ["created", "duplicate"]


def test_each_dedup_key_runs_the_task_again(site):
    for event in "first", "second":
        send(site, "payments", {"id": "twice", "event": event})
        site.await_run("pay-twice", "succeeded")
    assert outcomes(site, "pay-twice", 2) == ["created", "created"]


def test_a_task_that_a_signal_started_has_its_input(site):
    start = {"task_id": "signalled", "handler": "job", "input": {"n": 1}}
    send(site, "tasks", start | {"type": "signal_or_start", "name": "go"})
    site.await_run("signalled", "succeeded")
    assert site.db.one("SELECT input_digest FROM @schema@.agent_tasks WHERE task_id = 'signalled'")
    send(site, "tasks", start, start | {"input": {"n": 2}})
    assert outcomes(site, "signalled", 4)[2:] == ["duplicate", "request_conflict"]


def test_an_event_for_an_active_task_is_a_dead_letter(site):
    send(site, "payments", {"id": "busy", "event": "e1", "at": LATER}, {"id": "busy", "event": "e2"})
    [(letter, headers)] = letters(site, "busy")
    assert headers["reason"] == b"task_active"
    site.cli("cancel", "pay-busy", "--reason", "test")
    site.cli("dlq", "replay", letter, "-r", "test")
    site.await_run("pay-busy", "succeeded")
