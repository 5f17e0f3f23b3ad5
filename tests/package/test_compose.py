"""Runs the Compose file's commands and environments as plain processes, with local addresses."""

import json
import re
import sys
from pathlib import Path

import pytest

from tests.lib.stack import Redis, free_port, wait_until
from tests.package.installation import (
    DEPLOY,
    PATIENCE,
    SERVICES,
    await_ready,
    get,
    psql,
    run,
    run_packaged,
    run_task,
    start,
    tool,
)


@pytest.mark.full
def test_compose_accepts_the_file():
    model = json.loads(run(tool("docker-compose"), "-f", DEPLOY / "compose/compose.yaml", "config", "--format", "json"))
    pod = model["services"]["pod"]
    assert Path(pod["build"]["context"], pod["build"]["dockerfile"]).is_file()
    assert {port["host_ip"] for each in model["services"].values() for port in each.get("ports", [])} == {"127.0.0.1"}


@pytest.mark.full
@pytest.mark.parametrize("pod", ["pod", "sidecar"])
def test_services_run_the_example_application(package, site, pod):
    def localize(text):
        return re.sub("|".join(local), lambda match: local[match[0]], text)

    def environment(service):
        env = SERVICES[service]["environment"] | {"HOLDFAST_CONFIG": str(config)}
        return {name: localize(value) for name, value in env.items()}

    config = site.folder / "holdfast.conf"
    config.write_text((DEPLOY / "python/holdfast.conf").read_text() + "env = PYTHONPATH, PYTHONDONTWRITEBYTECODE\n")
    if pod == "sidecar":
        config.write_text((DEPLOY / "debian/holdfast.conf").read_text())
    python = {
        "PATH": f"{Path(sys.executable).parent}:{site.base['PATH']}",
        "PYTHONPATH": f"{package}/usr/share/holdfast/sdk/python/src:{DEPLOY}/python",
        "PYTHONDONTWRITEBYTECODE": "1",
    }
    console = f"127.0.0.1:{free_port()}"
    with Redis() as redis:
        local = {
            "kafka:9094": site.bootstrap,
            "redis:6379": f"127.0.0.1:{redis.port}",
            "postgres:5432/holdfast": f"127.0.0.1:{site.postgres.port}/{site.database}",
            "/run/holdfast": str(site.folder),
            "0.0.0.0:7420": console,
        }
        run_packaged(site, SERVICES["setup"]["entrypoint"], environment("setup"))
        # As this user, because the interpreter may be in a private folder.
        if pod == "sidecar":
            start(site, SERVICES["app"]["entrypoint"], environment("app") | python, user={})
        for name in ("console", pod):
            process = start(
                site, ["holdfast", *map(localize, SERVICES[name]["command"])], environment(name) | python, user={}
            )
        await_ready(process)
        declared = "SELECT name FROM holdfast.registry"  # a development pod is ready before its application connects
        wait_until(lambda: "greet" in psql(site, declared), PATIENCE, "the task is declared")
        assert json.loads(run_task(site, "greet", '{"name": "Ada"}')) == "Hello Ada"
        token = environment("console")["HOLDFAST_API_OPERATOR_TOKENS"].split(":")[1]
        assert "Hello Ada" in wait_until(lambda: get(console, "/api/v1/tasks/t1", token), PATIENCE, "the console")
