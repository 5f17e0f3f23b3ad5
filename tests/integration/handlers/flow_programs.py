"""Seeded programs for plugins/flow_interpreter.c. `python flow_programs.py 7` prints one.

An action's name is its node's `id`, followed by `_N` for each loop around it. A signal has the name of its node.
"""

import itertools
import json
import random
import sys

LEAVES = {"step": 3, "call": 4, "signal": 2, "sleep": 1, "message": 3, "race": 2, "patched": 2, "fallback": 1}
BRANCHES = {"seq": 3, "all": 3, "loop": 2, "child": 1, "children": 0.5}


class Generator:
    def __init__(self, seed):
        self.rng, self.ids = random.Random(seed), itertools.count()
        self.has_undos = self.rng.random() < 0.5

    def call(self):
        """A call that `fails` is refused until its task is retried."""
        outcome = self.rng.choices(("ok", "slow", "fails"), (8, 2, 1))[0]
        return {"outcome": outcome, "undo": self.has_undos and self.rng.random() < 0.6}

    def node(self, depth, in_child=False):
        rng = self.rng
        weights = LEAVES | (BRANCHES if depth > 0 else {})
        op = rng.choices(list(weights), list(weights.values()))[0]
        if op == "signal" and in_child:
            op = "message"
        node = {"op": op, "id": f"{op}{next(self.ids)}"}
        if op in ("call", "patched", "fallback", "race"):
            node |= self.call()
        if op in ("sleep", "race"):
            node["ms"] = rng.choice((-5, 30, 300))
        if op == "race":
            node |= {"signal": not in_child and rng.random() < 0.6, "again": rng.random() < 0.5}
        elif op == "step":
            node["outcome"] = rng.choices(("ok", "flaky", "yields", "fails"), (5, 1, 2, 1))[0]
        elif op in ("seq", "all"):
            node["items"] = [self.node(depth - 1, in_child) for _ in range(rng.randint(2, 3))]
        elif op == "loop":
            node |= {"times": rng.randint(2, 3), "body": self.node(depth - 1, in_child)}
        elif op in ("child", "children"):
            node["body"] = self.node(depth - 1, in_child=True)
        return node

    def program(self, length):
        return {"op": "seq", "items": [self.node(2) for _ in range(length)]}


def generate(seed, task):
    """The input of a task. One in five continues as new."""
    generator = Generator(seed)
    last = {"task": task, "program": generator.program(generator.rng.randint(3, 6))}
    return last if generator.rng.random() < 0.8 else {"task": task, "program": generator.program(2), "next": last}


def actions(node, task, path=""):
    """Yields (task, name, node) for every leaf that the program reaches, also in its children."""
    name = node.get("id", "") + path
    if "items" in node:
        for item in node["items"]:
            yield from actions(item, task, path)
    elif node["op"] == "loop":
        for number in range(node["times"]):
            yield from actions(node["body"], task, f"{path}_{number}")
    elif "body" in node:
        for child in [name] if node["op"] == "child" else [f"{name}:0", f"{name}:1"]:
            yield from actions(node["body"], f"{task}+{child}")
    else:
        yield task, name, node


def all_actions(link):
    while link:
        yield from actions(link["program"], link["task"])
        link = link.get("next")


if __name__ == "__main__":
    print(json.dumps(generate(int(sys.argv[1]), "task"), indent=2))
