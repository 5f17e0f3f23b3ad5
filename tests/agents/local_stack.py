"""`holdfast up` with an application, and the packages that the applications need."""

import contextlib
import json
import os
import shutil
import signal
import sys
import tempfile
from pathlib import Path

import psycopg

from tests.lib.pod import Pod
from tests.lib.stack import wait_until
from tests.sdk.cluster import NODE_MODULES, PATIENCE
from tests.sdk.local import local_client

# A stall of the machine must not fail a command.
SETTINGS = ["api.listen=127.0.0.1:0", "postgres.connect_timeout_ms=60000", "postgres.call_timeout_ms=60000"]
SETTINGS += ["worker.app.start_timeout_ms=300000"]


def add_ai_sdk(project):
    shutil.copytree(Path(__file__).with_name("apps"), project, dirs_exist_ok=True)
    for name in ("ai", "@ai-sdk", "zod"):
        (project / "node_modules" / name).symlink_to(NODE_MODULES.parents[1] / "agents/node_modules" / name)
    return project


class LocalStack:
    def __init__(self, folder, facts, db):
        self.folder, self.facts, self.db = folder, facts, db
        self.client = local_client(folder)

    def one(self, sql, *values):
        row = self.db.execute(sql, values or None).fetchone()
        return row and row[0]

    def logs(self):
        return "".join(Path(self.folder, pod["log"]).read_text(errors="replace")[-8000:] for pod in self.facts["pods"])

    def kill_workers(self):
        """The pods start new ones, which must replay their runs."""
        for pod in self.facts["pods"]:
            lines = Path(self.folder, pod["log"]).read_text(errors="replace").splitlines()
            started = [json.loads(line) for line in lines if '"worker.started"' in line]
            os.kill([event["pid"] for event in started if not event["isolation"]][-1], signal.SIGKILL)

    def kill_owner(self):
        """Kills the pod that holds the only lease."""
        query = "SELECT owner FROM holdfast.worker_leases WHERE owner IS NOT NULL"
        owner = wait_until(lambda: self.one(query), PATIENCE, "a lease")
        [pod] = [pod for pod in self.facts["pods"] if owner.startswith(pod["name"])]
        lines = Path(self.folder, pod["log"]).read_text(errors="replace").splitlines()
        started = [json.loads(line) for line in lines if '"pod.starting"' in line]  # a reload starts the pod again
        os.kill(started[-1]["pid"], signal.SIGKILL)
        self.facts["pods"].remove(pod)


@contextlib.contextmanager
def local_stack(binary, app, *settings, pods=1, **environment):
    with tempfile.TemporaryDirectory(prefix="holdfast-agents-", dir="/tmp") as folder:
        os.chmod(folder, 0o755)  # PostgreSQL may run as another user
        environment["PATH"] = os.path.dirname(sys.executable) + os.pathsep + os.environ["PATH"]
        command = [binary, "up", str(app), "--pods", str(pods), *(f"--set={item}" for item in [*SETTINGS, *settings])]
        up = Pod("up", f"{folder}/up.log").launch(command, {k: str(v) for k, v in environment.items()}, cwd=folder)
        try:
            facts = Path(folder, ".holdfast/stack.json")
            wait_until(lambda: not up.alive() or facts.exists(), 3 * PATIENCE, "holdfast up")
            assert up.alive(), up.tail()
            facts = json.loads(facts.read_text())
            with psycopg.connect(facts["admin_dsn"], autocommit=True) as db:
                stack = LocalStack(folder, facts, db)
                with stack.client:
                    yield stack
        except Exception:
            print(Path(folder, "up.log").read_text(errors="replace")[-8000:], file=sys.stderr)
            raise
        finally:
            up.signal(signal.SIGTERM)
            up.wait(PATIENCE)
