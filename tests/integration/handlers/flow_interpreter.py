"""plugins/flow_interpreter.c as a Python task, with the same input, environment, requests and message keys.

Of its releases, this has "patched" and "bad".
"""

import asyncio
import json
import os
import urllib.error
import urllib.request
from datetime import timedelta
from pathlib import Path

import holdfast

RELEASE, STEPS, TOPIC, SERVICE = (os.environ[f"FLOW_{name}"] for name in ("RELEASE", "STEPS", "TOPIC", "SERVICE"))
KEYED = {"capability": "idempotency_key", "retention": "24h", "timeout": "3s", "replays_errors": True}

app = holdfast.App()


def post(op, path, **request):
    message = urllib.request.Request(SERVICE + path, json.dumps(request).encode(), {"Idempotency-Key": op.key})
    try:
        with urllib.request.urlopen(message, timeout=3) as response:
            return json.load(response)
    except urllib.error.HTTPError as error:
        raise holdfast.Rejected(f"status {error.code}", replayed=True) from None


@app.tool(**KEYED)
def act_python(op: holdfast.Operation, task: str, name: str, outcome: str) -> dict:
    return post(op, "/act", task=task, name=name, outcome=outcome)


@app.tool(**KEYED)
def undo_python(op: holdfast.Operation, task: str, name: str, outcome: str) -> dict:
    return post(op, "/undo", task=task, name=name, outcome=outcome)


def is_first_try(key):
    """True only the first time for a step, in any process."""
    try:
        Path(f"{STEPS}.{key}").touch(exist_ok=False)
    except FileExistsError:
        return False
    return True


def work(ctx, key, outcome):
    if outcome == "flaky" and is_first_try(key):
        raise holdfast.RetryAfter("10ms")
    if outcome == "fails" and is_first_try(key):
        raise holdfast.Fail("the step fails once", reason="broken")
    part = ctx.progress or 0
    while True:
        with open(STEPS, "a") as log:
            log.write(f"{key} {part}\n")
        if outcome != "yields" or part == 2:
            return part
        part += 1
        ctx.save_progress(part)


class Interpreter:
    def __init__(self, ctx, task):
        self.ctx, self.task = ctx, task

    def call(self, name, node):
        request = {"task": self.task, "name": name, "outcome": node.get("outcome", "ok")}
        options = {"undo": holdfast.Undo("undo_python", request)} if node.get("undo") else {}
        return self.ctx.call(name, "act_python", request, **options)

    def child(self, name, node):
        return self.ctx.child(name, "python", {"task": f"{self.task}+{name}", "program": node["body"]})

    async def race(self, name, node):
        """A signal that loses is then awaited by its own handle or by another, so exactly one is needed."""
        ctx = self.ctx
        racers = {"call": self.call(f"{name}-call", node), "timer": ctx.sleep(f"{max(node['ms'], 0)}ms")}
        if node["signal"]:
            racers["signal"] = ctx.signal(name)
        winner, _ = await ctx.race(**racers)
        if node["signal"] and winner != "signal":
            await (racers["signal"] if node["again"] else ctx.signal(name))

    async def execute(self, node, path=""):
        ctx, name = self.ctx, node.get("id", "") + path
        match node["op"]:
            case "step":
                await ctx.step(name, work, ctx, f"{self.task}+{name}", node["outcome"])
            case "call":
                await self.call(name, node)
            case "child":
                await self.child(name, node)
            case "children":
                await ctx.all(*(self.child(f"{name}:{number}", node) for number in range(2)))
            case "signal":
                await ctx.signal(name)
            case "sleep":
                await ctx.sleep(ctx.now() + timedelta(milliseconds=node["ms"]))
            case "message":
                ctx.publish(TOPIC, f"{self.task}+{name}", {})
            case "fail":
                raise holdfast.Fail("the program fails", reason="expired")
            case "race":
                await self.race(name, node)
            case "patched":
                if RELEASE == "patched" and ctx.patched(name):
                    await self.call(f"{name}-fee", node)
                await self.call(name, node)
            case "fallback":
                try:
                    await self.call(f"{name}-first", {"outcome": "refused"})
                except holdfast.CallFailed:
                    await self.call(name, node)
            case "loop":
                for number in range(node["times"]):
                    await self.execute(node["body"], f"{path}_{number}")
            case "seq":
                for item in node["items"]:
                    await self.execute(item, path)
            case "all":
                await asyncio.gather(*(self.execute(item, path) for item in node["items"]))
            case other:
                raise holdfast.Fail(f"unknown op {other}")


@app.task("python")
async def interpret(ctx: holdfast.Context, link: dict) -> None:
    interpreter = Interpreter(ctx, link["task"])
    if RELEASE == "bad" and ctx.replaying:
        ctx.publish(TOPIC, "bad", link)
        # Unlike flow.h, the SDK accepts an added action unless the code awaits it before a recorded one.
        await interpreter.call("bad", {})
    await interpreter.execute(link["program"])
    if "next" in link:
        ctx.continue_as_new(link["next"])
