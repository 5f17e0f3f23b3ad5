"""Interprets the programs of tests/sdk/programs/recovery.py. Run as a script, it serves commands for the test runner."""

import json
import os
import sys
import uuid
from pathlib import Path

import holdfast
from holdfast.testing import NotModelled, Runner

app, folder = holdfast.App(), Path(os.environ["D"])


def read(name):
    return json.loads((folder / f"{name}.json").read_text())


def log(case, name, **line):
    """Record an execution, and return its fault."""
    fault = read(case)["faults"].get(name, "")
    with (folder / f"{case}.log").open("a") as file:
        file.write(json.dumps({"name": name, "fault": fault, **line}) + "\n")
    return fault


def effect(op, **request):
    fault = log(request.get("request", request)["case"], op.id.split("/")[2], key=op.key, request=request)
    if fault == "rejected":
        raise holdfast.Rejected("declined")
    if fault == "accepted":
        raise holdfast.Accepted(op.key)
    if fault == "lost" or (fault == "lost_once" and op.attempt == 1):
        raise OSError("connection reset")
    return op.key * (1000 if fault == "large" else 1)


def work(case, name):
    key = str(uuid.uuid4())
    if log(case, name, key=key) == "rejected":
        raise holdfast.Fail("declined")
    return key


async def run(ctx, case, node, seen):
    op, name = node["op"], node.get("name")
    undo = {"undo": holdfast.Undo("undo", {"case": case, "value": node["value"]})} if node.get("undo") else {}
    if op == "seq":
        for item in node["items"]:
            await run(ctx, case, item, seen)
    elif op == "all":
        await ctx.all(*(run(ctx, case, item, seen) for item in node["items"]))
    elif op == "race":
        await ctx.race(**{str(n): run(ctx, case, item, seen) for n, item in enumerate(node["items"])})
    elif op == "start":
        handle = ctx.call(name, name, {"case": case, "value": node["value"]})
        if node["raced"]:
            await ctx.race(call=handle, late=ctx.signal("late"))
    elif op == "try":
        try:
            await run(ctx, case, node["body"], seen)
        except holdfast.ActionFailed:
            await run(ctx, case, node["handler"], seen)
            if node.get("rethrow"):
                raise
    elif op == "step":
        seen.append(await ctx.step(name, work, case, name, **undo))
    elif op == "call":
        request = {"case": case, "value": node["value"]}
        seen.append(await ctx.call(name, node["tool"], request, effect_version=node["version"], **undo))
    elif op == "child":
        options = {"concurrency_key": case} if node["keyed"] else {}
        seen += await ctx.child(name, node["task"], {"case": case, "body": name}, **options)
    elif op == "spawn":
        await ctx.spawn(name, node["task"], {"case": case, "body": name})
    elif op == "signal":
        await ctx.signal(name)
    elif op == "rollback":
        await ctx.rollback()
        seen.clear()
    elif op == "fail":
        raise holdfast.Fail("gave up", reason="gave_up")
    else:
        log(case, f"throw{ctx.attempt}" + "-last" * ctx.is_last_attempt)
        raise OSError("broken")


async def task(ctx, input):
    seen = []
    await run(ctx, input["case"], read(input["case"])["bodies"][input["body"]], seen)
    return seen


@app.task
async def hook(ctx, failed):
    await ctx.step("log", log, failed["input"]["case"], f"hook:{failed['handler']}:{failed['failure']['reason']}")
    await task(ctx, failed["input"] | {"body": "hook"})


for name, options in read("declarations")["tasks"].items():
    app.task(name, **options)(task)
for name, options in read("declarations")["tools"].items():
    has_lookup = options.pop("lookup", False)
    tool = app.tool(name, **options)(effect)
    if has_lookup:
        tool.lookup(lambda op: op.remote_id)


def obey(runners, command):
    case, verb, argument = command["case"], command["verb"], command["argument"]
    if verb == "start":
        runner = Runner(app, ignore_options=command["ignore"])
        runners[case] = runner, runner.start(argument, {"case": case, "body": "main"}, task_id=case)
        return
    target = runners[case][1]
    *children, name = argument.split("/")
    for child in children:
        target = target.calls[child].child
    {
        "retry": lambda: target.retry(from_step=name or None, allow_succeeded=True),
        "retry_after_hook": lambda: target.retry(allow_after_hook=True, allow_succeeded=True),
        "cancel": target.cancel,
        "rollback": target.rollback,
        "signal": lambda: target.signal(name),
        "resolve": lambda: target.resolve(name, target.calls[name].key),
        "resolve_failed": lambda: target.resolve(name, succeeded=False),
        "approve": lambda: target.approve(name),
        "deny": lambda: target.deny(name, "no"),
        "gone": lambda: target.undone(name),
        "stands": lambda: target.undone(name, gone=False),
    }[verb]()


def answer(runners, command):
    reply = {}
    try:
        try:
            obey(runners, command)
        except ValueError as error:
            reply["refused"] = str(error)
        runner, run = runners[command["case"]]
        runner.advance("1m")
        reply |= {"status": run.status, "rolled_back": run.rolled_back}
        return reply if run.status == "running" else reply | {"output": run.result()}
    except holdfast.TaskFailed as error:
        return reply | {"failure": error.failure}
    except NotModelled as error:
        return {"not_modelled": str(error)}


if __name__ == "__main__":
    runners = {}
    for line in sys.stdin:
        print(json.dumps(answer(runners, json.loads(line))), flush=True)
