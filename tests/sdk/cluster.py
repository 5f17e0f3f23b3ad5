"""Pods with an SDK worker."""

import os
import signal
import sys
from pathlib import Path

import holdfast
from tests.lib.deployment import execute
from tests.lib.installation import FullPods
from tests.lib.pod import Pod
from tests.lib.stack import wait_until

ROOT = Path(__file__).parents[2]
APPS = Path(__file__).with_name("apps")
PIP_OFFLINE = ("--quiet", "--no-index", "--no-deps", "--no-build-isolation", "--disable-pip-version-check")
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


class Cluster(FullPods):
    program = "holdfast-test"

    def __init__(self, build, postgres, kafka, folder, command, *, shipped_settings=False):
        super().__init__(build, postgres, kafka, folder)
        self.client = holdfast.Client(kafka.bootstrap, topic_prefix=self.prefix)
        self.settings = self.base_settings() | {"worker.app.command": f"D={folder} {command}"}
        self.settings |= {} if shipped_settings else TEST_SETTINGS

    def __exit__(self, *_):
        self.finish()

    def command(self, *words, settings=None):
        return self.argv(*words, settings=self.settings | (settings or {}))

    def start(self, settings=None, flags=(), stop_at=None):
        name = f"p{len(self.pods) + 1}"
        pod = Pod(name, f"{self.folder}/{name}.log", f"{self.stops}/{name}")
        if stop_at:
            Path(pod.stops, f"{stop_at}.stop").touch()
        self.pods.append(pod)
        return pod.launch(self.command("run", "--name", name, *flags, settings=settings))

    def finish(self):
        """Checks that the pods shut down cleanly, which includes leak detection in a sanitizer build."""
        try:
            alive = [pod for pod in self.pods if pod.alive()]
            for pod in alive:
                if not pod.events("pod.signal"):
                    pod.signal(signal.SIGTERM)
                pod.signal(signal.SIGCONT)
            for pod in alive:
                assert pod.wait(PATIENCE) == 0, pod.tail()
        finally:
            self.client.close()
            self.close()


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
    printed = run("node", f"--test-name-pattern=^{pattern}", project / file, **options)
    assert "# pass 0" not in printed, printed


NODE_MODULES = Path(os.environ.get("HOLDFAST_DEPS", ROOT / ".deps"), "typescript/node_modules").resolve()
TEST_MODULES = NODE_MODULES.parents[1] / "sdk/node_modules"
