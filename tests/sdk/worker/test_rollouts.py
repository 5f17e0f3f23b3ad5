"""Ramps and pins of workers that are connected to one pod."""

import contextlib
import json
import os
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest

from tests.lib.deployment import execute
from tests.lib.stack import wait_until
from tests.sdk.cluster import PATIENCE, ROOT, run
from tests.sdk.connecting import running_app, with_socket
from tests.sdk.languages import LANGUAGES, command

APP = """
import holdfast
app = holdfast.App(service="shop")

@app.tool
def version(op) -> str:
    return "VERSION"

@app.task(pinned=True)
async def order(ctx):
    await ctx.step("FIRST_STEP", lambda: 1)
    await ctx.signal("go")
    return ["VERSION", await ctx.call("version", "version", {})]
"""
SOURCE = str(ROOT / "sdk/python/src")


def write_app(folder: Path, version: str, first_step: str) -> Path:
    path = folder / f"{version}.py"
    path.write_text(APP.replace("VERSION", version).replace("FIRST_STEP", first_step))
    return path


def test_a_pinned_run_keeps_its_build_until_it_is_moved(new_site: Any, tmp_path: Path) -> None:
    apps = {version: write_app(tmp_path, version, step) for version, step in (("v1", "a"), ("v2", "b"), ("v3", "b"))}
    with new_site(tmp_path, with_socket) as site, contextlib.ExitStack() as workers:
        site.settings |= {"pod.newest_build_only": "false"}
        site.start().await_events("worker.listening", PATIENCE)
        operator = {"postgres.dsn": site.boss_dsn}

        def cli(*words: str) -> str:
            return run(*site.command(*words, settings=operator))

        def connect(version: str) -> None:
            words = [sys.executable, "-m", "holdfast", apps[version]]
            workers.enter_context(running_app(site, words, PYTHONPATH=SOURCE, HOLDFAST_WORKER_BUILD=version))

        def begin(task: str) -> Any:
            submission = site.client.submit("order", task_id=task)
            site.until(f"count(*) = 1 FROM holdfast.agent_runs WHERE task_id = '{task}' AND wait_signal = 'go'")
            return submission

        def finish(submission: Any) -> list[str]:
            site.client.signal(submission.task_id, "go")
            return submission.result(PATIENCE)

        def move(build: str, code: str, pinned: str, exit_code: int | None) -> subprocess.CompletedProcess[str]:
            words = site.command("build", "move", "shop", build, str(apps[code]), "--pinned", pinned, settings=operator)
            path = f"{Path(sys.executable).parent}:{os.environ['PATH']}"
            return execute(
                words, exit_code, env=os.environ | {"PYTHONPATH": SOURCE, "PATH": path, "HOLDFAST_WORKER_BUILD": code}
            )

        connect("v1")
        old = begin("old")
        cli("build", "ramp", "shop", "v2", "--percent", "100")
        connect("v2")
        stays, moves = begin("stays"), begin("moves")
        cli("build", "ramp", "shop", "v2", "--percent", "0")
        assert (finish(begin("back")), finish(stays)) == (["v1", "v1"], ["v2", "v2"])
        [call] = cli("op", "search", "--build", "v2", "--json").splitlines()
        assert (json.loads(call)["task_id"], json.loads(call)["build"]) == ("stays", "v2")

        connect("v3")
        cli("build", "promote", "shop", "v3")
        assert 'is build "v2", not "v3"' in move("v3", "v2", "v2", 2).stderr
        assert "(task old) stays" in move("v3", "v3", "v1", 1).stdout
        wait_until(lambda: "Moved: 1." in move("v3", "v3", "v2", None).stdout, PATIENCE, "the move")
        assert (finish(moves), finish(old)) == (["v3", "v3"], ["v1", "v1"])
        builds = json.loads(cli("build", "list", "--json"))["items"]
        assert {build["build"]: build["can_stop"] for build in builds} == {"v1": "yes", "v2": "yes", "v3": "serving"}


def test_two_programs_in_one_folder_have_different_builds(tmp_path: Path) -> None:
    for version in ("v1", "v2"):
        write_app(tmp_path, version, "a")
    script = "from holdfast._worker._build import build_id; import {0}; print(build_id({0}.app))"
    options = {"cwd": tmp_path, "env": os.environ | {"PYTHONPATH": SOURCE}}
    first, again, second = (run(sys.executable, "-c", script.format(name), **options) for name in ("v1", "v1", "v2"))
    assert first == again != second


@pytest.mark.full
@pytest.mark.parametrize("language", LANGUAGES)
def test_a_worker_names_its_build(request: pytest.FixtureRequest, new_site: Any, tmp_path: Path, language: str) -> None:
    words = command(request, language, "fleet")
    with new_site(tmp_path, with_socket) as site:
        pod = site.start({"worker.app.build": "of-the-pod"})
        with running_app(site, words, PREFIX="a"), running_app(site, words, PREFIX="a", HOLDFAST_WORKER_BUILD="v42"):
            assert [event["build"] for event in pod.events("worker.serving")][:2] == ["of-the-pod", "v42"]
