"""Values that are too large for Kafka, from a client through an encrypting pod and back."""

import base64
import contextlib
import json
import os
import shlex
import subprocess
import uuid
from pathlib import Path

import psycopg
import pytest

import holdfast
from tests.lib.stack import free_port, wait_until
from tests.sdk.cluster import API_ACCESS, API_TOKEN, PATIENCE, replace_worker, run, with_worker
from tests.sdk.languages import LANGUAGES, command, worker

pytestmark = pytest.mark.timeout(900)
LIMIT = 16 << 20
PHOTO = "PHOTO" + base64.b64encode(os.urandom(900_000)).decode()


def operate(site, *words, settings=None, **options):
    return run(*site.command(*words, settings={"postgres.dsn": site.boss_dsn} | (settings or {})), **options)


def upload(site, task, **fields):
    return site.web._api.request("uploads", body={"task_id": task, "input": {"text": PHOTO}} | fields)


def uploads(site, task):
    return site.db.one("SELECT count(content) FROM @schema@.uploads WHERE task_id = %s", task)


@contextlib.contextmanager
def started(request, start_worker, settings=None):
    folder = request.getfixturevalue("tmp_path_factory").mktemp("large")
    site = request.getfixturevalue("new_site")(folder, with_worker, start_worker)
    for key in ("k1", "k2"):
        (folder / key).write_bytes(base64.b64encode(os.urandom(32)))
        site.settings[f"key.{key}.file"] = folder / key
    site.settings |= {"encryption.write_key": "k1", "privacy.mask": "/secret"}
    address = f"127.0.0.1:{free_port()}"
    site.url = f"http://{address}"
    serve = site.command("serve", settings=API_ACCESS | {"postgres.dsn": site.boss_dsn, "api.listen": address})
    with (
        subprocess.Popen(serve, stdout=subprocess.PIPE) as server,
        holdfast.Client(site.kafka.bootstrap, topic_prefix=site.prefix, api=site.url, token=API_TOKEN) as site.web,
    ):
        try:
            assert b"listening" in server.stdout.readline()
            site.start(settings)
            site.until("EXISTS (SELECT FROM @schema@.registry WHERE name = 'echo')")
            yield site
        finally:
            server.terminate()
            site.finish()
    assert server.returncode == 0


def recorded(request, language):
    """A worker that copies all that it receives to the file "sent"."""
    copying = f'exec 3< <(exec tee -a "$D/sent" <&3 4>&-); {worker(request, language, "large")}'
    return f"exec bash -c {shlex.quote(copying)}"


@pytest.fixture(scope="module")
def site(request):
    """Every wait parks."""
    with started(request, recorded(request, "python"), {"pool.live_ms": 0}) as site:
        yield site


@pytest.mark.full
@pytest.mark.parametrize("size", [1_000_000, LIMIT - 100])
@pytest.mark.parametrize("language", LANGUAGES)
def test_every_kind_of_value(request, language, size):
    with started(request, recorded(request, language)) as site:
        script = [word for word in command(request, language, "large") if word not in ("-m", "holdfast")]
        settings = {
            "KAFKA_BOOTSTRAP_SERVERS": site.kafka.bootstrap,
            "TOPICS_PREFIX": site.prefix,
            "CLIENT_API": site.url,
            "CLIENT_TOKEN": API_TOKEN,
        }
        run(
            *script,
            str(size),
            timeout=800,
            env=os.environ | {f"HOLDFAST_{name}": value for name, value in settings.items()},
        )
        records = site.read("tasks", 2) + site.read("results", 1, settle=True)
        assert max(len(record.value()) for record in records) < 2000
        site.until("count(*) = 2 AND count(content) = 0 FROM @schema@.uploads")
        small = {"text": "x" * 300_000, "last": False}
        site.web.signal_or_start("kept", "photo", small["text"], task="tour", input=small)
        site.await_run("kept", "succeeded", PATIENCE)
        assert b'"kept":true' in Path(site.folder, "sent").read_bytes()
        with pytest.raises(holdfast.TaskFailed, match="succeeded, but its result was not stored"):
            site.web.submit("fetch", {"size": LIMIT}).result(PATIENCE)


