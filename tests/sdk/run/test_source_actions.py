"""Sources that continue runs, with a real pod, both SDKs and encryption."""

import json
import os
import subprocess
import uuid

import pytest
from confluent_kafka import Producer
from confluent_kafka.admin import NewTopic

import holdfast
from tests.lib.stack import wait_until
from tests.sdk.cluster import APPS, PATIENCE, python_worker, run, with_worker

pytestmark = pytest.mark.timeout(600)
LANGUAGES = pytest.mark.parametrize("language", ["python", "typescript"])
SOURCES = {
    "paid": {"action": "event", "event": "paid", "event_key": "/key", "dedup_key": "/id"},
    "brief": {"action": "event", "event": "brief", "event_key": "/key", "keep_ms": "1ms"},
    "item": {"action": "signal", "signal": "item", "task_id": "/key", "keep_ms": "1h"},
    "hasty": {"action": "signal", "signal": "item", "task_id": "/key", "keep_ms": "1ms"},
    "cart": {"action": "signal_or_start", "signal": "item", "handler": "python-cart", "task_id": "/key"},
    "stop": {"action": "cancel", "task_id": "/key"},
    "done": {"action": "complete", "tool": "job", "remote_id": "/key"},
    "refused": {"action": "complete", "tool": "job", "operation_key": "/key", "outcome": "failed"},
}
HANDLER = """
import json, sys
for line in sys.stdin:
    context = json.loads(line)["context"]
    signals = context["signals"]
    wait = {"decision": "wait_event", "name": "paid", "key": context["input"]["key"]}
    print(json.dumps({"decision": "succeed", "output": signals[0]["payload"]["n"]} if signals else wait), flush=True)
"""


def send(site, type, key, n=0, id=None):
    event = {"type": type, "key": key, "n": n, "id": id or uuid.uuid4().hex, "card": "MARK-card"}
    producer = Producer({"bootstrap.servers": site.kafka.bootstrap})
    producer.produce(site.topic("shop"), json.dumps(event))
    assert producer.flush(PATIENCE) == 0


def until(site, table, condition, *parameters, count=1):
    query = f"SELECT count(*) >= {count} FROM @schema@.{table} WHERE {condition}"
    wait_until(lambda: site.db.one(query, *parameters), PATIENCE, condition)


def waiting(site, key, count=1):
    until(site, "event_waits", "@schema@.event_key(name) = %s", str(key), count=count)


def stored(site, key):
    until(site, "keyed_events", "@schema@.event_key(name) = %s", key)


def cli(site, *words):
    command = site.command(*words, "--json", settings={"postgres.dsn": site.db.dsn})
    return [json.loads(line) for line in run(*command).splitlines()]


def dead_letter(site, reason):
    def find():
        return [letter for letter in cli(site, "dlq", "list") if letter["reason"] == reason]

    wait_until(find, PATIENCE, f"a dead letter: {reason}")
    return "{partition}:{offset}".format(**find()[0])


@pytest.fixture(scope="module")
def shop(new_site, tmp_path_factory, python_site, node_project):
    folder = tmp_path_factory.mktemp("shop")
    with new_site(folder, with_worker, python_worker(python_site, APPS / "keyed_events.py")) as made:
        topic = made.topic("shop")
        made.admin.create_topics([NewTopic(topic, 1, 1)])[topic].result(PATIENCE)
        (folder / "key").write_text(os.urandom(32).hex())
        (folder / "handler.py").write_text(HANDLER)
        made.settings |= {
            "worker.node.command": f"exec node {node_project}/keyed_events.mjs",
            "handler.exec.command": f"python3 {folder}/handler.py",
            "handler.exec.kind": "exec",
            "key.k1.file": folder / "key",
            "encryption.write_key": "k1",
        }
        for name, options in SOURCES.items():
            options = options | {"topic": topic, "filter": "/type", "filter_value": name}
            made.settings |= {f"source.{name}.{option}": value for option, value in options.items()}
        made.start().await_events("pod.running", PATIENCE)
        yield made


@pytest.fixture
def key():
    return f"{uuid.uuid4().hex[:8]} 100% é@/"


