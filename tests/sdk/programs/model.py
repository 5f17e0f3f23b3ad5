"""What a program must do, without journals, crashes or an event loop.

Real timing decides which of several pending results comes first. The model therefore takes that order from the run's
trace, checks that each entry was possible, and computes everything else.
"""

import collections
from dataclasses import dataclass

from tests.sdk.programs.generate import NEVER_MS, SIGNALS

KEYS = "b,c,aa"  # of a call's result
REASONS = {"step": "step_failed", "call": "call_failed", "child": "child_failed"}


@dataclass
class Pending:
    node: dict
    branches: tuple  # the race branches that it is in
    done: object
    turn: int

    @property
    def timer_ms(self):
        return self.node.get("ms", self.node.get("timeout_ms"))


class Model:
    """One run. A result is ["ok", VALUE] or ["error", LABEL]."""

    def __init__(self, program, path, traces, virtual_time):
        self.traces, self.virtual_time = traces, virtual_time
        self.pending, self.trace, self.children = {}, [], {}
        self.calls, self.events, self.steps = {}, [], {}
        self.consumed = collections.Counter()
        self.result = None
        self.unused = []  # the nodes whose handles are neither used nor detached
        # Beside a step, a runner waits for a timer in real time. That wait moves the clock even if its race is over.
        self.clock_may_jump = False
        self.start(program, path, (), lambda result: setattr(self, "result", result))
        assert path in traces, f"the run {path!r} did not report"
        for entry in traces[path]:
            self.complete(entry)
        assert self.result, f"the run {path!r} ended while it waited for {list(self.pending)}"
        self.finish_unused()

    def start(self, node, path, branches, done):
        op, name = node["op"], node.get("id", "") + path
        if op == "emit":
            self.events.append(name)
            done(["ok", None])
        elif op == "fail":
            done(["error", "failed"])
        elif op == "unused":
            self.forget(node["body"], node["detach"])
            done(["ok", None])
        elif op == "seq":
            self.sequence([(item, path) for item in node["items"]], [], branches, done)
        elif op == "loop":
            self.sequence([(node["body"], f"{path}.{i}") for i in range(node["times"])], [], branches, done)
        elif op == "try":
            self.start(node["body"], path, branches, lambda result: self.recover(result, node, path, branches, done))
        elif op == "all":
            self.all(node["items"], path, branches, done)
        elif op == "race":
            self.race(node["items"], path, branches, done)
        else:
            self.pending[name] = Pending(node, branches, done, len(self.trace))
            if op == "call":
                self.calls[name] = self.trace[-1] if self.trace else None
            elif op == "step":
                self.steps[name] = 0
            elif op == "child":
                self.children[name] = Model(node["body"], f"_{name}", self.traces, self.virtual_time)

    def forget(self, node, detached):
        if node["op"] == "call":
            self.calls[node["id"]] = None
        else:
            self.steps[node["id"]], self.clock_may_jump = 0, True
        if not detached:
            self.unused.append(node)

    def finish_unused(self):
        """A function that returns leaves the run to finish such work. If any fails, the run waits for a deploy."""
        for node in self.unused if self.result[0] == "ok" else ():
            if node["op"] == "step":
                self.steps[node["id"]] = 1 if node["outcome"] == "ok" else 2
        failed = [node["id"] for node in self.unused if node["outcome"] == "fails"]
        if failed and self.result[0] == "ok":
            self.result = ["waits", failed[0]]

    def sequence(self, rest, values, branches, done):
        def then(result):
            return (
                done(result) if result[0] == "error" else self.sequence(rest[1:], [*values, result[1]], branches, done)
            )

        return self.start(*rest[0], branches, then) if rest else done(["ok", values])

    def recover(self, result, node, path, branches, done):
        if result[0] == "ok":
            return done(result)
        return self.sequence([(node["handler"], path)], [result[1]], branches, done)

    def all(self, items, path, branches, done):
        results = {}

        def finish(index, result):
            results[index] = result
            if len(results) == len(items):
                failure = next((result for result in results.values() if result[0] == "error"), None)
                done(failure or ["ok", [results[index][1] for index in range(len(items))]])

        for index, item in enumerate(items):
            self.start(item, path, branches, lambda result, index=index: finish(index, result))

    def race(self, items, path, branches, done):
        race = object()

        def finish(index, result):
            self.pending = {name: pending for name, pending in self.pending.items() if race not in pending.branches}
            done(result if result[0] == "error" else ["ok", [index, result[1]]])

        for index, item in enumerate(items):
            self.start(item, path, (*branches, race), lambda result, index=index: finish(index, result))

    def complete(self, entry):
        name, failed = entry.removesuffix("!"), entry.endswith("!")
        assert name in self.pending, f"{name} finished after {self.trace}, but only {list(self.pending)} could"
        waits = self.pending.values()
        beside_step = any(w.node["op"] == "step" for w in waits) and any(w.timer_ms is not None for w in waits)
        pending = self.pending.pop(name)
        node, op = pending.node, pending.node["op"]
        if op == "sleep" or (op == "signal" and failed):
            self.check_timer(name, pending)
            result = ["error", "signal_timeout"] if op == "signal" else ["ok", None]
        elif op == "signal":
            result = ["ok", self.consumed[node["name"]]]
            self.consumed[node["name"]] += 1
        elif op == "child":
            result = self.children[name].result
        else:
            result = ["error" if node["outcome"] == "fails" else "ok", name if op == "step" else [name, KEYS]]
        if op == "step":
            self.steps[name] = 1 if node["outcome"] == "ok" else 2
        if result[0] == "error" and op in REASONS:
            result = ["error", f"{REASONS[op]} {name}"]
        assert failed == (result[0] == "error"), f"{entry} should be {result}"
        self.clock_may_jump |= beside_step
        self.trace.append(entry)
        pending.done(result)

    def check_timer(self, name, timer):
        assert timer.timer_ms not in (None, NEVER_MS), f"{name} cannot have expired"
        for other, pending in self.pending.items() if self.virtual_time else ():
            # The runners skip time, so a call that succeeds at once takes none. Steps take real time.
            at_once = (pending.node["op"], pending.node.get("outcome")) == ("call", "ok") and not self.clock_may_jump
            takes_ms = 0 if at_once else pending.timer_ms
            sooner = takes_ms is not None and pending.turn <= timer.turn and takes_ms < timer.timer_ms
            assert not sooner, f"{name} expired before {other} finished"

    def runs(self):
        yield self
        for child in self.children.values():
            yield from child.runs()


