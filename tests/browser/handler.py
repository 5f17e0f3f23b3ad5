"""The exec handler of the browser tests. The task's input chooses what it does."""

import json
import sys
import time
import traceback
from pathlib import Path


def checkout(context):
    """Reserves, charges, and waits for an approval."""
    stage = context["checkpoint"].get("stage", 0)
    marker = Path(context["input"]["marker"])
    reached = marker.with_suffix(".reached")
    if stage == 1 and not reached.exists():
        # The test freezes this pod, and creates the file once the decision is sure to be late.
        reached.write_text(str(context["epoch"]))
        while not marker.exists():
            time.sleep(0.02)
    else:
        time.sleep(0.5)
    decision = [
        {"decision": "plan", "intents": [{"id": "reserve", "tool": "stock", "request": {"sku": "a-1"}}]},
        {"decision": "plan", "intents": [{"id": "charge", "tool": "payments", "request": {"amount": 120}}]},
        {"decision": "wait_signal", "name": "approve"},
        {"decision": "succeed", "output": {"invoice": "2041", "amount": 120}},
    ][stage]
    journal = [{"type": "done", "kind": "step", "name": "validate"}] if stage == 0 else None
    return decision | {"checkpoint": {"stage": stage + 1}, "journal": journal}


def decide(context):
    task = context["input"]
    if "marker" in task:
        return checkout(context)
    if "renamed" in task and not context["operations"]:
        name = "payment" if "prev_run_id" in context else "charge"
        return {"decision": "plan", "intents": [{"id": name, "tool": "payments", "request": {"amount": 120}}]}
    if "error" in task and "prev_run_id" not in context:
        raise ValueError(task["error"])
    if "wait" in task and not context["signals"]:
        return {"decision": "wait_signal", "name": task["wait"]}
    if "child" in task and not context["operations"]:
        return {"decision": "plan", "intents": [{"id": "thumbnail", "handler": "orders", "input": task["child"]}]}
    if "children" in task and not context["operations"]:
        inputs = [{"error": "not a JPEG"} if n == 0 else {} for n in range(task["children"])]
        intents = [{"id": f"photo:{n}", "handler": "orders", "input": value} for n, value in enumerate(inputs)]
        return {"decision": "plan", "intents": intents}
    return {"decision": "succeed", "output": {"signals": [signal.get("payload") for signal in context["signals"]]}}


for line in sys.stdin:
    if step := json.loads(line).get("context"):
        try:
            answer = decide(step)
        except ValueError:
            answer = {"decision": "fail", "failure": {"reason": "exception", "traceback": traceback.format_exc()}}
        print(json.dumps(answer), flush=True)
