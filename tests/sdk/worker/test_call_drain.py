"""A shutdown waits for calls that are within their timeout, beyond the grace period of steps."""

import os
import signal

import pytest

from tests.lib.stack import wait_until
from tests.sdk.cluster import PATIENCE, python_worker, with_worker, worker_pid
from tests.sdk.connecting import begin, running_app, with_socket

pytestmark = pytest.mark.timeout(600)
SETTINGS = {"pool.grace_ms": 100, "dispatch.grace_ms": 300000}
APP = """
import os, pathlib, time, holdfast
app = holdfast.App()

@app.tool(timeout_ms=120000)
def mail(op):
    pathlib.Path(os.environ["D"], "work.notes").write_text("began")
    time.sleep(5)  # beyond pool.grace_ms and its margins

@app.task
async def welcome(ctx):
    await ctx.all(ctx.call("mail", mail), ctx.step("stuck", lambda: time.sleep(6)))
"""


@pytest.fixture
def line(python_site, tmp_path):
    (tmp_path / "app.py").write_text(APP)
    return python_worker(python_site, tmp_path / "app.py")


def outcome(site):
    query = "SELECT status FROM holdfast.tool_operations WHERE status <> 'dispatching'"
    return wait_until(lambda: site.db.sql(query), PATIENCE, "the call's end")[0].status


@pytest.mark.full_except("pod")
@pytest.mark.parametrize("target", ["pod", "worker"])
def test_a_call_outlasts_the_grace_period_of_steps(new_site, tmp_path, line, target):
    with new_site(tmp_path, with_worker, line) as site:
        pod = site.start(SETTINGS)
        begin(site, "welcome", "work")
        os.kill(pod.process.pid if target == "pod" else worker_pid(pod), signal.SIGTERM)
        assert outcome(site) == "succeeded"
        assert target != "pod" or pod.wait(PATIENCE) == 0


@pytest.mark.full
def test_a_connected_worker_waits_for_its_call(new_site, tmp_path, line):
    with new_site(tmp_path, with_socket) as site:
        site.start(SETTINGS)
        with running_app(site, ["sh", "-c", line]) as app:
            begin(site, "welcome", "work")
            app.signal(signal.SIGTERM)
            assert outcome(site) == "succeeded"