def check(case, log, outcome, events, *, virtual_time, crashes):
    """Compare an execution with the model. `outcome` is ["ok", OUTPUT], ["error", the failure's detail]
    or, for a run that waits for a deploy, ["waits", the message, or None if it is encrypted].
    """
    reports = {line["report"]: line for line in log if "report" in line}
    model = Model(case["program"], "", {path: report["trace"] for path, report in reports.items()}, virtual_time)
    runs = list(model.runs())
    if outcome[0] == model.result[0] == "waits":
        assert outcome[1] is None or f'"{model.result[1]}" failed, and the task never used' in outcome[1]
        assert not collections.Counter(events) - collections.Counter(model.events)  # no final event follows them
    else:
        assert outcome == model.result
        assert sorted(events) == sorted(model.events)
    assert len(reports) == len(runs), "a child ran that the model does not start"

    sent = [signal for signals in case["rounds"] for signal in signals]
    left = {name: [n for other, n in sent if other == name][model.consumed[name] :] for name in SIGNALS}
    assert reports[""]["left"] == left, "the unconsumed signals differ"

    # A key identifies one effect, however often it is sent.
    effects = {(line["call"], line["after"], line["key"]) for line in log if "call" in line}
    assert sorted(effect[:2] for effect in effects) == sorted(call for run in runs for call in run.calls.items())

    executions = collections.Counter(line["step"] for line in log if "step" in line)
    steps = {name: count for run in runs for name, count in run.steps.items()}
    assert executions.keys() <= steps.keys(), "a step ran that the model does not start"
    repeats = crashes or outcome[0] == "waits"  # like a crash, a refusal discards the results that are unsaved
    for name, count in steps.items():
        assert executions[name] >= count and (repeats or executions[name] <= (count or 2)), f"executions of {name}"
    return model
