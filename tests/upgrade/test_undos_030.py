"""A 0.3.0 worker does not continue a run to which newer code has added an undo."""

import pytest

from tests.lib.fixtures import build, kafka, postgres  # noqa: F401
from tests.lib.installation import Installation
from tests.sdk.cluster import ROOT, python_worker
from tests.upgrade.release import released_binary, released_clients

COMMON = """
import os, pathlib, time, holdfast
app = holdfast.App()

def note(word):
    with pathlib.Path(__file__).with_name("effects").open("a") as file:
        print(word, file=file)

@app.tool()
def charge(op):
    note("charge")

@app.tool()
def refund(op):
    note("refund")

def pack():
    if "CLOSED" in os.environ:
        raise holdfast.Fail("closed")
"""
OLD = """
@app.task(on_diverged="wait")
async def order(ctx):
    await ctx.call("charge", charge)
    await ctx.step("pack", pack)
    await ctx.step("repay", note, "refund")
    raise holdfast.Fail("no stock")
"""
NEW = """
@app.task(on_diverged="wait")
async def order(ctx):
    await ctx.call("charge", charge, undo=holdfast.Undo(refund))
    time.sleep(int(os.environ["STALL"]))
    await ctx.step("pack", pack)
    raise holdfast.Fail("no stock")
"""


@pytest.mark.full
@pytest.mark.parametrize("pod", ["0.3.0", "current"])
def test_an_old_worker_leaves_a_retry_that_adopted_a_call_with_an_undo(build, postgres, kafka, tmp_path, pod):  # noqa: F811
    (tmp_path / "old.py").write_text(COMMON + OLD)
    (tmp_path / "new.py").write_text(COMMON + NEW)
    old = python_worker(released_clients("0.3.0") / "sdk/python/src", tmp_path / "old.py")
    new = python_worker(ROOT / "sdk/python/src", tmp_path / "new.py")
    with Installation(build, postgres, kafka, tmp_path) as site:
        current = site.binary

        def deploy(command, binary=current):
            site.end_pods()
            site.binary = binary
            site.start_pod(f"[pool]\ngrace_ms = 100\n[worker.app]\ncommand = {command}\n")

        deploy(f"CLOSED=1 {old}")
        site.until("EXISTS (SELECT FROM @schema@.registry WHERE name = 'order')")
        site.submit("t", "order")
        site.await_run("t", "failed")
        deploy(f"STALL=600 {new}")  # stops between the adoption and the retry's first journal entry
        site.cli("retry", "t")
        site.until("EXISTS (SELECT FROM @schema@.tool_operations WHERE step_id = 'charge.undo')")
        deploy(old, current if pod == "current" else released_binary(pod))
        site.until("EXISTS (SELECT FROM @schema@.build_waits UNION ALL SELECT FROM @schema@.rollbacks)")
        deploy(f"STALL=0 {new}")
        site.until("EXISTS (SELECT FROM @schema@.rollbacks WHERE ended_at IS NOT NULL)")
        assert (tmp_path / "effects").read_text().split() == ["charge", "refund"]
