"""Interprets the programs of tests/sdk/programs. Run as a script, it executes cases in the test runner."""

import asyncio
import contextlib
import json
import os
import sys
from pathlib import Path

import holdfast
from holdfast.testing import NotModelled, Runner

app = holdfast.App()
LEAVES = ("step", "call", "child", "sleep", "signal")


def log(case, **line):
    """Append a line to the case's log, and return whether it is the first such line."""
    path, text = Path(os.environ["D"], f"{case}.log"), json.dumps(line) + "\n"
    first = not path.exists() or text not in path.read_text()
    with path.open("a") as file:
        file.write(text)
    return first


@app.tool(capability="idempotency_key", retention="1h", timeout="20s", replays_errors=True)
async def effect(op, case, name, after, outcome):
    first = log(case, call=name, after=after, key=op.key)
    if outcome == "fails":
        raise holdfast.Rejected("declined", replayed=True)
    if outcome == "accepted":
        raise holdfast.Accepted(name)
    if first and outcome != "ok":
        raise holdfast.NotSent() if outcome == "unsent" else OSError("connection reset")
    return {"aa": name, "c": 0, "b": 0}


@effect.lookup
async def find(op):
    return op.remote_id and {"aa": op.remote_id, "c": 0, "b": 0}


async def work(case, name, outcome):
    first = log(case, step=name)
    if outcome == "fails" or (first and outcome == "flaky"):
        raise OSError("broken")
    return name


def label(error):
    return f"{error.reason} {error.name}" if error.reason.endswith("_failed") else error.reason


def cannot_fail(node):
    return node["op"] == "sleep" or node.get("outcome") == "ok" or node.get("timeout_ms", 0) is None


class Interpreter:
    def __init__(self, ctx, case):
        self.ctx, self.case, self.trace, self.started = ctx, case, [], []

    def start(self, node, path):
        ctx, op, name = self.ctx, node["op"], node["id"] + path
        if op == "step":
            return ctx.step(name, work, self.case, name, node["outcome"], retry=holdfast.Retry(2, "10ms"))
        if op == "sleep":
            return ctx.sleep(node["ms"] / 1000)
        if op == "signal":
            return ctx.signal(node["name"], timeout=node["timeout_ms"] and node["timeout_ms"] / 1000)
        if op == "call":
            handle = ctx.call(name, effect, self.case, name, self.trace[-1] if self.trace else None, node["outcome"])
        else:
            input = {"case": self.case, "path": f"_{name}", "program": node["body"]}
            handle = ctx.child(name, program, input, max_attempts=100)
        self.started.append(handle)
        return handle

    def finished(self, node, path, value):
        self.trace.append(node["id"] + path)
        return [value["aa"], ",".join(value)] if node["op"] == "call" else value

    async def race(self, node, path):
        style, items = node["style"] % 4, node["items"]
        direct = [style == 0 and cannot_fail(item) for item in items]
        compose = [lambda branch: branch, lambda branch: branch, asyncio.create_task, self.shielded][style]
        branches = [
            self.start(item, path) if direct[i] else compose(self.run(item, path)) for i, item in enumerate(items)
        ]
        key, value = await self.ctx.race(**{str(index): branch for index, branch in enumerate(branches)})
        index = int(key)
        return [index, self.finished(items[index], path, value) if direct[index] else value]

    @staticmethod
    async def shielded(branch):
        return await asyncio.shield(branch)

    async def run(self, node, path):
        op = node["op"]
        if op in LEAVES:
            try:
                value = await self.start(node, path)
            except holdfast.ActionFailed:
                self.trace.append(f"{node['id']}{path}!")
                raise
            return self.finished(node, path, value)
        if op == "emit":
            return self.ctx.emit("mark", {"name": node["id"] + path})
        if op == "unused":
            handle = self.start(node["body"], path)
            self.started.clear()
            if node["detach"]:
                handle.detach()
            return None
        if op == "fail":
            raise holdfast.Fail("failed")
        if op == "seq":
            return [await self.run(item, path) for item in node["items"]]
        if op == "loop":
            return [await self.run(node["body"], f"{path}.{i}") for i in range(node["times"])]
        if op == "all":
            return list(await self.ctx.all(*(self.run(item, path) for item in node["items"])))
        if op == "race":
            return await self.race(node, path)
        try:
            return await self.run(node["body"], path)
        except (holdfast.ActionFailed, holdfast.Fail) as error:
            return [label(error), await self.run(node["handler"], path)]


async def drain(ctx, name):
    payloads = []
    with contextlib.suppress(holdfast.SignalTimeout):
        while True:
            payloads.append(await ctx.signal(name, timeout=0))
    return payloads


@app.task(retry_ms=50)
async def program(ctx, input):
    interpreter, path = Interpreter(ctx, input["case"]), input["path"]
    value = failure = left = None
    try:
        value = await interpreter.run(input["program"], path)
    except (holdfast.ActionFailed, holdfast.Fail) as error:
        failure = label(error)
    for handle in interpreter.started:
        with contextlib.suppress(holdfast.ActionFailed):
            await handle
    if not path:
        await ctx.signal("end")
        left = {name: await drain(ctx, name) for name in "ab"}
    await ctx.step("report", log, input["case"], report=path, trace=interpreter.trace, left=left)
    if failure:
        raise holdfast.Fail(failure)
    return value


@app.task(retry_ms=2000)
async def broken(ctx):
    raise OSError("broken")


def execute(case):
    runner = Runner(app, crash_at=case["crash_at"])
    run = runner.start(program, {"case": case["id"], "path": "", "program": case["program"]})
    try:
        for signals in case["rounds"]:
            runner.advance("1m")
            for name, payload in signals:
                run.signal(name, payload)
        outcome = ["ok", run.result()]
    except NotModelled as error:
        outcome = ["waits", str(error)]
    except holdfast.TaskFailed as error:
        outcome = ["error", error.failure["detail"]]
    return {"outcome": outcome, "events": [data["name"] for _, data in run.events]}


if __name__ == "__main__":
    for line in sys.stdin:
        print(json.dumps(execute(json.loads(line))))
