"""Two builds of one application side by side."""

import json

import pytest

import holdfast
from tests.lib.stack import wait_until
from tests.sdk.cluster import PATIENCE, ROOT, python_worker, run, with_worker

APP = """
import os, holdfast
app = holdfast.App()
NEW = os.environ["CODE"] == "new"

def old_mail(op, to: str): return "old"
def new_mail(op, to: str, language: str = "en"): return language
app.tool("mail")(new_mail if NEW else old_mail)

@app.task(on_diverged="wait")
async def order(ctx):
    await ctx.step(os.environ["CODE"], lambda: 1)
    await ctx.signal("go")
    return os.environ["CODE"]

@app.task(on_diverged="wait")
async def welcome(ctx):
    return await ctx.call("mail", "mail", {"to": "ann", "language": "fr"})

@app.task(on_diverged="fail")
async def impatient(ctx):
    return await ctx.call("mail", "mail", {"to": "ann", "colour": "red"})
"""


def test_work_waits_for_a_build_that_can_take_it(new_site, tmp_path):
    (tmp_path / "app.py").write_text(APP)
    worker = python_worker(ROOT / "sdk/python/src", tmp_path / "app.py")
    with new_site(tmp_path, with_worker, worker) as cluster:

        def start(code):
            return cluster.start({"worker.app.command": f"CODE={code} {worker}", "worker.app.build": code})

        def status():
            return json.loads(run(*cluster.command("status", "--json")))

        new = start("new")
        wait_until(lambda: status()["builds"] and status()["lag"] is not None, PATIENCE, "a pod and its topics")
        order = cluster.client.submit("order", task_id="order", max_attempts=1)
        wait_until(lambda: status()["runs"]["waiting"] == 1, PATIENCE, "a parked run")
        new.signal(15)
        assert new.wait(PATIENCE) == 0
        old = start("old")
        cluster.client.signal("order", "go")
        welcome = cluster.client.submit("welcome", max_attempts=1)
        wait_until(lambda: status()["diverged_runs"] == 2, PATIENCE, "a waiting run and call")
        assert "No live build can replay the run at step new" in run(*cluster.command("show", "order"))
        start("new")
        assert (order.result(PATIENCE), welcome.result(PATIENCE)) == ("new", "fr")
        assert (len(old.events("run.given_back")), len(old.events("dispatch.given_back"))) == (1, 1)
        with pytest.raises(holdfast.TaskFailed, match="invalid request"):
            cluster.client.submit("impatient").result(PATIENCE)
        assert [(b["build"], b["needed_by"]) for b in status()["builds"]] == [("new", 0), ("old", 0)]


@pytest.mark.full
def test_a_pod_that_only_dispatches_rejects_a_call_that_no_build_accepts(new_site, tmp_path):
    (tmp_path / "app.py").write_text(APP)
    worker = "CODE=old " + python_worker(ROOT / "sdk/python/src", tmp_path / "app.py")
    with new_site(tmp_path, with_worker, worker) as cluster:
        cluster.start({"dispatch.enabled": "false"})
        cluster.start({f"{part}.enabled": "false" for part in ("pool", "ingest", "sweep")})
        wait_until(lambda: json.loads(run(*cluster.command("status", "--json")))["lag"] is not None, PATIENCE, "topics")
        with pytest.raises(holdfast.TaskFailed, match="invalid request"):
            cluster.client.submit("impatient").result(PATIENCE)
