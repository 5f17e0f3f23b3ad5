"""The Java SDK's own tests, and what the shared suites leave out."""

import json
import os
import shlex
import subprocess
import zipfile
from pathlib import Path

import pytest
from confluent_kafka.admin import NewTopic

import holdfast
from tests.lib import stack
from tests.lib.stack import wait_until
from tests.sdk.cluster import PATIENCE, replace_worker, run, with_worker
from tests.sdk.java.fixtures import QUICK, class_path, pack
from tests.sdk.streaming import OPERATOR, serve, with_streams
from tests.sdk.takeover import replaced_installation

pytestmark = [pytest.mark.java, pytest.mark.timeout(900)]
CARD = "4242-0000-1111"


def test_unit_tests(java_app):
    java_app.test("--exclude-tag=pod", "--exclude-tag=slow")


@pytest.mark.full
def test_slow_unit_tests(java_app):
    java_app.test("--include-tag=slow")


def test_a_worker_without_the_pipes_of_its_pod_says_so(java_app):
    started = {"HOLDFAST_WORKER_PROTOCOL": "1", "HOLDFAST_WORKER_PROTOCOL_MAX": "3"}
    done = subprocess.run(java_app("polyglot"), env=os.environ | started, capture_output=True, text=True, check=False)
    assert done.returncode == 2 and "start java directly" in done.stderr


@pytest.fixture(scope="module")
def jar(java_app, tmp_path_factory):
    return pack(tmp_path_factory.mktemp("jar") / "shop.jar", java_app.classes, "apps", "apps.Shop", java_app.libraries)


@pytest.mark.full
def test_the_build_id_follows_the_contents_of_the_class_path(java_app, jar, tmp_path):
    def build_id(*places):
        environment = os.environ | {"HOLDFAST_WORKER_PROTOCOL": "1", "HOLDFAST_WORKER_PROTOCOL_MAX": "3"}
        command = "java", *QUICK, "-cp", class_path(*places), "apps.Shop"
        hello = run("sh", "-c", '"$@" 3<&0 4>&1 >&2', "sh", *command, input="", env=environment)
        return json.loads(hello.split(" ", 2)[2])["build"]

    rebuilt = pack(tmp_path / "other.jar", java_app.classes, "apps", "apps.Shop", java_app.libraries)
    (folder := tmp_path / "resources").mkdir()
    ids = [build_id(jar, folder), build_id(rebuilt, folder)]
    (folder / "application.properties").write_text("changed")
    with zipfile.ZipFile(rebuilt, "a") as archive:
        archive.writestr("rules.txt", "changed")
    assert ids[0] == ids[1] and len({ids[0], build_id(jar, folder), build_id(rebuilt, folder)}) == 3


@pytest.fixture(scope="module")
def redis():
    with stack.Redis() as server:
        yield server


@pytest.fixture(scope="module")
def cluster(new_site, redis, java_app, tmp_path_factory):
    folder = tmp_path_factory.mktemp("shop")
    with new_site(folder, with_streams, "exec " + shlex.join(java_app("shop")), redis) as made:
        made.settings |= {
            "results.encoding": "msgpack",
            "results.handler_topics": "echo",
            "encryption.program_output": "false",
        }
        made.settings |= {
            "publish.topics": made.topic("mended"),
            "topics.replication_factor": 1,
            "topics.partitions": 2,
        }
        made.settings["worker.app.command"] = f"TOPIC={made.topic('mended')} {made.settings['worker.app.command']}"
        made.admin.create_topics([NewTopic(made.topic("mended"), 1, 1)])[made.topic("mended")].result(PATIENCE)
        run(*made.command("topics", "apply"))
        made.start().await_events("pod.running", PATIENCE)
        serve(made)
        yield made


def paid_order(cluster, task_id):
    submission = cluster.client.submit("order", {"card": CARD}, task_id=task_id)
    waiting = "SELECT count(*) FROM @schema@.agent_runs WHERE task_id = %s AND wait_signal = 'answer'"
    wait_until(lambda: cluster.db.one(waiting, task_id), PATIENCE, "the payment")
    return submission


def notes(cluster):
    return Path(cluster.folder, "notes").read_text().splitlines()