@pytest.mark.full
@pytest.mark.parametrize("language", LANGUAGES)
def test_a_worker_forgets_the_oldest_large_run(request, language):
    with started(request, recorded(request, language), {"pool.max_context_bytes": 1, "pool.live_ms": 0}) as site:
        first = site.web.submit("tour", {"text": "a" * 300_000, "last": False}, task_id="a")
        site.until("count(wait_signal) = 1 FROM @schema@.agent_runs")
        site.web.submit("tour", {"text": "b" * 300_000, "last": False})
        site.until("count(wait_signal) = 2 FROM @schema@.agent_runs")
        sent, run_id = Path(site.folder, "sent"), site.run_status("a").run_id
        site.web.signal("a", "photo", "a" * 300_000)
        assert first.result(PATIENCE)["text"] == "a" * 300_000
        later = sent.read_text().split(f'forget {{"run_id":"{run_id}"}}')[1]
        starts = [line for line in later.splitlines() if f'"first_run_id":"{run_id}"' in line]
        assert ['"since_epoch"' in line for line in starts[:2]] == [True, False]


@pytest.mark.full
def test_a_success_with_an_oversized_result_is_never_repeated(site):
    for attempt in (lambda: site.web.submit("fetch", {"size": LIMIT}, task_id="over"), lambda: site.web.retry("over")):
        with pytest.raises(holdfast.TaskFailed) as failed:
            attempt().result(PATIENCE)
        assert failed.value.failure["reason"] == "result_too_large"
    operation = site.db.operation(failed.value.failure["detail"].split()[1])
    assert operation.status == "succeeded"
    correction = ["--succeeded", "--result", '"abc"', "--evidence", "stored elsewhere", "--reason", "too large"]
    operate(site, "op", "correct", operation.operation_id, "--revision", str(operation.revision), *correction)
    assert site.web.retry("over").result(PATIENCE) == 3
    assert Path(site.folder, "over").read_text() == "x"


@pytest.mark.full
def test_large_and_small_signals_keep_their_order_and_ids_through_a_replay(site):
    site.web.signal_or_start("order", "item", PHOTO, task="collect", input={"count": 5}, signal_id="a")
    for payload, signal_id in (("s", "b"), (PHOTO + "x", "c"), (PHOTO + "x", "c"), ("ss", "d")):
        site.web.signal("order", "item", payload, signal_id=signal_id)
    site.until("count(consumed_by) = 4 FROM @schema@.signals WHERE task_id = 'order'")
    replace_worker(site.pods[0])
    operate(site, "signal", "order", "item", "--payload", "-", input=json.dumps(PHOTO))
    assert site.web.task("order").result(PATIENCE) == [len(PHOTO), 1, len(PHOTO) + 1, 2, len(PHOTO)]
    assert uploads(site, "order") == 0


@pytest.mark.full
def test_values_are_not_sent_again_with_every_step(site):
    task = site.web.submit("linger", {"text": "INPUT" + PHOTO})
    site.web.signal(task.task_id, "photo", "SIGNAL" + PHOTO)
    for _ in range(3):
        site.web.signal(task.task_id, "go")
    assert task.result(PATIENCE) == [len(PHOTO) + 5, 1_000_004, len(PHOTO) + 6]
    sent = Path(site.folder, "sent").read_text()
    assert sum(task.task_id in line and " start " in line[:20] for line in sent.splitlines()) > 12
    counts = [sent.count(mark) for mark in ("INPUTPHOTO", "STEPxxxxx", "SIGNALPHOTO")]
    assert counts in ([1, 1, 1], [1, 1, 2])  # the next context repeats a delivery


@pytest.mark.full
def test_the_command_and_the_api_submit_and_mask(site):
    value, masked = {"text": PHOTO, "secret": "s"}, {"text": PHOTO, "secret": "[masked]"}
    words = ["submit", "--task", "cli", "--handler", "echo", "--input", "-", "--wait", "--json"]
    assert json.loads(operate(site, *words, input=json.dumps(value)))["output"] == masked
    assert site.web._api.request("tasks", "cli")["runs"][0]["input"] == masked
    with pytest.raises(holdfast.ResultGone, match="the task succeeded.* because of a mask"):
        site.web.task("cli").result(PATIENCE)


@pytest.mark.full
def test_an_output_may_contain_the_text_of_a_mask(site):
    value = {"text": PHOTO, "notes": ["[masked]", "sealed with wax"]}
    assert site.web.submit("echo", value).result(PATIENCE) == value
    with pytest.raises(holdfast.ResultGone, match="because of a mask"):
        site.web.submit("echo", value | {"secret": "s"}).result(PATIENCE)


@pytest.mark.full
def test_a_lookup_settles_a_call_without_its_oversized_result(site):
    with pytest.raises(holdfast.TaskFailed, match="succeeded, but its result was not stored"):
        site.web.submit("find", {"size": LIMIT}).result(PATIENCE)


