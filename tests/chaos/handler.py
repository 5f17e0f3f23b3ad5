#!/usr/bin/env python3
"""The exec handler of the random faults: {"saves": n, "work_ms": m, "call": {"tool", "request"}, "fail": "why"}.

It saves n times with m milliseconds of work before each, goes on where its predecessor saved, then calls a tool, fails,
or succeeds. The work is a wait: what matters is that the run is held while faults happen.

    {"collect": k, "ms": limit}   waits until it was shown k signals, each time no longer than the limit; tells which
    {"sleep_ms": m}               sleeps once
    {"flaky": n}                  fails n times, to be tried again
    {"call": …, "fail_first": true}   fails after its call, unless it is a retry
    {"drop": tool, "work_ms": m}      calls that tool, and fails after m milliseconds, whatever became of that
    {"drop": tool, "listen": true}    waits for signals instead, for ever
    {"children": [intent, …]}         starts these child tasks and waits for all of them
    {"order": n, "runs": [calls, …]}  each run makes its calls [name, item] in turn; every run but the last then fails
    {"customer": key}                 calls the tool "slot" twice in turn, which shows there when the run was in progress
    {"saga": task, "by": "parent", "bookings": n}   books n items, lets a child do the same, rolls back and fails
    {"wrong": mistake}                calls a tool and then decides what must be refused; after that, what is right
"""
import json
import select
import sys


def say(value):
    sys.stdout.write(json.dumps(value) + "\n")
    sys.stdout.flush()


def hear():
    line = sys.stdin.readline()
    if not line:
        sys.exit(0)
    return json.loads(line)


def work(milliseconds):
    """Works for so long, or until it is told something; what it is told is kept for whoever reads next."""
    select.select([sys.stdin], [], [], milliseconds / 1000)


def collect(context, wanted):
    seen, woke = (context.get("checkpoint") or {}).get("seen", []), context.get("woke_reason")
    now = [s["signal_id"] for s in context.get("signals", [])]
    if now:
        return {"decision": "continue", "checkpoint": {"seen": seen + now}}
    if len(seen) >= wanted["collect"] or woke == "timeout":
        return {"decision": "succeed", "output": {"seen": seen, "woke": woke}}
    return {"decision": "wait_signal", "name": "go", **({"ms": wanted["ms"]} if "ms" in wanted else {})}


def sleep(context, wanted):
    if woke := context.get("woke_reason"):
        return {"decision": "succeed", "output": {"woke": woke}}
    return {"decision": "sleep", "ms": wanted["sleep_ms"]}


def flaky(context, wanted):
    if context["failures"] < wanted["flaky"]:
        return {"decision": "fail", "failure": {"reason": "again"}, "retry_after_ms": 100}
    return {"decision": "succeed", "output": {"failures": context["failures"]}}


def call(tool, **members):
    return {"id": "one", "tool": tool, "request": {"n": 1}, **members}


def drop(context, wanted):
    if not context["operations"]:
        return {"decision": "plan", "wait": "none", "intents": [call(wanted["drop"])]}
    if "listen" in wanted:
        return {"decision": "continue"} if context["signals"] else {"decision": "wait_signal", "name": "go"}
    work(wanted["work_ms"])
    return {"decision": "fail", "failure": {"reason": "as asked"}}


MISTAKES = {"open": {"decision": "succeed"},
            "conflict": {"decision": "plan", "intents": [call("told", request={"n": 2})]},
            "doubt": {"decision": "plan", "intents": [call("told", effect_version=2)]},
            "large": {"decision": "continue", "events": [{"type": "large", "body": {"x": "x" * 950000}}]},
            "invalid": {"decision": "continue", "events": [{"type": "run.of_mine", "body": {}}]}}


def wrong(context, wanted):
    operations = context["operations"]
    if not operations:
        return {"decision": "plan", "wait": "none", "intents": [call("told")]}
    if not context["failures"] and not context["checkpoint"]:   # what is no mistake any more is taken, and not said again
        decision = MISTAKES[wanted["wrong"]]
        return decision if decision["decision"] == "succeed" else {**decision, "checkpoint": {"said": True}}
    if is_open := [o["operation_id"] for o in operations if o["status"] not in ("succeeded", "failed_final", "cancelled")]:
        return {"decision": "plan", "operations": is_open}
    return {"decision": "succeed"}


def order(context, wanted):
    turn = min(len(context["earlier"]), len(wanted["runs"]) - 1)
    made = {o["step_id"] for o in context["operations"]}
    for name, item in wanted["runs"][turn]:
        if name not in made:
            request = {"order": wanted["order"], "item": item}
            return {"decision": "plan", "intents": [{"id": name, "tool": "booking", "request": request}]}
    if turn < len(wanted["runs"]) - 1:
        return {"decision": "fail", "failure": {"reason": "after its call"}}
    return {"decision": "succeed"}


def occupy(context, wanted):
    if len(context["operations"]) == 2:
        return {"decision": "succeed"}
    return {"decision": "plan", "intents": [call("slot", id=f"s{len(context['operations'])}", request=wanted)]}


def saga(context, wanted):
    made = {o["step_id"] for o in context["operations"]}
    if not made:
        requests = [{"saga": wanted["saga"], "by": wanted["by"], "item": n} for n in range(wanted["bookings"])]
        return {"decision": "plan", "intents": [call("booking", id=f"b{r['item']}", request=r) for r in requests]}
    if wanted["by"] == "child":
        return {"decision": "succeed"}
    if "child" not in made:
        child = {"id": "child", "handler": "brief", "max_attempts": 1000, "input": wanted | {"by": "child"}}
        return {"decision": "plan", "intents": [child]}
    if "back" not in made:
        return {"decision": "plan", "intents": [call("holdfast.rollback", id="back", request={})]}
    return {"decision": "fail", "failure": {"reason": "rolled back"}}


def step(context):
    wanted = context["input"]
    for word, act in (("collect", collect), ("sleep_ms", sleep), ("flaky", flaky), ("drop", drop), ("wrong", wrong),
                      ("order", order), ("customer", occupy), ("saga", saga)):
        if word in wanted:
            return act(context, wanted)
    if context.get("operations"):
        if wanted.get("fail_first") and not context["earlier"]:
            return {"decision": "fail", "failure": {"reason": "after its call"}}
        return {"decision": "succeed", "output": {"operations": [o["status"] for o in context["operations"]]}}
    saved = (context.get("checkpoint") or {}).get("saved", 0)
    for n in range(saved + 1, wanted.get("saves", 0) + 1):
        work(wanted.get("work_ms", 0))
        say({"save": {"saved": n}})
        answer = hear()
        if "revision" not in answer:   # stopped, or another state is stored: this execution is over
            return {"decision": "continue"}
    if "children" in wanted:
        return {"decision": "plan", "intents": [{"id": f"c{n}", "handler": "steps", "max_attempts": 1000, **child}
                                                for n, child in enumerate(wanted["children"])]}
    if "call" in wanted:
        return {"decision": "plan", "wait": "all", "intents": [{"id": "call", **wanted["call"]}]}
    if "fail" in wanted:
        return {"decision": "fail", "failure": {"reason": wanted["fail"]}}
    return {"decision": "succeed", "output": {"epoch": context["epoch"]}}


while True:
    line = hear()
    if "context" in line:   # a late {"stop": …} belongs to a step that has ended
        say(step(line["context"]))
