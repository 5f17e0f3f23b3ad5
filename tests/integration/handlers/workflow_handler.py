"""The exec handler of test_workflow.py. The input's "do" field selects the behaviour."""

import json
import sys
import time

kept = {}


def echo(context):
    began = time.time()
    time.sleep(context["input"].get("seconds", 0))
    return {"decision": "succeed", "checkpoint": None, "output": context["input"] | {"span": [began, time.time()]}}


def fan_out(context):
    if context["operations"]:
        return {"decision": "succeed", "output": sum(o["result"]["n"] for o in context["operations"])}
    child = {"secret": "s3cret"} | context["input"].get("child", {})
    return {
        "decision": "plan",
        "intents": [
            {"id": f"c{n}", "handler": "work", "input": child | {"n": n}} for n in range(context["input"]["count"])
        ],
    }


def wait(context):
    if "woke_reason" in context:
        return {"decision": "succeed", "output": context["woke_reason"]}
    timeout = context["now"] if context["input"].get("timeout") else None
    return {"decision": "plan", "signals": ["yes", "no"], "until": timeout}


def count(context):
    """Counts to 40 in the journal, and loses its memory once on the way."""
    seen = []
    if "since_epoch" in context:
        seen = kept.pop((context["run_id"], context["since_epoch"]), None)
        if seen is None:
            return {"decision": "reload"}
    rows = context.get("journal", [])
    seen += [entry for row in rows for entry in row["entries"]]
    if len(seen) == 40:
        return {"decision": "succeed", "output": seen}
    if len(seen) != 30:
        kept[context["run_id"], context["epoch"]] = seen
    return {"decision": "continue", "keep": True, "journal": [{"n": len(seen), "loaded": len(rows), "x": "s3cret"}]}


def live(context):
    """Twenty calls, a short sleep, a child and a signal, and what each context showed."""
    seen = context["checkpoint"].get("seen", [])
    settled = [o["status"] for o in context["operations"]].count("succeeded")
    seen.append([context["epoch"], context.get("woke_reason"), settled, len(context.get("journal", []))])
    decisions = [{"decision": "plan", "intents": [{"id": f"c{n}", "tool": "pay"}]} for n in range(20)] + [
        {"decision": "sleep", "ms": 20, "journal": ["slept"]},
        {"decision": "plan", "intents": [{"id": "child", "handler": "work"}]},
        {"decision": "wait_signal", "name": "go"},
        {"decision": "succeed", "output": seen},
    ]
    return decisions[len(seen) - 1] | {"checkpoint": {"seen": seen}}


for line in sys.stdin:
    if step := json.loads(line).get("context"):
        print(json.dumps(globals()[step["input"].get("do", "echo")](step)), flush=True)
