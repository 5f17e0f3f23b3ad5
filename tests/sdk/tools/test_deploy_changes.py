"""Changes to capabilities and models, on an old build that is alone at first."""

import json
import signal

import pytest

import holdfast
from tests.lib.stack import wait_until
from tests.sdk.cluster import PATIENCE, ROOT, python_worker, run, with_worker

APP = """
import os, typing, holdfast, pydantic
app = holdfast.App()
CODE = os.environ["CODE"]
NEW = CODE == "new"
Kind = typing.Literal["card", "sepa"] if NEW else typing.Literal["card"]
Method = pydantic.create_model("Method", kind=(Kind, ...))
Pay = pydantic.create_model("Pay", cents=(int, ...), **({"currency": (str, "USD")} if NEW else {}))

@app.tool(**({"capability": "idempotency_key", "retention": "1d"} if NEW else {}))
def charge(op): return CODE

@app.tool
def pay(op, payment: Pay): return getattr(payment, "currency", "dropped")

@app.task(on_diverged="wait")
async def charges(ctx): return await ctx.call("charge", charge)

async def pays(ctx): return await ctx.call("pay", "pay", {"payment": {"cents": 5, "currency": "JPY"}})
app.task("pays", on_diverged="wait")(pays)
app.task("pays_now", on_diverged="fail")(pays)

def choose() -> Method: return Method(kind="sepa")

@app.task(on_diverged="wait")
async def reads(ctx):
    method = await ctx.step("choose", choose)
    await ctx.signal("go")
    return method.kind

@app.task
async def listens(ctx): return (await ctx.signal("method", type=Method)).kind

@app.task(on_diverged="fail")
async def renames(ctx):
    await ctx.step(CODE, lambda: 1)
    return await ctx.signal("go")
"""


@pytest.mark.full
def test_an_old_build_neither_repeats_drops_nor_loses_anything(new_site, tmp_path):
    (tmp_path / "app.py").write_text(APP)
    worker = python_worker(ROOT / "sdk/python/src", tmp_path / "app.py")
    with new_site(tmp_path, with_worker, worker) as cluster:
        client = cluster.client

        def start(code, **more):
            return cluster.start({"worker.app.command": f"CODE={code} {worker}", "worker.app.build": code} | more)

        def status():
            return json.loads(run(*cluster.command("status", "--json")))

        new = start("new", **{"dispatch.enabled": "false"})
        wait_until(lambda: status()["builds"] and status()["lag"] is not None, PATIENCE, "a pod and its topics")
        tasks = {
            name: client.submit(name, task_id=name, max_attempts=1) for name in ("charges", "pays", "reads", "renames")
        }
        wait_until(lambda: status()["runs"]["waiting"] == 4, PATIENCE, "parked runs")
        new.signal(signal.SIGTERM)
        assert new.wait(PATIENCE) == 0

        old = start("old")
        client.signal("reads", "go")
        client.signal("renames", "go", "kept")
        wait_until(lambda: status()["diverged_runs"] == 3, PATIENCE, "a waiting run and two waiting calls")
        with pytest.raises(holdfast.TaskFailed, match="diverged"):
            tasks.pop("renames").result(PATIENCE)
        assert client.submit("pays_now").result(PATIENCE) == "dropped"
        assert "ignores the field payment.currency" in str(old.events("worker.output"))
        client.submit("listens", task_id="alone")
        client.signal("alone", "method", {"kind": "sepa"})
        cluster.await_run("alone", "failed", PATIENCE)

        new = start("new", **{"ingest.enabled": "false"})
        results = {name: task.result(PATIENCE) for name, task in tasks.items()}
        assert results == {"charges": "new", "pays": "JPY", "reads": "sepa"}
        run(*cluster.command("retry", "renames", settings={"postgres.dsn": cluster.db.dsn}))
        cluster.await_run("renames", "succeeded", PATIENCE)

        before = len(old.events("run.given_back"))
        new.signal(signal.SIGSTOP)  # so that the old build gets the signal first
        listens = client.submit("listens", task_id="listens", max_attempts=1)
        client.signal("listens", "method", {"kind": "sepa"})
        wait_until(lambda: len(old.events("run.given_back")) > before, PATIENCE, "the run is given back")
        new.signal(signal.SIGCONT)
        assert listens.result(PATIENCE) == "sepa"
