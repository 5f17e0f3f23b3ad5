"""An exec handler written for 0.1.0: pays, waits as its input says, and pays again. Do not adapt it to newer releases."""

import json
import os
import sys
import time


def pay(step, tool="pay"):
    return {
        "decision": "plan",
        "checkpoint": {"after": step},
        "wait": "all",
        "intents": [{"id": step, "tool": tool, "request": {"cents": 5}}],
    }


def decide(context):
    task, after = context["input"], context["checkpoint"].get("after")
    if after is None:
        return pay("first", task.get("tool", "pay"))
    if after == "second":
        return {"decision": "succeed", "output": task}
    if after == "first" and "wait" in task:
        return task["wait"] | {"checkpoint": {"after": "wait"}}
    if "fail_until" in task and not os.path.exists(task["fail_until"]):
        return {"decision": "fail", "failure": {"reason": "declined"}}
    if "run_until" in task:
        print(json.dumps({"save": {"after": "save"}}), flush=True)
        sys.stdin.readline()
        with open(task["run_until"] + ".starts", "a", encoding="utf-8") as starts:
            print(after, file=starts)
        while not os.path.exists(task["run_until"]):
            time.sleep(0.05)
    return pay("second")


for line in sys.stdin:
    if "context" in (message := json.loads(line)):
        print(json.dumps(decide(message["context"])), flush=True)
