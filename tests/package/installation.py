"""One test's database, topics and processes, run by an unprivileged user from the unpacked Debian package."""

import os
import re
import shutil
import sys
import urllib.request
import uuid
from pathlib import Path

import pytest
import yaml

from tests.lib.deployment import Deployment, execute
from tests.lib.pod import Pod
from tests.lib.stack import DEPS, die_with_parent, wait_until

ROOT = Path(__file__).resolve().parents[2]
DEPLOY = ROOT / "deploy"
VERSION = re.search(r"project\(holdfast VERSION (\S+)", (ROOT / "CMakeLists.txt").read_text())[1]
SERVICES = yaml.safe_load((DEPLOY / "compose/compose.yaml").read_text())["services"]
UNPRIVILEGED = {"user": 65534, "group": 65534, "extra_groups": []} if os.geteuid() == 0 else {}
PATIENCE = 180
# The Compose file and the chart must supply these themselves.
UNDER_TEST = (
    "HOLDFAST_POSTGRES_DSN",
    "HOLDFAST_KAFKA_BOOTSTRAP_SERVERS",
    "HOLDFAST_TOPICS_REPLICATION_FACTOR",
    "HOLDFAST_POD_DEVELOPMENT",
)


def run(*command, code=0, **options):
    result = execute(command, code, timeout=600, **options)
    return result.stdout if code == 0 else result.stdout + result.stderr


def tool(name):
    return shutil.which(name, path=f"{DEPS}/{name}/bin:{DEPS}/{name}:{os.environ['PATH']}") or pytest.skip(f"no {name}")


def get(address, path, token=None, **headers):
    headers |= {"Authorization": f"Bearer {token}"} if token else {}
    with urllib.request.urlopen(
        urllib.request.Request(f"http://{address}{path}", headers=headers), timeout=60
    ) as reply:
        return reply.read().decode()


def await_ready(pod):
    def ready():
        if not pod.alive():
            pytest.fail(pod.tail())
        return pod.admin_address() and get(pod.admin_address(), "/readyz")

    wait_until(ready, PATIENCE, "the pod is ready", every=0.2)
    return pod


class PackageInstallation(Deployment):
    """Configured through the environment, as the unit file, the image and the chart are."""

    def __init__(self, package, postgres, kafka, folder):
        self.postgres, self.folder, self.pods = postgres, folder, []
        self.name = f"d{uuid.uuid4().hex[:12]}"
        postgres.create_database(self.name)
        options = {
            "topics.partitions": 1,
            "topics.replication_factor": 1,
            # For a loaded machine.
            "postgres.connect_timeout_ms": "60s",
            "postgres.call_timeout_ms": "60s",
            "lease.heartbeat_timeout_ms": "50s",
            "lease.ttl_ms": "120s",
        }
        super().__init__("holdfast", self.dsn("holdfast_pod"), kafka.bootstrap, options)
        self.base = {name: value for name, value in self.as_environment().items() if name not in UNDER_TEST}
        self.base["PATH"] = f"{package}/usr/bin:/usr/bin:/bin"

    def dsn(self, login):
        return self.postgres.url(self.name, login)

    def settings(self, login):
        return self.as_environment({"postgres.dsn": self.dsn(login)})

    def sql(self, text):
        return self.postgres.psql(text, self.name)

    def run(self, command, env):
        return run(*command, env=self.base | env, cwd=self.folder, **UNPRIVILEGED)

    def cli(self, *arguments, login="holdfast_oncall"):
        return self.run(["holdfast", *arguments], self.settings(login))

    def migrate(self):
        self.cli("migrate", login="postgres")
        self.cli("topics", "apply")

    def start(self, command, env, user=UNPRIVILEGED):
        pod = Pod("pod", self.folder / f"{len(self.pods)}.log")
        self.pods.append(pod)
        return pod.launch(command, self.base | env, cwd=self.folder, preexec_fn=die_with_parent, **user)

    def execute(self, handler, value):
        return self.cli(
            "submit", "--task", "t1", "--handler", handler, "-i", value, "--wait", "--timeout", str(PATIENCE)
        )

    def close(self):
        for pod in self.pods:
            pod.kill()
            print(pod.tail(), file=sys.stderr)
