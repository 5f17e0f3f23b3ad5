"""One test's database, topics and processes, run by an unprivileged user from the unpacked Debian package."""

import os
import re
import shutil
import sys
import urllib.request
from pathlib import Path

import pytest
import yaml

from tests.lib.deployment import execute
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


def from_package(site, package):
    """A setup function. Processes are configured through the environment, as in the unit file, the image and the chart."""
    site.folder, site.pod_dsn = Path(site.folder), dsn(site, "holdfast_pod")
    site.overrides = {
        "topics.partitions": 1,
        "topics.replication_factor": 1,
        # For a loaded machine.
        "postgres.connect_timeout_ms": "60s",
        "postgres.call_timeout_ms": "60s",
        "lease.heartbeat_timeout_ms": "50s",
        "lease.ttl_ms": "120s",
    }
    site.base = {name: value for name, value in site.as_environment().items() if name not in UNDER_TEST}
    site.base["PATH"] = f"{package}/usr/bin:/usr/bin:/bin"
    site.cleanup.callback(lambda: print(*(pod.tail() for pod in site.pods), file=sys.stderr))


def dsn(site, login):
    return site.postgres.url(site.database, login)


def login_settings(site, login):
    return site.as_environment({"postgres.dsn": dsn(site, login)})


def psql(site, text):
    return site.postgres.psql(text, site.database)


def run_packaged(site, command, env):
    return run(*command, env=site.base | env, cwd=site.folder, **UNPRIVILEGED)


def cli(site, *arguments, login="holdfast_oncall"):
    return run_packaged(site, ["holdfast", *arguments], login_settings(site, login))


def migrate(site):
    cli(site, "migrate", login="postgres")
    cli(site, "topics", "apply")


def start(site, command, env, user=UNPRIVILEGED):
    pod = Pod("pod", site.folder / f"{len(site.pods)}.log")
    site.pods.append(pod)
    return pod.launch(command, site.base | env, cwd=site.folder, preexec_fn=die_with_parent, **user)


def run_task(site, handler, value):
    return cli(site, "submit", "--task", "t1", "--handler", handler, "-i", value, "--wait", "--timeout", str(PATIENCE))
