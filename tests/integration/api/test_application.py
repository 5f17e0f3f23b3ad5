"""Operator requests about an SDK application, also while it cannot start."""

import os
import signal
import sys
import tempfile
from pathlib import Path

import pytest

from tests.lib.api_stack import VIEWER, running_stack
from tests.lib.stack import ROOT, wait_until

APP = """\
import os, pathlib, holdfast
from typing import Annotated
from pydantic import Field
here = pathlib.Path(__file__).parent
assert not (here / "broken").exists(), "the settings are wrong"
app = holdfast.App()
@app.tool()
def refund(op: holdfast.Operation, request: dict, result: int) -> int:
    return 1
@app.tool(compensate=refund)
def charge(op: holdfast.Operation) -> int:
    return 1
@app.tool()
def lose(op: holdfast.Operation) -> Annotated[int, Field(gt=0, json_schema_extra={"format": "cents"})]:
    raise ConnectionResetError
@app.task
async def lost(ctx, _):
    return await ctx.call("lose", lose)
@app.task
async def order(ctx, _):
    await ctx.call("charge", charge)
    return os.getpid()
"""


@pytest.fixture(scope="module")
def shop(build):
    with tempfile.TemporaryDirectory(prefix="holdfast-api-") as name:
        folder = Path(name)
        folder.chmod(0o755)  # under root, PostgreSQL runs as another user
        (folder / "shop.py").write_text(APP)
        command = f"PYTHONPATH={folder}:{ROOT}/sdk/python/src exec {sys.executable} -B -m holdfast shop"
        with running_stack(build, None, folder, f"worker.shop.command={command}") as stack:
            stack.worker = f"worker.shop.command={command}"
            stack.submit("first", handler="order")
            yield stack, folder, stack.await_run("first", "succeeded")


@pytest.mark.full
def test_status_has_the_last_error_until_the_application_is_back(shop):
    stack, folder, first = shop
    (folder / "broken").touch()
    stack.cli("run", "--name", "p2", f"--set={stack.worker}", code=2)
    assert stack.call("getStatus")["workers_down"] == [], "one pod still runs it"

    os.kill(first["output"], signal.SIGKILL)
    [down] = wait_until(lambda: stack.call("getStatus")["workers_down"], 60, "the report")
    assert (down["name"], down["pods"], sorted(down["handlers"])) == ("shop", ["p1", "p2"], ["lost", "order"])
    assert down["output"].endswith("AssertionError: the settings are wrong\n")
    assert [h["name"] for h in stack.call("getStatus")["handlers"] if h["down"]] == ["lost", "order"]
    assert stack.call("getStatus", token=VIEWER)["workers_down"][0]["output"] is None
    text = stack.cli("status").stdout
    assert "Application shop is down on every pod." in text and "| AssertionError: the settings are wrong" in text

    (folder / "broken").unlink()
    wait_until(lambda: not stack.call("getStatus")["workers_down"], 60, "the recovery")


@pytest.mark.full
def test_the_api_compensates_with_a_tool_of_the_application(shop):
    stack, _, first = shop
    body = {"request": {"request": {}, "result": 1}}
    assert stack.call("compensateOperation", first["operations"][0]["operation_id"], body)["outcome"] == "registered"


@pytest.mark.full
def test_a_dry_run_checks_the_result_against_the_declared_type(shop):
    stack, _, _ = shop
    stack.submit("lost", handler="lost")
    stack.await_run("lost", "unknown_operation")
    command = ["bulk", "resolve", "--tool", "lose", "--succeeded", "--dry-run", "--result"]
    assert "does not fit the type" in stack.cli(*command, "null", code=2).stderr
    assert "must be above 0" in stack.cli(*command, "0", code=2).stderr
    printed = stack.cli(*command, "1").stderr
    assert "1 would be resolved" in printed and "not checked: format" in printed
