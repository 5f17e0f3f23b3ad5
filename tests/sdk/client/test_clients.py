"""The Kafka clients, and what a pod says about a worker that cannot start."""

import asyncio
import contextlib
import json
import os
import shlex
import shutil
import sys
from datetime import UTC, datetime
from pathlib import Path

import pytest

import holdfast
from holdfast import events
from tests.lib.stack import wait_until
from tests.sdk.cluster import APPS, PATIENCE, PIP_OFFLINE, ROOT, python_worker, run, with_worker

pytestmark = pytest.mark.timeout(600)


@pytest.fixture(scope="module")
def cluster(new_site, python_site, tmp_path_factory):
    with new_site(
        tmp_path_factory.mktemp("cluster"), with_worker, python_worker(python_site, APPS / "conformance.py")
    ) as made:
        made.start().await_events("pod.running", PATIENCE)
        yield made


def test_a_resent_submission_returns_the_first_result(cluster):
    assert cluster.client.submit("square", {"n": 5}, task_id="once").result(PATIENCE) == 25
    with holdfast.Client(cluster.kafka.bootstrap, topic_prefix=cluster.prefix) as client:
        assert client.submit("square", {"n": 5}, task_id="once").result(PATIENCE) == 25
        with pytest.raises(holdfast.TaskFailed, match="with another input"):
            client.submit("square", {"n": 6}, task_id="once").result(PATIENCE)
        assert client.task("once").result(PATIENCE) == 25
        for expected in ([events.RunStarted, events.RunSucceeded], [events.RunSucceeded, events.SubmissionDuplicate]):
            with contextlib.closing(client.events(task_id="once", group=cluster.prefix)) as stream:
                assert [type(next(stream)), type(next(stream))] == expected


def test_a_wait_follows_the_callers_own_request_id(cluster):
    for _ in range(2):
        assert cluster.client.submit("square", {"n": 4}, task_id="named", request_id="r1").result(PATIENCE) == 16


def test_a_call_returns_the_result_of_a_function_tool(cluster):
    assert cluster.client.call("epoch").result(PATIENCE) == 1
    with pytest.raises(holdfast.TaskFailed, match="rejected.*epoc"):
        cluster.client.call("epoc", {"n": 1}).result(PATIENCE)


def test_a_rejected_submission_can_be_corrected(cluster):
    with pytest.raises(holdfast.TaskFailed, match="rejected.*priority"):
        cluster.client.submit("square", task_id="typo", priority=5000).result(PATIENCE)
    assert cluster.client.submit("square", {"n": 2}, task_id="typo").result(PATIENCE) == 4
    with pytest.raises(TimeoutError):
        cluster.client.task("nobody").result("10ms")


def test_a_refused_signal_does_not_end_the_wait_for_a_queued_task(cluster):
    task = cluster.client.submit("square", {"n": 3}, task_id="queued", not_before=datetime(2099, 1, 1, tzinfo=UTC))
    cluster.produce("tasks", "queued", {"type": "signal", "task_id": "queued", "name": "go", "data": {}})
    with contextlib.closing(cluster.client.events(task_id="queued")) as stream:
        assert next(stream).type == "submission.rejected"
    cluster.client.cancel("queued")
    with pytest.raises(holdfast.TaskFailed) as ended:
        task.result(PATIENCE)
    assert (ended.value.status, ended.value.calls, ended.value.calls_truncated) == ("cancelled", [], False)


def test_the_error_lists_a_call_in_doubt(cluster):
    task = cluster.client.submit("escalate", task_id="abandoned")
    with contextlib.closing(cluster.client.events(task_id="abandoned")) as stream:
        next(event for event in stream if event.type == "operation.needs_decision")
    cluster.client.cancel("abandoned")
    with pytest.raises(holdfast.TaskFailed) as ended:
        task.result(PATIENCE)
    assert [call["outcome"] for call in ended.value.calls] == ["in_doubt"]


def test_a_refused_retry_ends_the_wait(cluster):
    with pytest.raises(holdfast.TaskFailed, match="rejected.*missing"):
        cluster.client.retry("never-submitted").result(PATIENCE)
    task = cluster.client.submit("escalate", task_id="doubtful")
    with contextlib.closing(cluster.client.events(task_id="doubtful")) as stream:
        next(event for event in stream if event.type == "operation.unknown")
    cluster.client.signal("doubtful", "go")
    assert task.result(PATIENCE) == "gave_up"
    with pytest.raises(holdfast.TaskFailed, match="rejected.*unsettled_operations"):
        cluster.client.retry("doubtful").result(PATIENCE)