@LANGUAGES
def test_events_reach_every_run_once_in_any_order(shop, language, key):
    for _ in range(2):
        send(shop, "paid", key, 1, id=key)
    stored(shop, key)
    assert shop.client.submit(f"{language}-pay", {"key": key, "count": 1, "timeout": "0s"}).result(PATIENCE) == [1]
    runs = [shop.client.submit(f"{language}-pay", {"key": key, "count": 2}) for _ in range(3)]
    until(shop, "signals", "@schema@.event_key(name) = %s AND consumed_by IS NOT NULL", key, count=4)
    send(shop, "paid", key, 2)
    assert [run.result(PATIENCE) for run in runs] == [[1, 2]] * 3
    for table in ("keyed_events", "signals", "requests"):
        assert "MARK" not in str(shop.db.sql(f"SELECT * FROM @schema@.{table}"))


@pytest.mark.full
@LANGUAGES
def test_an_event_arrives_while_a_step_executes(shop, language, key):
    assert shop.client.submit(f"{language}-busy", {"key": key, "timeout": "0s"}).result(PATIENCE) == "timeout"
    busy = shop.client.submit(f"{language}-busy", {"key": key})
    waiting(shop, key)
    send(shop, "paid", key)
    assert busy.result(PATIENCE) == "paid"
    assert shop.client.submit(f"{language}-busy", {"key": key, "timeout": "0s"}).result(PATIENCE) == "paid"


@pytest.mark.full
@LANGUAGES
def test_a_retry_after_a_timeout_gets_only_the_late_event(shop, language, key):
    send(shop, "paid", key, 1)
    stored(shop, key)
    task = shop.client.submit(f"{language}-pay", {"key": key, "count": 2, "timeout": "0s"})
    with pytest.raises(holdfast.TaskFailed):
        task.result(PATIENCE)
    send(shop, "paid", key, 2)
    until(shop, "keyed_events", "@schema@.event_key(name) = %s", key, count=2)
    assert shop.client.retry(task.task_id).result(PATIENCE) == [1, 2]
    assert shop.client.retry(task.task_id, fresh=True, allow_succeeded=True).result(PATIENCE) == [1, 2]


@pytest.mark.full
def test_a_handler_waits_for_an_integer_key(shop):
    task = shop.client.submit("exec", {"key": 41})
    waiting(shop, 41)
    send(shop, "paid", "41", 5)
    assert task.result(PATIENCE) == 5


@pytest.mark.full
def test_unclaimed_events_are_listed(shop, key):
    send(shop, "brief", key)
    until(shop, "unclaimed_events", "true")
    assert [(event["name"], event["key"]) for event in cli(shop, "event", "list")] == [("brief", key)]


def test_signals_and_cancels_may_come_before_their_task(shop, key):
    send(shop, "item", key, 1)
    send(shop, "stop", key + "x")
    until(shop, "requests", "waiting_until > now() + interval '50 minutes'", count=2)
    cart, stopped = (shop.client.submit("python-cart", {"n": 0}, task_id=id) for id in (key, key + "x"))
    send(shop, "item", key, 2)
    assert cart.result(PATIENCE) == [0, 1, 2]
    with pytest.raises(holdfast.TaskFailed, match="cancelled"):
        stopped.result(PATIENCE)


@pytest.mark.full
def test_rekey_covers_events_and_signals_that_wait(shop, key, tmp_path):
    send(shop, "item", key, 1)
    send(shop, "paid", key, 2)
    stored(shop, key)
    (tmp_path / "key").write_text(os.urandom(32).hex())
    for write_key in ("k2", "k1"):
        settings = {"key.k2.file": tmp_path / "key", "encryption.write_key": write_key, "postgres.dsn": shop.db.dsn}
        run(*shop.command("rekey", settings=settings))
        used = shop.db.sql("SELECT key, part FROM @iface@.sealed_keys() WHERE part IN ('waiting', 'keyed_event')")
        assert [(row.key, row.part) for row in used] == [(write_key, "keyed_event"), (write_key, "waiting")]
    cart = shop.client.submit("python-cart", {"n": 0}, task_id=key)
    send(shop, "item", key, 3)
    assert cart.result(PATIENCE) == [0, 1, 3]
    assert shop.client.submit("python-pay", {"key": key, "count": 1}).result(PATIENCE) == [2]


