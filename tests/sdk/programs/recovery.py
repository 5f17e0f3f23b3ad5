"""The language of the application "recovery", whose tasks an operator retries and rolls back.

The application reads its declarations, and each case's code and faults, from files in $D. A test changes the code
between two runs by rewriting the file. Every execution of a step or tool appends a line to the case's log.

A fault belongs to the name of a step or call: rejected, accepted, lost, lost_once or large. A step or call returns a
key that identifies its execution, and a task returns all keys that it and its children received since its last rollback. An undo
calls the tool "undo" with the value of its step or call.
"""

import json

COMPENSATED = {
    "on_cancel": "compensate",
    "compensate_tool": "undo",
    "compensate_request": json.dumps({"request": {"$ref": "/request"}, "result": {"$ref": "/result"}}),
}
PART = {"case": {"$ref": "/request/case"}, "value": [{"$ref": "/step_id"}, {"$ref": "/request/value"}]}
TOOLS = {
    "pay": COMPENSATED,
    "book": COMPENSATED,
    "mail": {},
    "notify": {"notice": True},
    "log": {"needs_no_undo": True},
    "undo": {},
    "keyed": COMPENSATED | {"capability": "idempotency_key", "retention_ms": 3_600_000},
    "read": {"capability": "safe_to_repeat", "max_attempts": 2, "max_response_bytes": 1000},
    "small": {"max_response_bytes": 1000},
    "order": COMPENSATED | {"capability": "query", "lookup": True},
    "wire": COMPENSATED | {"approval": "required"},
    "hurried": {"approval": "required", "approval_timeout_ms": 100},
    "guarded": COMPENSATED | {"compensate_tool": "guarded_undo"},
    "guarded_undo": {"approval": "required"},
    "templated": COMPENSATED | {"compensate_request": json.dumps(PART)},
    "misdeclared": COMPENSATED | {"compensate_request": json.dumps({"id": {"$ref": "/result/id"}})},
}
TASKS = {"plain": {}} | {cause: {"rollback_on": cause} for cause in ("failure", "cancel", "cancel_or_failure")}
TASKS |= {"twice": {"max_attempts": 2}, "hooked": {"on_failure": "hook"}}
COMMON = {"retry_ms": 10, "max_attempts": 3, "on_diverged": "fail"}
DECLARATIONS = {"tasks": {name: COMMON | options for name, options in TASKS.items()}, "tools": TOOLS}

FAIL, THROW, ROLLBACK = {"op": "fail"}, {"op": "throw"}, {"op": "rollback"}


def seq(*items):
    return {"op": "seq", "items": list(items)}


def hook(*items):
    """Sets what the failure hook does."""
    return seq() | {"hook": seq(*items)}


def both(*items):
    return {"op": "all", "items": list(items)}


def race(*items):
    return {"op": "race", "items": list(items)}


def attempt(body, *handler):
    return {"op": "try", "body": body, "handler": seq(*handler)}


def step(name, value=1, undo=False):
    return {"op": "step", "name": name, "value": value, "undo": undo}


def call(name, tool=None, value=1, version=1, undo=False):
    return {"op": "call", "name": name, "tool": tool or name, "value": value, "version": version, "undo": undo}


def start(tool, raced=False):
    """A call that is not awaited, except in a race of its handle against the signal "late"."""
    return {"op": "start", "name": tool, "value": 1, "raced": raced}


def child(name, *body, task="plain", keyed=False, op="child"):
    return {"op": op, "name": name, "task": task, "keyed": keyed, "body": seq(*body)}


def wait(name="go"):
    return {"op": "signal", "name": name}


def nodes(node):
    yield node
    for inner in [*node.get("items", ()), node.get("body"), node.get("handler")]:
        yield from nodes(inner) if inner else ()


def deploy(folder, case, code, faults):
    bodies = {"main": code, "hook": next((node["hook"] for node in nodes(code) if "hook" in node), seq())}
    bodies |= {node["name"]: node["body"] for node in nodes(code) if "task" in node}
    part = folder / f"{case}.part"
    part.write_text(json.dumps({"bodies": bodies, "faults": faults}))
    part.replace(folder / f"{case}.json")


def log_of(folder, case):
    path = folder / f"{case}.log"
    return [json.loads(line) for line in path.read_text().split("\n")[:-1]] if path.exists() else []


def summary(state):
    """Return a task's state in words, such as "failed call_failed, rolled back"."""
    reason = f" {state['failure']['reason']}" if state["status"] == "failed" else ""
    return "refused: " * ("refused" in state) + state["status"] + reason + ", rolled back" * state["rolled_back"]
