"""A release of the chart in its own namespace, installed with the manual's commands."""

import contextlib
import json
import os
import subprocess
from pathlib import Path

from tests.cluster.control_plane import PROGRAMS, environment, kubectl
from tests.cluster.guest import HOST, PATIENCE, wait
from tests.cluster.shop import dsn
from tests.lib.deployment import execute
from tests.package.installation import ROOT, tool

# The node has one processor, and no registry.
VALUES = {
    "replicas": 1,
    "image": {"pullPolicy": "Never"},
    "resources": {"requests": {"cpu": "100m"}, "limits": {"memory": "300Mi"}},
}


class Release:
    def __init__(self, shop):
        self.shop, self.folder = shop, shop.folder / shop.name
        self.folder.mkdir()
        kubectl(shop.folder, "create", "namespace", shop.name)
        self.kubectl("label", "namespace", shop.name, "pod-security.kubernetes.io/enforce=restricted")
        config = json.loads(Path(environment(shop.folder)["KUBECONFIG"]).read_text())
        config["contexts"][0]["context"]["namespace"] = shop.name
        (self.folder / "kubeconfig").touch(0o600)
        (self.folder / "kubeconfig").write_text(json.dumps(config))

    def shell(self, script, code=0):
        env = environment(self.shop.folder) | {"KUBECONFIG": f"{self.folder}/kubeconfig", "HOME": str(self.folder)}
        env["PATH"] = f"{PROGRAMS}:{Path(tool('helm')).parent}:{os.environ['PATH']}"
        options = {"cwd": self.folder, "env": env, "stdin": subprocess.DEVNULL, "timeout": PATIENCE}
        return execute(["bash", "-ec", script], code, **options).stdout

    def kubectl(self, *words, **options):
        return kubectl(self.shop.folder, "--namespace", self.shop.name, *words, **options)

    def manual(self, image, values):
        """Returns the commands that create the two Secrets, install the chart and check it, with their files in place."""
        block = (ROOT / "docs/operations/deployment.md").read_text().split("\n## Kubernetes")[1].split("```")[1]
        block = block.replace("\\\n", "").replace("kafka-1:9092,kafka-2:9092", f"{HOST}:9092")
        repository, tag = image.split(":")
        block = block.replace("registry.example.com/my-app", repository).replace("tag=v1", f"tag={tag}")
        *secrets, install, check = block.splitlines()[1:]
        (self.folder / "deploy").symlink_to(ROOT / "deploy")
        (self.folder / "holdfast.conf").symlink_to(self.shop.config)
        (self.folder / "values.json").write_text(json.dumps(VALUES | values))
        for file, login in ("pod.dsn", "holdfast_pod"), ("admin.dsn", "postgres"):
            (self.folder / file).write_text(dsn(login, self.shop.name) + "\n")
        return "\n".join(secrets), f"{install} --values values.json --timeout {PATIENCE}s", check

    def pods(self, component="pod"):
        """The status of each pod's first container, or None before it has one."""
        found = self.kubectl("get", "pods", "-o", "json", "-l", f"app.kubernetes.io/component={component}")
        return {
            pod["metadata"]["name"]: pod["status"].get("containerStatuses", [None])[0]
            for pod in json.loads(found)["items"]
        }

    def settled(self, count, component="pod", without=()):
        """Waits until exactly `count` pods exist and are ready, and returns their names. None may have restarted."""

        def ready():
            pods = self.pods(component)
            return (
                len(pods) == count
                and all(pod["ready"] for pod in pods.values())
                and pods.keys().isdisjoint(without)
                and pods
            )

        pods = wait(ready, f"{count} ready of {component}")
        assert not any(pod["restartCount"] for pod in pods.values()), pods
        return set(pods)

    def stopping(self, pods):
        """Those that have logged their SIGTERM."""
        return {pod for pod in pods if '"pod.signal"' in self.kubectl("logs", pod)}

    def describe(self):
        print(
            self.kubectl("get", "pods,events"),
            self.kubectl("logs", "-l", "app.kubernetes.io/name", "--prefix", "--tail=60", "--ignore-errors"),
        )


@contextlib.contextmanager
def release_for(shop):
    release = Release(shop)
    try:
        yield release
    finally:
        try:
            release.describe()
        finally:
            release.kubectl("delete", "deployments,jobs", "--all")
            release.kubectl("delete", "pods", "--all", "--grace-period=1")
