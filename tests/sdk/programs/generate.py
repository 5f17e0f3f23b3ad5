"""Seeded task programs. sdk/worker-protocol.md defines the language.

python tests/sdk/programs/generate.py SEED prints one case.
"""

import itertools
import json
import random
import sys

SIGNALS = ("a", "b")
NEVER_MS = 3_600_000
ROUNDS = 3


class Generator:
    def __init__(self, seed):
        self.random, self.ids = random.Random(seed), itertools.count()

    def leaf(self, in_child, may_block):
        pick, node = self.random.choice, {"id": f"n{next(self.ids)}"}
        op = pick(["step", "call", "call", "sleep"] + ["signal", "signal"] * (not in_child))
        if op == "step":
            node["outcome"] = pick(["ok"] * 5 + ["flaky", "fails"])
        elif op == "call":
            node["outcome"] = pick(["ok"] * 6 + ["fails", "unsent", "lost", "accepted"])
        elif op == "sleep":
            node["ms"] = pick([0, 20, 60, 200] + [NEVER_MS] * may_block)
        else:
            node |= {"name": pick(SIGNALS), "timeout_ms": pick([None, None, None, 50, NEVER_MS])}
        return {"op": op} | node

    def node(self, depth, in_child=False, may_block=False):
        """Every node waits before it ends, so that one result decides each race."""
        rng = self.random
        if depth == 0 or (depth < 3 and rng.random() < 0.25):
            return self.leaf(in_child, may_block)

        def inner(blocks=may_block):
            return self.node(depth - 1, in_child, blocks)

        op = rng.choice(["seq", "seq", "seq", "race", "race", "race", "all", "all", "loop", "try", "child"])
        count = rng.randint(2, 3)
        if op == "race":
            finishes = rng.randrange(count)
            items = [inner(may_block or index != finishes) for index in range(count)]
            return {"op": op, "items": items, "style": rng.randrange(12)}
        if op == "loop":
            return {"op": op, "times": count, "body": inner()}
        if op == "try":
            return {"op": op, "body": inner(), "handler": inner()}
        if op == "child":
            return {"op": op, "id": f"n{next(self.ids)}", "body": self.node(depth - 1, in_child=True)}
        items = [inner() for _ in range(count)]
        if op == "seq" and rng.random() < 0.3:
            extra = "fail" if in_child or rng.random() < 0.3 else "emit"
            items.insert(rng.randint(1, count), {"op": extra, "id": f"n{next(self.ids)}"})
        return {"op": op, "items": items}


def waits(node):
    """Yield the name of every signal that the program could consume."""
    if node["op"] == "signal":
        yield node["name"]
    for inner in [*node.get("items", ()), node.get("body"), node.get("handler")] * node.get("times", 1):
        yield from waits(inner) if inner else ()


def case(seed):
    """Return a program, and the signals that are sent to it in each round. Payloads count up for each name."""
    generator = Generator(seed)
    rng = generator.random
    guarded = {"op": "try", "body": generator.node(3), "handler": generator.node(1)}
    program = {"op": "seq", "items": [guarded, generator.node(3)]}
    names = [*waits(program), *SIGNALS]
    rng.shuffle(names)
    counts = {name: itertools.count() for name in SIGNALS}
    signals = [[name, next(counts[name])] for name in names] + [["end", None]]
    cuts = [0, *sorted(rng.randrange(len(names) // 2 + 1) for _ in range(ROUNDS - 1)), len(signals)]
    return {"seed": seed, "program": program, "rounds": [signals[a:b] for a, b in itertools.pairwise(cuts)]}


def with_unused(plain):
    """Return the case, in half of the seeds preceded by work whose handle the program never uses."""
    rng = random.Random(f"unused {plain['seed']}")
    items = []
    for number in range(rng.choice([0, 0, 1, 2])):
        op = rng.choice(["step", "call", "call"])
        body = {
            "op": op,
            "id": f"u{number}",
            "outcome": rng.choice(["ok", "fails", "flaky" if op == "step" else "lost"]),
        }
        items.append({"op": "unused", "body": body, "detach": rng.random() < 0.3})
    return plain | {"program": {"op": "seq", "items": items + plain["program"]["items"]}}


if __name__ == "__main__":
    print(json.dumps(with_unused(case(int(sys.argv[1]))), indent=1))