@pytest.mark.full
def test_refusals_are_immediate(site):
    with pytest.raises(ValueError, match="give the client the HTTP API"):
        site.client.submit("echo", {"text": PHOTO})
    over = {"text": "x" * LIMIT}
    with pytest.raises(ValueError, match="exceeds 16777216 bytes; store it elsewhere"):
        site.web.submit("echo", over)
    with pytest.raises(holdfast.ApiError, match="the limit is 16777216; store it elsewhere"):
        upload(site, "refused", handler="echo", input=over)
    with pytest.raises(psycopg.Error, match="exceeds 16 MiB; store it elsewhere"):
        site.db.sql("SELECT @iface@.enqueue('echo', %s)", json.dumps(over))


@pytest.mark.full
def test_an_upload_is_encrypted_rekeyed_applied_once_and_erased(site):
    reference = upload(site, "once", handler="echo")
    stored = "SELECT left(content::text, 150) FROM @schema@.uploads WHERE task_id = 'once'"
    assert '"v1.k1.' in site.db.one(stored)
    operate(site, "rekey", settings={"encryption.write_key": "k2"})
    assert '"v1.k2.' in site.db.one(stored)
    assert (
        site.db.one("SELECT count(*) FROM @iface@.sealed_keys() WHERE key = 'k1' AND part IN ('input', 'journal')") == 0
    )
    site.produce("tasks", "once", reference)
    site.await_run("once", "succeeded", PATIENCE)
    site.produce("tasks", "once", reference)
    unsent = upload(site, "once", handler="echo")
    for other in ({"task_id": "other"}, {"tenant_id": "other"}, {"task_id": "gone", "upload_id": str(uuid.uuid4())}):
        site.produce("tasks", "once", unsent | other)
    site.until("count(*) = 3 FROM @schema@.requests WHERE strpos(detail::text, 'no such upload') > 0")
    assert site.db.one("SELECT count(*) FROM @schema@.agent_runs WHERE task_id IN ('once', 'other', 'gone')") == 1
    site.until("count(*) = 0 FROM @schema@.outbox_events")
    assert uploads(site, "once") == 1
    operate(site, "erase", "once", "--reason", "test")
    assert uploads(site, "once") == 0


@pytest.mark.full
def test_a_dead_letter_keeps_its_upload_until_it_expires(site):
    references = {task: upload(site, task, handler="ehco") for task in ("replayed", "expired")}
    for task, reference in references.items():
        site.produce("tasks", task, reference)
    [letter] = wait_until(
        lambda: [r for r in site.read("dead-letters", 1, settle=True) if r.key() == b"replayed"], PATIENCE, "the letter"
    )
    corrected = json.dumps(references["replayed"] | {"handler": "echo"})
    operate(
        site,
        "dlq",
        "replay",
        f"{letter.partition()}:{letter.offset()}",
        "--record",
        "-",
        "-r",
        "typo",
        input=corrected,
        code=None,
    )
    site.await_run("replayed", "succeeded", PATIENCE)
    assert site.web.task("replayed").result(PATIENCE) == {"text": PHOTO}
    site.db.sql("UPDATE @schema@.uploads SET expires_at = now() WHERE task_id = 'expired'")
    wait_until(lambda: uploads(site, "expired") == 0, PATIENCE, "the upload is deleted")


@pytest.mark.full
@pytest.mark.parametrize("task", ["hoard", "gather"])
def test_a_history_above_its_limit_fails_by_name(site, task):
    for attempt in (lambda: site.web.submit(task, task_id=task), lambda: site.web.retry(task)):
        with pytest.raises(holdfast.TaskFailed, match="exceed 96 MiB; use continue_as_new"):
            attempt().result(5 * PATIENCE)
        # The run can fail before its last calls have returned, and a retry is refused until then.
        site.until("count(*) = 0 FROM @schema@.tool_operations WHERE status IN ('dispatching', 'unknown')")


@pytest.mark.full
def test_a_value_that_outlasts_the_statement_timeout_is_stored(request):
    # Beside the other suites, the worker can need more than the default 30 s to convert two million items.
    settings = {"postgres.call_timeout_ms": 1000, "worker.app.heartbeat_timeout_ms": 600_000}
    with started(request, worker(request, "python", "large"), settings) as site:
        value = {"bytes": [7] * 2_000_000}
        assert site.web.submit("echo", value).result(5 * PATIENCE) == value
