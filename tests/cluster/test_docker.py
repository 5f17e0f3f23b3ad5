"""The Compose files under Docker. Their images are built already, and third-party images have a stand-in."""

import contextlib
import json
import re

import pytest

from tests.cluster.guest import HOST, wait
from tests.cluster.shop import SLOW, SLOW_WORKER
from tests.package.installation import ROOT, SERVICES

pytestmark = pytest.mark.full
VARIABLES = {f"HOLDFAST_{section}_{name}".upper(): value for section in SLOW for name, value in SLOW[section].items()}
WORKER_FLAGS = [f"--set=worker.app.{name}={value}" for name, value in SLOW_WORKER.items()]
GREET = """holdfast submit --task {} --handler greet --input '{{"name": "Ada"}}' --wait --timeout 600"""
SECRET = "secret-for-the-image"
CLIENT = """
import holdfast
with holdfast.Client() as client:
    print(client.submit("greet", {"name": "Ada"}).result(600))
"""


@pytest.fixture(scope="module")
def docker(guest):
    # With forwarding already on, Docker does not drop the packets of Kubernetes' pods.
    daemon = json.dumps({"dns": [HOST]})
    guest("cat >/etc/docker/daemon.json; sysctl -q net.ipv4.ip_forward=1; systemctl start docker", input=daemon)
    if not guest("docker images -q"):
        guest.load_images("docker load", "/var/lib/docker/overlay2/*/diff")
    yield guest
    guest("systemctl stop docker.socket docker")


@contextlib.contextmanager
def project(docker, folder, overrides):
    docker("cat >/tmp/override.yaml", input=json.dumps({"services": overrides}))

    def compose(words):
        return docker(f"cd /mnt/deploy/{folder}; /mnt/docker-compose -f compose.yaml -f /tmp/override.yaml {words}")

    try:
        yield compose
    finally:
        print(compose("--profile '*' logs --tail 40"))
        compose("--profile '*' down --volumes --timeout 1")


def endings(docker, *containers):
    return set(
        docker(
            f"docker inspect -f 'exit={{{{.State.ExitCode}}}},restarts={{{{.RestartCount}}}}' {' '.join(containers)}"
        ).split()
    )


def test_an_application_in_another_container_uses_the_development_image(docker):
    guide = (ROOT / "docs/guides/workers.md").read_text().partition("ADVERTISED_HOST")[2].split("```")[1]
    application = {
        "image": "holdfast-pod",
        "entrypoint": ["python", "-m", "holdfast", "app"],
        "environment": dict(re.findall(r"^ *(\w+): (\S+)$", guide.replace("$STACK_SECRET", SECRET), re.M)),
    }
    stack = {"environment": VARIABLES | {"STACK_SECRET": SECRET}}
    with project(docker, "dev", {"holdfast": stack, "app": application}) as compose:
        compose("up --detach")
        wait(lambda: "Ctrl-C" in docker("docker logs holdfast-dev-holdfast-1 2>&1"), "the stack")
        wait(lambda: "greet" in compose("exec holdfast holdfast service list"), "the application's tasks")
        assert docker("docker exec -i holdfast-dev-app-1 python -", input=CLIENT) == "Hello Ada\n"
        assert "<html" in docker("curl -sf 127.0.0.1:7420")
        assert "succeeded" in compose("exec holdfast holdfast list")
        compose("stop")
        assert endings(docker, "holdfast-dev-holdfast-1", "holdfast-dev-app-1") == {"exit=0,restarts=0"}


def test_the_evaluation_stack_runs_a_task_on_pods_and_then_with_a_sidecar(docker):
    overrides = {name: {"environment": VARIABLES} for name in ("setup", "console", "pod", "sidecar")}
    overrides["pod"]["command"] = SERVICES["pod"]["command"] + WORKER_FLAGS
    overrides["postgres"] = {"healthcheck": {"interval": "15s"}}  # more checks would leave it no time to start
    with project(docker, "compose", overrides) as compose:
        compose("up --detach")
        assert compose(f"exec console {GREET.format('t1')}") == '"Hello Ada"\n'
        token = "Authorization: Bearer local-token-for-evaluation-only"
        assert "Hello Ada" in docker(f"curl -sf -H '{token}' 127.0.0.1:7420/api/v1/tasks/t1")
        compose("stop pod")
        assert endings(docker, "holdfast-pod-1", "holdfast-pod-2") == {"exit=0,restarts=0"}
        compose("up --detach app console")
        assert compose(f"exec console {GREET.format('t2')}") == '"Hello Ada"\n'
