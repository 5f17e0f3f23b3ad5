"""An exec handler for test_flow_control.py. It appends each first invocation to the file in argv[1].

`do` in an input, or in the first input of a batch, selects what the run does.
"""

import json
import sys
import time


def result(value):
    return {"failure": {"reason": "bad", "detail": "a bad input"}} if value.get("bad") else {"output": value}


def decide(context):
    given, first = context["input"], not context["checkpoint"]
    inputs = [entry["input"] for entry in given.get("$batch", [{"input": given}])]
    do, retried = inputs[0].get("do"), bool(context.get("earlier"))
    if first:
        with open(sys.argv[1], "a") as log:
            entry = {"k": inputs[0].get("k"), "n": [one.get("n") for one in inputs], "at": time.time()}
            log.write(json.dumps(entry | {"task": context["task_id"]}) + "\n")
        waits = {
            "hold": {"decision": "wait_signal", "name": "go"},
            "nap": {"decision": "sleep", "ms": 30},
            "pay": {"decision": "plan", "intents": [{"id": "pay", "tool": "pay"}]},
            "children": {"decision": "plan", "intents": inputs[0].get("intents")},
        }
        if do in waits:
            return waits[do] | {"checkpoint": {"waited": True}}
    if do == "children":
        return {"decision": "succeed", "output": [operation["result"] for operation in context["operations"]]}
    if do == "steps" and not retried:
        steps = [{"type": "done", "kind": "step", "name": name} for name in given["steps"]]
        steps[-1]["error"] = {}
        return {"decision": "fail", "failure": {"reason": "broken", "detail": "the last step fails"}, "journal": steps}
    if do == "malformed":
        return {"decision": "fail", "failure": {"reason": "invalid_input", "detail": "not a product"}}
    if do == "continue":
        return {"decision": "continue_as_new", "input": inputs[0] | {"do": "hold"}}
    if do in ("fail", "pay") and not retried:
        return {"decision": "fail", "failure": {"reason": "broken", "detail": "the first run fails"}}
    if "$batch" in given:
        return {"decision": "succeed", "output": {"$batch": [result(one) for one in inputs[do == "short" :]]}}
    return {"decision": "succeed", "output": given}


for line in sys.stdin:
    if step := json.loads(line).get("context"):
        print(json.dumps(decide(step)), flush=True)
