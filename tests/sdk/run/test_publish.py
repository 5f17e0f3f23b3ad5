"""ctx.publish() and routed results, against a real pod."""

import base64
import contextlib
import json
import subprocess

import pytest
from confluent_kafka.admin import NewTopic

import holdfast
from holdfast.testing import Runner
from tests.sdk.cluster import APPS, PATIENCE, python_worker, run, with_worker

ROUTED = ["run.started", "run.failed", "run.started", "run.succeeded"]


@pytest.mark.timeout(400)
@pytest.mark.parametrize("language", ["python", pytest.param("typescript", marks=pytest.mark.full)])
def test_messages_are_published_once_through_a_retry(new_site, language, request, kafka, tmp_path):
    if language == "python":
        command = python_worker(request.getfixturevalue("python_site"), APPS / "publish.py")
    else:
        command = f"exec node {request.getfixturevalue('node_project')}/publish.mjs"
    with new_site(tmp_path, with_worker, command) as cluster:
        topic = cluster.topic("orders")
        (tmp_path / "key").write_bytes(base64.b64encode(bytes(range(32))))
        cluster.settings |= {
            "publish.topics": topic,
            "results.handler_topics": "ship",
            "topics.partitions": 2,
            "topics.replication_factor": 1,
            "key.a.file": tmp_path / "key",
            "encryption.write_key": "a",
        }

        def holdfast_json(*words):
            return json.loads(
                subprocess.run(cluster.command(*words, "--json"), capture_output=True, check=False).stdout
            )

        def verdict():
            return next(c["result"] for c in holdfast_json("doctor")["checks"] if c["check"] == f"publish {topic}")

        assert holdfast_json("topics", "apply")["ok"]
        assert verdict() == "fail"
        cluster.admin.create_topics([NewTopic(topic, 2, 1)])[topic].result(60)
        assert (verdict(), cluster.written("orders")) == ("ok", [0, 0])

        cluster.start().await_events("pod.running", PATIENCE)
        submission = cluster.client.submit("ship", {"topic": topic})
        with pytest.raises(holdfast.TaskFailed, match="broken"):
            submission.result(PATIENCE)
        (tmp_path / "fixed").touch()
        repeated = holdfast_json("retry", submission.task_id, "--dry-run")["repeated"]
        notes = {item["note"] for item in repeated if item["name"].startswith(f"$publish:{topic}")}
        assert notes == {"is published only if it has changed"}
        cluster.client.retry(submission.task_id).result(PATIENCE)

        records = cluster.read("orders", 4, settle=True)
        assert [(r.key(), r.value()) for r in records] == [
            (b"k", '{"z":1234567890123456789,"a":"é"}'.encode()),
            (b"k", b"\0\xff"),
            (b"k", None),
            (b"k", b'"done"'),
        ]
        assert records[0].headers()[:2] == [("trace", b"t"), ("raw", b"\xff\0")]
        assert len({dict(r.headers())["holdfast-message-id"] for r in records}) == 4
        assert cluster.written("results") == [0, 0]
        for group in (None, cluster.prefix):
            with contextlib.closing(cluster.client.events(group=group)) as events:
                assert [next(events).type for _ in range(4)] == ROUTED
        if language == "typescript":
            script = request.getfixturevalue("node_project") / "routed.mjs"
            assert json.loads(run("node", script, kafka.bootstrap, cluster.prefix, topic)) == [None, ROUTED, ROUTED]

        with pytest.raises(holdfast.TaskFailed, match="publish.topics does not name"):
            cluster.client.submit("ship", {"topic": "other"}, max_attempts=1).result(PATIENCE)


@pytest.mark.parametrize(
    "message, error",
    [
        (("a b", "k", 1), "not a valid Kafka topic name"),
        (("t", 5, 1), "must be str or bytes"),
        (("t", "k", bytes(450_000)), "the limit is 450000"),
        (("t", "k", 1, {"holdfast-message-id": "x"}), "cannot be the name of a header"),
    ],
)
def test_a_bad_message_is_refused_before_it_is_recorded(message, error):
    app = holdfast.App()

    @app.task
    def ship(ctx):
        with pytest.raises((TypeError, ValueError), match=error):
            ctx.publish(*message)
        ctx.publish("t", "k", {"n": 1})

    shipped = Runner(app).start(ship)
    shipped.result()
    assert shipped.published == [("t", b"k", b'{"n":1}', {})]