@pytest.mark.full
def test_logs_survive_a_replay_once_and_a_failure_is_rolled_back(cluster):
    pod, order = cluster.pods[-1], paid_order(cluster, "logged")
    assert CARD not in cluster.db.one("SELECT string_agg(entries::text, '') FROM @schema@.run_journal")
    replace_worker(pod)  # the next JVM iterates over the request's Set.of in another order
    cluster.client.signal("logged", "answer", "no")
    with pytest.raises(holdfast.TaskFailed, match="refused"):
        order.result(PATIENCE)
    wait_until(lambda: "refund 5 r1" in notes(cluster), PATIENCE, "the rollback")
    assert notes(cluster) == ["charge 5", "refund 5 r1"]

    def lines():
        return [line for line in pod.events("worker.output") if line.get("task_id") == "logged"]

    wait_until(lambda: "after" in [line["text"] for line in lines()], PATIENCE, "the last line")
    expected = [("before", None), ("in the step", "quote"), ("between", None), ("after", None)]
    assert [(line["text"], line.get("step")) for line in lines()] == expected
    assert (lines()[2]["level"], lines()[2]["logger"]) == ("error", "shop") and "caught" in lines()[2]["traceback"]
    assert "a banner on stdout" in [line["text"] for line in pod.events("worker.output")]
    [step] = json.loads(run(*cluster.command("steps", "logged", "--json", settings=cluster.operator)))["items"]
    assert step["duration_ms"] >= 0


@pytest.mark.full
def test_an_operators_result_must_fit_the_result_type(cluster):
    submission = cluster.client.submit("doubt")
    [unknown] = wait_until(lambda: cluster.db.sql("SELECT * FROM @schema@.unknown_operations"), PATIENCE, "the call")

    def resolve(result):
        flags = f"--succeeded --evidence statement --reason checked --revision {cluster.db.operation(unknown.operation_id).revision}"
        words = "op", "resolve", unknown.operation_id, "--result", json.dumps(result), *flags.split()
        return subprocess.run(
            cluster.command(*words, settings=cluster.operator), capture_output=True, text=True, check=False
        )

    assert "result.cents is required" in resolve({"id": "r9"}).stderr
    assert resolve({"id": "r9", "cents": 7}).returncode == 0
    assert submission.result(PATIENCE) == {"id": "r9", "cents": 7}


@pytest.mark.full
@pytest.mark.parametrize(
    ("code", "step"),
    [("cents", "pay"), *(pytest.param(*case, marks=pytest.mark.full) for case in (("", None), ("step", "quote")))],
)
def test_replay_checks_a_jar_against_encrypted_runs(cluster, jar, tmp_path, code, step):
    order, environment = paid_order(cluster, f"replayed-{code}"), os.environ | {"CODE": code}
    options = {"env": environment, "capture_output": True, "text": True, "check": False}
    done = subprocess.run(cluster.command("replay", str(jar), "--json", "--export", str(tmp_path)), **options)
    assert done.returncode == bool(step), done.stderr
    groups = json.loads(done.stdout)["groups"]
    assert [group["step"] for group in groups] == [step] * bool(step)
    if code == "cents":
        assert "request.cents" in groups[0]["detail"]
    else:
        history = next(file for file in tmp_path.iterdir() if json.loads(file.read_text())["handler"] == "order")
        assert ("DivergedException" in subprocess.run(["java", "-jar", jar, history], **options).stderr) == bool(step)
    cluster.client.signal(order.task_id, "answer", "yes")
    assert order.result(PATIENCE) == CARD


@pytest.mark.full
def test_the_client_with_routed_messagepack_results(cluster, java_app):
    kafka = {"HOLDFAST_KAFKA_BOOTSTRAP_SERVERS": cluster.kafka.bootstrap, "HOLDFAST_TOPICS_PREFIX": cluster.prefix}
    places = {"D": str(cluster.folder), "REPLACED_PREFIX": replaced_installation(cluster.kafka)}
    java_app.test("--include-tag=pod", "--exclude-tag=api", environment=kafka | places)
    first, tombstone = cluster.read("mended", 2, settle=True)
    assert (json.loads(first.value()), first.headers()[0]) == ({"a": 1, "b": 2, "c": 3, "d": 4}, ("raw", b"\xff\0"))
    assert (tombstone.key(), tombstone.value()) == (b"fix", None)


@pytest.mark.full
def test_the_client_with_the_http_api(cluster, java_app):
    kafka = {"HOLDFAST_KAFKA_BOOTSTRAP_SERVERS": cluster.kafka.bootstrap, "HOLDFAST_TOPICS_PREFIX": cluster.prefix}
    api = {"HOLDFAST_CLIENT_API": f"http://{cluster.address}", "HOLDFAST_CLIENT_TOKEN": OPERATOR}
    java_app.test("--include-tag=api", environment=kafka | api)


@pytest.mark.full
def test_threads_are_virtual(cluster):
    assert cluster.client.submit("threads").result(PATIENCE).startswith("VirtualThread")


@pytest.mark.full
def test_platform_threads_can_be_chosen(new_site, java_app, tmp_path):
    option = "-Dholdfast.virtualThreads=false"
    java_app.test("--exclude-tag=pod", options=[option])
    with new_site(tmp_path, with_worker, "exec " + shlex.join(java_app("shop", option))) as cluster:
        cluster.start().await_events("pod.running", PATIENCE)
        assert cluster.client.submit("threads").result(PATIENCE).startswith("Thread")
