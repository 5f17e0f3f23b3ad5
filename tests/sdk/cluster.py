"""Pods with an SDK worker."""

import os
import signal
import sys
from pathlib import Path

import holdfast
from tests.lib.deployment import execute
from tests.lib.stack import wait_until

ROOT = Path(__file__).parents[2]
APPS = Path(__file__).with_name("apps")
PIP_OFFLINE = ("--quiet", "--no-index", "--no-deps", "--no-build-isolation", "--disable-pip-version-check")
API_TOKEN = "token-of-the-sdk-tests"
API_ACCESS = {"api.operator_tokens": f"tests:{API_TOKEN}"}
PATIENCE = 120
# The tests that the guarantees cite use the shipped settings instead.
TEST_SETTINGS = {
    "dispatch.retry_ms": 50,
    "sweep.interval_ms": 100,
    "lease.heartbeat_ms": 500,
    "pool.undo_delay_ms": 0,
    # A stall of the machine must not repeat a step or fail a command.
    "lease.heartbeat_timeout_ms": 50000,
    "lease.ttl_ms": 120000,
    "postgres.connect_timeout_ms": 60000,
    "postgres.call_timeout_ms": 60000,
}


def run(*command, **options):
    return execute(command, **options).stdout


def python_worker(site, app):
    return f"PYTHONPATH={site} exec {sys.executable} -m holdfast {app}"


def with_worker(site, command):
    """A setup function for new_site: the pods start `command` as their worker, and site.client submits tasks."""
    site.binary, site.expects_clean_exit = os.path.join(site.build, "cli/holdfast-test"), True
    site.client = holdfast.Client(site.kafka.bootstrap, topic_prefix=site.prefix)
    site.cleanup.callback(lambda: site.client.close())  # a test may replace the client
    site.settings = site.base_settings() | {"worker.app.command": f"D={site.folder} {command}"}
    site.settings |= {} if site.shipped_settings else TEST_SETTINGS


def is_running(pid):
    try:
        return "\nState:\tZ" not in Path(f"/proc/{pid}/status").read_text()
    except OSError:
        return False


def worker_pid(pod):
    return [event["pid"] for event in pod.await_events("worker.started", PATIENCE) if not event["isolation"]][-1]


def replace_worker(pod):
    """Forces every run to be replayed from its journal."""
    pid = worker_pid(pod)
    os.kill(pid, signal.SIGKILL)
    wait_until(lambda: worker_pid(pod) != pid, PATIENCE, "a new worker process")


def node_tests(project, pattern, env=None, cwd=None, file="client.test.mjs"):
    """Runs the tests whose names start with `pattern`. The process must also exit by itself."""
    options = {"cwd": cwd or project, "env": os.environ | (env or {}), "timeout": 540}
    # Node.js also matches the name of a test's parent, so a negative pattern would select every test.
    printed = run("node", "--test-reporter=tap", f"--test-name-pattern=^(?!<root>){pattern}", project / file, **options)
    assert "# pass 0" not in printed, printed


NODE_MODULES = Path(os.environ.get("HOLDFAST_DEPS", ROOT / ".deps"), "typescript/node_modules").resolve()
TEST_MODULES = NODE_MODULES.parents[1] / "sdk/node_modules"
