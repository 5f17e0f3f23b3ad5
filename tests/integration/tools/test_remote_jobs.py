"""examples/jobs does what docs/guides/remote-jobs.md says."""

import json
import pathlib
import re
import runpy
import threading
import urllib.request
from http.server import ThreadingHTTPServer

import pytest

from tests.lib.stack import ROOT, wait_until

EXAMPLE = pathlib.Path(ROOT, "examples/jobs")
GUIDE = pathlib.Path(ROOT, "docs/guides/remote-jobs.md")
TOKEN = "t" * 32


@pytest.fixture(scope="module")
def site(new_site, tmp_path_factory):
    cloud = runpy.run_path(str(EXAMPLE / "cloud.py"))
    server = ThreadingHTTPServer(("127.0.0.1", 0), cloud["Cloud"])
    threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True).start()
    with server, new_site(tmp_path_factory.mktemp("jobs"), environment={"HOLDFAST_ADMIN_TOKEN": TOKEN}) as made:
        made.jobs = cloud["jobs"]
        made.create_topics("cloud.events")
        text = (EXAMPLE / "tools.conf").read_text() + (EXAMPLE / "callback.conf").read_text()
        text = text.replace(":8900", f":{server.server_port}").replace("cloud.events", made.topic("cloud.events"))
        text = text.replace("poll_header", "poll_max_ms = 200\npoll_header")
        made.start_pod(made.admin_section() + "[dispatch]\ninterval_ms = 100\n" + text)
        yield made
        made.assert_clean_exit()
        server.shutdown()


def admin(site, path, body=None):
    request = urllib.request.Request(f"http://127.0.0.1:{site.port}{path}", body, {"Authorization": f"Bearer {TOKEN}"})
    with urllib.request.urlopen(request, timeout=30) as response:
        return response.read().decode()


def start(site, task):
    """Returns the call once it is running. Its job lasts until the test ends it."""
    site.submit(task, "plan", steps=[{"id": "vm", "tool": "create_machine", "request": {"seconds": 3600}}])
    query = "SELECT operation_id FROM @schema@.sent_operations WHERE task_id = %s AND running"
    return site.db.operation(wait_until(lambda: site.db.sql(query, task), 60, "the call is running")[0].operation_id)


def test_the_guide_shows_the_example():
    source = "".join(file.read_text() for file in EXAMPLE.glob("*.conf"))
    blocks = re.findall(r"```ini\n(.*?)```", GUIDE.read_text(), re.S)
    assert blocks and all(part in source for block in blocks for part in block.split("\n", 1))  # a section may go on


def test_a_job_is_polled_without_an_alarm_and_undone_by_its_id(site):
    call = start(site, "polled")
    assert call.operation_id in site.cli("op", "list", "--running", dsn=site.boss_dsn)
    assert call.operation_id not in site.cli("op", "list", dsn=site.boss_dsn)
    shown = site.cli("show", "polled")
    assert "create_machine: running" in shown and "cause:" not in shown
    wait_until(
        lambda: 'holdfast_operations_running{tool="create_machine"} 1' in admin(site, "/metrics"), 60, "the gauge"
    )
    assert not re.search(r"(?m)^\w*unknown\w*\{tool=\"create_machine\"\} (?!0$)", admin(site, "/metrics"))
    site.jobs[call.remote_id].done_at = 0
    site.await_run("polled", "succeeded")
    assert site.db.operation(call.operation_id).result["machine"] == f"vm-{call.remote_id}"
    site.cli("rollback", "polled", "--reason", "not needed", dsn=site.boss_dsn)
    wait_until(lambda: site.jobs[call.remote_id].deleted, 60, "the machine is deleted")


def test_cancelling_the_task_cancels_the_job(site):
    call = start(site, "cancelled")
    site.cli("cancel", "cancelled")
    assert site.await_status(call.operation_id, "failed_final").result["status"] == "cancelled"


def test_an_event_or_a_completion_settles_the_call(site):
    call = start(site, "event")
    event = {"id": call.remote_id, "status": "done", "machine": "vm-1"}
    site.produce("cloud.events", call.remote_id, event)
    assert site.await_status(call.operation_id, "succeeded").result == event

    call = start(site, "completion")
    completion = json.loads(re.search(r"```json\n(.*?)```", GUIDE.read_text(), re.S)[1])
    completion |= {"operation_id": call.operation_id, "run_id": str(call.run_id), "request_digest": call.request_digest}
    admin(site, "/v1/completions", json.dumps(completion).encode())
    assert site.await_status(call.operation_id, "succeeded").result == completion["result"]