def test_the_async_client(cluster):
    async def use():
        async with holdfast.AsyncClient(cluster.kafka.bootstrap, topic_prefix=cluster.prefix, tenant_id="a") as client:
            tasks = await asyncio.gather(*(client.submit("square", {"n": n}, task_id="x" * n) for n in range(1, 9)))
            assert await asyncio.gather(*tasks) == [n * n for n in range(1, 9)]
            task = await client.submit("replay", {"text": ""})
            async for event in client.events():
                if isinstance(event, events.Emitted):
                    await client.signal(event.task_id, "go")
                    return await task, event.data["value"]

    output, emitted = asyncio.run(asyncio.wait_for(use(), PATIENCE))
    assert output == emitted


def test_the_typescript_client(cluster, node_project):
    address = {"HOLDFAST_KAFKA_BOOTSTRAP_SERVERS": cluster.kafka.bootstrap, "HOLDFAST_TOPICS_PREFIX": cluster.prefix}
    run("node", "client.mjs", cwd=node_project, env=os.environ | address)


@pytest.mark.full
def test_python_installs_from_a_git_url(tmp_path):
    repository = tmp_path / "repository"
    shutil.copytree(ROOT / "sdk/python", repository / "sdk/python")
    run(
        "git init -q && git add . && git -c user.name=test -c user.email=test@example.invalid commit -qm SDK",
        shell=True,
        cwd=repository,
    )
    run(
        sys.executable,
        "-m",
        "pip",
        "install",
        *PIP_OFFLINE,
        "--target",
        tmp_path / "site",
        f"git+file://{repository}#subdirectory=sdk/python",
    )
    found = run(sys.executable, "-c", "import holdfast.testing; print(holdfast.__file__)", cwd=tmp_path / "site")
    assert Path(found.strip()).is_relative_to(tmp_path) and (tmp_path / "site/holdfast/py.typed").exists()


def declared(options_by_name):
    return {name: {"defaults": "0.7"} | options for name, options in options_by_name.items()}


def hello(**fields):
    body = {"protocol": 3, "tasks": {}, "tools": {}} | fields
    body |= {kind: declared(body[kind]) for kind in ("tasks", "tools") if body[kind]}
    return f"echo {shlex.quote('0 hello ' + json.dumps(body))} >&4; cat <&3"


@pytest.mark.full
@pytest.mark.parametrize(
    ("command", "settings", "message"),
    [
        ("printf 'no module named x'; exit 1", {}, "no module named x"),
        ("exit 7", {}, "worker app ended with exit code 7"),
        ("cat <&3", {"worker.app.start_timeout_ms": 100}, "within start_timeout_ms"),
        ("echo nonsense >&4; cat <&3", {}, "ID VERB JSON"),
        (hello(protocol=99), {}, "unsupported protocol version"),
        (hello(tasks=[]), {}, "must map names to objects"),
        (hello(tools={"pay": {"capability": "idempotency_key"}}), {}, "needs retention_ms"),
        (hello(tools={"pay": {"timeot_ms": 1}}), {}, "did you mean tool.pay.timeout_ms"),
        (hello(tools={"pay": {"absent_is_final_after_ms": 1}}), {}, "requires a status query"),
        (hello(tasks={"a": {"mask": "/x"}}), {}, "set mask in the configuration file"),
        (hello(tasks={"a": {}}), {"worker.b.command": hello(tasks={"a": {}})}, "workers app and b both declare"),
        (hello(tasks={"a": {}}), {"handler.a.kind": "worker", "handler.a.command": "true"}, "takes no command"),
        (hello(), {"handler.a.kind": "worker"}, "no [worker.NAME] declares it"),
        (hello(), {"tool.a.kind": "worker"}, "read-only tools are steps"),
    ],
)
def test_a_pod_refuses_a_broken_worker(cluster, command, settings, message):
    pod = cluster.start({"worker.app.command": command} | settings)
    assert pod.wait(PATIENCE) == 2
    assert message in pod.tail()


@pytest.mark.full
def test_a_restarted_worker_cannot_change_its_declarations(cluster, tmp_path):
    command = f"if mkdir {tmp_path}/started; then {hello()}; else {hello(tasks={'new': {}})}; fi"
    pod = cluster.start(
        {"worker.app.command": command, "worker.app.heartbeat_timeout_ms": 100, "ingest.enabled": "false"}
    )
    wait_until(lambda: len(pod.events("worker.ended")) > 1, PATIENCE, "two worker processes ended")
    first, second, *_ = (event["detail"] for event in pod.events("worker.ended"))
    assert "did not respond" in first and "restart the pod" in second


@pytest.mark.full
def test_a_pod_stops_while_its_worker_is_starting(new_site, tmp_path):
    cluster = new_site(tmp_path, with_worker, "echo loading; exec sleep 600")
    try:
        pod = cluster.start({"worker.app.start_timeout_ms": 300000})
        pod.await_events("worker.output", PATIENCE)
    finally:
        cluster.finish()  # sends SIGTERM and expects status 0
    assert pod.events("pod.signal") and not pod.events("worker.ended")
