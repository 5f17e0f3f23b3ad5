"""A pod and SDK of 0.3.0 read stored large values whole, and reject a record whose values are in an upload."""

import json
import uuid

import pytest

from tests.lib.fixtures import build, kafka, postgres  # noqa: F401
from tests.lib.installation import Installation
from tests.lib.stack import wait_until
from tests.sdk.cluster import python_worker
from tests.upgrade.release import released_binary, released_clients

APP = """
import holdfast
app = holdfast.App()

@app.task()
def measure(ctx, input):
    return len(input.get("text", ""))

@app.tool(max_response_bytes=100)
def inflate(op):
    return "x" * 1000

@app.task()
def fetch(ctx):
    return len(ctx.call("inflate", inflate))
"""


@pytest.mark.full
def test_an_old_pod_never_misreads_a_large_value(build, postgres, kafka, tmp_path):  # noqa: F811
    (tmp_path / "app.py").write_text(APP)
    worker = python_worker(released_clients("0.3.0") / "sdk/python/src", tmp_path / "app.py")
    with Installation(build, postgres, kafka, tmp_path) as site:
        current, site.binary = site.binary, released_binary("0.3.0")
        site.start_pod(f"[ingest]\nignore_unknown_fields = true\n[worker.app]\ncommand = {worker}\n")
        site.binary, value = current, json.dumps({"text": "x" * 3_000_000})
        site.until("EXISTS (SELECT FROM @schema@.pod_reports, @schema@.registry WHERE name = 'measure')")
        words = ["submit", "--task", "refused", "--handler", "measure", "--input", "-"]
        assert "upgrade or stop p1" in site.cli(*words, stdin=value, code=2)
        reference = {"type": "submit_upload", "task_id": "t", "handler": "measure", "upload_id": str(uuid.uuid4())}
        site.produce("tasks", "t", reference)
        assert json.loads(site.read("dead-letters", 1)[0].value()) == reference
        site.db.sql("SELECT @iface@.enqueue('measure', %s, 'stored')", value)
        site.await_run("stored", "succeeded")
        assert site.db.one("SELECT array_agg(output) FROM @schema@.run_data") == [3_000_000]


@pytest.mark.full
def test_an_old_pod_leaves_a_run_with_an_omitted_result_to_a_new_one(build, postgres, kafka, tmp_path):  # noqa: F811
    (tmp_path / "app.py").write_text(APP)
    worker = python_worker(released_clients("0.3.0") / "sdk/python/src", tmp_path / "app.py")
    settings = f"[worker.app]\ncommand = {worker}\n"
    failed = "count(*) = {} FROM @schema@.run_data WHERE failure ->> 'reason' = 'result_too_large'"
    with Installation(build, postgres, kafka, tmp_path) as site:
        site.start_pod(settings)
        site.until("EXISTS (SELECT FROM @schema@.registry WHERE name = 'fetch')")
        site.submit("t", "fetch")
        site.until(failed.format(1))
        site.end_pods()
        site.cli("retry", "t")
        current, site.binary = site.binary, released_binary("0.3.0")
        site.start_pod(settings)
        wait_until(lambda: "needs holdfast newer" in site.logs(), 120, "the old pod refuses the run")
        site.binary = current
        site.start_pod(settings)
        site.until(failed.format(2))