def test_signal_or_start_from_a_source_both_clients_and_the_cli(shop, key, node_project):
    for n in (1, 2):
        send(shop, "cart", key, n)
    assert shop.client.task(key).result(PATIENCE) == [1, 1, 2]

    for _ in range(2):
        shop.client.signal_or_start("py", "item", {"n": 1}, task="python-cart", input={"n": 0}, signal_id="once")
    program = """
        const client = new (require("holdfast-sdk").Client)();
        const send = (id, n) => client.signalOrStart(id, "item", { n }, { task: "typescript-cart", input: { n: 9 } });
        send("py", 2).then(() => send("ts", 3)).finally(() => client.close());
    """
    env = os.environ | {"HOLDFAST_KAFKA_BOOTSTRAP_SERVERS": shop.kafka.bootstrap, "HOLDFAST_TOPICS_PREFIX": shop.prefix}
    run("node", "--input-type=commonjs", "-e", program, cwd=node_project, env=env)
    assert shop.client.task("py").result(PATIENCE) == [0, 1, 2]

    until(shop, "agent_runs", "task_id = 'ts'")
    start = ("item", "--payload", '{"n": 4}', "--input", '{"n": 5}', "--start")
    outcomes = [cli(shop, "signal", id, *start, "python-cart")[0]["outcome"] for id in ("ts", "cli", "cli")]
    assert outcomes == ["delivered", "created", "delivered"]
    assert [shop.client.task(id).result(PATIENCE) for id in ("ts", "cli")] == [[9, 3, 4], [5, 4, 4]]
    refused = subprocess.run(shop.command("signal", "x", *start, "typo"), capture_output=True, text=True, check=False)
    assert (refused.returncode, 'handler "typo"' in refused.stderr) == (2, True)


def test_completions_by_remote_id_and_by_key(shop, key):
    send(shop, "done", key, 7)
    stored(shop, key)
    assert shop.client.submit("python-job", {"id": key}).result(PATIENCE)["n"] == 7
    task = shop.client.submit("python-job", {"id": "other"})
    until(shop, "remote_ids", "remote_id = 'other'")
    send(shop, "refused", shop.db.one("SELECT external_key FROM @schema@.tool_operations WHERE remote_id = 'other'"))
    with pytest.raises(holdfast.TaskFailed):
        task.result(PATIENCE)


@pytest.mark.full
def test_dead_letters_of_sources_are_replayed(shop, key, tmp_path):
    send(shop, "hasty", key, 1)
    missed = dead_letter(shop, "missing")
    cart = shop.client.submit("python-cart", {"n": 0}, task_id=key)
    until(shop, "agent_runs", "task_id = %s", key)
    cli(shop, "dlq", "replay", "--reason=test", missed)
    send(shop, "item", key, 2)
    assert cart.result(PATIENCE) == [0, 1, 2]

    send(shop, "paid", None)
    (tmp_path / "fixed").write_text(json.dumps({"type": "paid", "key": key, "id": key, "n": 3}))
    replay = ("dlq", "replay", "--reason=test", dead_letter(shop, "missing_field"), "--record", str(tmp_path / "fixed"))
    assert [cli(shop, *replay)[0]["outcome"] for _ in range(2)] == ["recorded", "duplicate"]
    assert shop.client.submit("python-pay", {"key": key, "count": 1}).result(PATIENCE) == [3]


@pytest.mark.full
@pytest.mark.parametrize(
    ("options", "problem"),
    [
        ("event=paid event_key=/id handler=h", "event has no effect with action = start"),
        ("action=event event=paid", "event_key must be set for action = event"),
        ("action=event event=a@b event_key=/id", "event must be 1 to 64 characters"),
        ("action=event event=paid event_key=id", "event_key must be a JSON pointer"),
        ("action=cancel", "task_id must be set"),
        ("action=signal_or_start signal=s task_id=/id", "handler must be set"),
        ("action=complete tool=t", "operation_key or remote_id must be set"),
    ],
)
def test_incomplete_sources_are_refused(build, options, problem):
    flags = [word for option in ["topic=t", *options.split()] for word in ("--set", f"source.s.{option}")]
    done = subprocess.run(
        [f"{build}/cli/holdfast", "config", "check", *flags], capture_output=True, text=True, check=False
    )
    assert (done.returncode, f"source.s.{problem}" in done.stderr) == (1, True), done.stderr
