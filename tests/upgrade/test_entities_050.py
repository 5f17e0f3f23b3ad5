"""The current code finishes the entities, stopped keys, held calls and consumed signals that release 0.5.0 stored."""

import json
import sys

import pytest
from release import released_clients
from rollout import NEW, Rollout, installation
from stack import ROOT

APP = """
import os, pathlib, holdfast
app = holdfast.App()

def check():
    if "REPAIRED" not in os.environ:
        raise holdfast.Fail("unavailable")

@app.tool()
def act(op, task: str, word: str):
    with pathlib.Path(__file__).with_name(task + ".effects").open("a") as file:
        print(word, file=file)

@app.entity(key_by="/id", initial={"balance": {"cents": 100}})
async def wallet(ctx, state: dict, entry: dict) -> dict:
    if "checked" in entry:
        await ctx.step("check", check)
    return {"balance": {"cents": state["balance"]["cents"] + entry["cents"]}}

@app.task
async def order(ctx, entry: dict):
    await ctx.child("debit", wallet, entry)
    await ctx.step("check", check)
    await ctx.call("ship", act, ctx.task_id, "ship")

@app.task
async def renamed(ctx):
    name = await ctx.step("name", lambda: os.urandom(8).hex())
    await ctx.call(name, act, ctx.task_id, "pay")
    await ctx.step("check", check)

@app.task
async def hooked(ctx):
    await ctx.call("pay", act, ctx.task_id, "pay", undo=holdfast.Undo(act, ctx.task_id, "refund"))
    await ctx.signal("checked")
    await ctx.step("check", check)
"""
TASKS = {
    "debited": ("order", {"id": "a", "cents": -30}),
    "awaiting": ("order", {"id": "b", "cents": -20, "checked": True}),
    "stopping": ("wallet", {"id": "c", "cents": 1, "checked": True}),
    "behind": ("wallet", {"id": "c", "cents": 2}),
    "held": ("renamed", {}),
    "hooked": ("hooked", {}),
}


@pytest.mark.full
def test_repairs_of_the_release_are_finished(services, tmp_path):
    (tmp_path / "app.py").write_text(APP)
    with installation(services, "entities", tmp_path, "0.5.0") as world:
        site = Rollout(world, "0.5.0")
        old = site.old

        def start(name, binary, tree, variables=""):
            command = (
                f"{variables} PYTHONPATH={tree}/sdk/python/src exec {sys.executable} -m holdfast {tmp_path}/app.py"
            )
            site.start(name, binary, f"worker.app.command={command}", "encryption.write_key=k1")

        def count(n, rows):
            site.wait(f"{n} {rows}", lambda: site.sql(f"SELECT count(*) FROM holdfast.{rows}") == [(n,)])

        start("old", old, released_clients("0.5.0"))
        count(1, "flow_policies WHERE entity")
        for task, (handler, value) in TASKS.items():
            site.sql("SELECT holdfast_v1.enqueue(%s, %s::jsonb, task_id => %s)", handler, json.dumps(value), task)
        site.cli(old, "signal", "hooked", "checked")
        count(5, "agent_runs WHERE status = 'failed'")
        site.cli(old, "retry", "held", "--from", "name")
        count(1, "pending_approvals WHERE NOT quiet")
        count(1, "rollbacks WHERE ended_at IS NOT NULL")
        count(2, "flow_stops")
        site.stop("old")
        site.migrate_schema()
        start("new", NEW, ROOT, "REPAIRED=1")

        for (task,) in site.sql("SELECT task_id FROM holdfast.flow_stops"):
            site.cli(NEW, "retry", task)
        site.cli(NEW, "retry", "debited", "--from", "debit")
        site.cli(NEW, "retry", "hooked", "--reuse", "signal:checked")
        [(held, digest, earlier)] = site.sql(
            "SELECT operation_id, request_digest, holdfast.held_for(operation_id) #>> '{0,operation_id}' "
            "FROM holdfast.tool_operations WHERE approval = 'pending'"
        )
        site.cli(NEW, "approval", "adopt", held, "--digest", digest, "--from", earlier, "--reason", "renamed")
        count(len(TASKS) + 2, "agent_runs WHERE status = 'succeeded'")
        states = [json.loads(site.cli(NEW, "entity", "show", "wallet", key, "--json").stdout)["state"] for key in "abc"]
        assert [state["balance"]["cents"] for state in states] == [70, 80, 103]
        effects = {file.stem: " ".join(file.read_text().split()) for file in tmp_path.glob("*.effects")}
        assert effects == {"debited": "ship", "awaiting": "ship", "held": "pay", "hooked": "pay refund pay"}
