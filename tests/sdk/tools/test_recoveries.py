"""Generated sagas are retried, rolled back and changed. Each effect must be adopted, undone or shown as left over."""

import random

import pytest

from tests.sdk.languages import LANGUAGES
from tests.sdk.programs.operators import on_pod
from tests.sdk.programs.recovery import FAIL, ROLLBACK, attempt, call, child, deploy, log_of, nodes, seq, step

pytestmark = pytest.mark.timeout(1800)


class Saga:
    """A program and its operator. The value of a request identifies an effect, whatever the call's name or task."""

    def __init__(self, seed, pod):
        self.rng, self.pod, self.case = random.Random(seed), pod, f"saga-{seed}"
        self.parts = [self.part(value) for value in range(1, self.rng.randint(4, 6))]
        self.deploy()

    def part(self, value):
        name, kind = (
            f"e{value}",
            self.rng.choice(["pay", "pay", "mail", "undo", "step", "fallback", "provider", "reported"]),
        )
        if kind == "step":
            return step(name, value, undo=True)
        if kind == "fallback":
            return attempt(call(name, "mail", value), ROLLBACK, call(f"{name}b", "mail", value))
        if kind == "provider":
            return attempt(call(name, "pay", value), call(f"{name}b", "book", value))
        if kind == "reported":
            return attempt(call(name, "pay", value), call(f"alert{value}", "notify"), FAIL)
        return call(name, "book" if kind == "undo" else kind, value, undo=kind == "undo")

    def deploy(self):
        code = seq(step("first"), *self.parts)
        names = [node["name"] for node in nodes(code) if node["op"] == "call"]
        faults = {name: self.rng.choice(["rejected", "rejected", "lost"]) for name in names if self.rng.random() < 0.3}
        deploy(self.pod.folder, self.case, code, faults)

    def change(self):
        at = self.rng.randrange(len(self.parts))
        part = self.parts[at]
        if part["op"] == "child":
            self.parts[at : at + 1] = part["body"]["items"]
        elif part["op"] == "call":
            renamed, moved = part | {"name": part["name"] + "x"}, child(f"c{part['name']}", part)
            self.parts[at : at + 1] = self.rng.choice([[renamed], [moved], [moved], [] if at else [part]])
        elif part["op"] == "step":
            self.parts[at : at + 1] = self.rng.choice([[part | {"name": part["name"] + "x"}], [] if at else [part]])

    def command(self):
        for kind, path in self.pod.decisions(self.case):
            if kind == "unknown":
                return f"resolve {path}"
            if kind == "blocked":
                return f"rollback {path}".strip()
            # A child keeps its "c": it cannot adopt a call, so it is approved and its own call adopts.
            number = path.split("/")[-1].strip("ebx")
            same = [rival for rival in kind.split()[2:] if rival.split("/")[2].strip("ebx") == number]
            tools = {o.operation_id: o.tool_name for _, o in self.pod.family(self.case)}
            if same and tools[same[0]] in ("pay", "book") and self.rng.random() < 0.4:
                return f"undo {path} {same[0]}"
            return f"adopt {path} {same[0]}" if same else f"approve {path}"
        command = self.rng.choice(["retry", "retry", "retry first", "retry first", "rollback"])
        if command == "retry first":
            self.change()
        self.deploy()
        return command

    def standing(self):
        """Returns the keys of the calls that stand, and how many executions of steps do."""
        calls, steps = {}, []
        for line in log_of(self.pod.folder, self.case):
            if line["fault"] == "rejected" or line["name"].startswith(("first", "alert")):
                continue
            if not (request := line.get("request")):
                steps.append(int(line["name"].strip("ex")))
                continue
            value = request.get("request", request)["value"]
            if not line["name"].endswith(".compensate"):
                assert value not in calls, f"{line} repeats an effect"
                calls[value] = line["key"]
            elif value in steps:
                steps.remove(value)
            else:
                assert calls.pop(value, None), f"{line} undoes nothing"
        return set(calls.values()), len(steps)

    def check(self, command, state):
        keys, steps = self.standing()
        assert "refused" not in state or command == "rollback"
        if state["status"] == "running":
            assert self.pod.decisions(self.case), "the task hangs"
            return
        adopted, left_over = self.pod.shown(self.case, keys)
        assert keys <= adopted | left_over
        if command == "rollback":
            tools = {o.tool_name for _, o in self.pod.family(self.case) if o.operation_id in keys}
            assert tools <= {"mail"} and steps == 0
        elif state["status"] == "succeeded":
            assert {key for key in state["output"] if "/" in key} <= keys, "the result rests on an undone effect"
            executed = {line["key"] for line in log_of(self.pod.folder, self.case) if line["name"] != "first"}
            used = {key for key in state["output"] if "/" not in key} & executed
            assert steps == len(used) + len(self.pod.left_over_steps(self.case)), "a step is orphaned"


@pytest.mark.full
@pytest.mark.parametrize("encrypted", [False, True])
def test_a_step_that_a_retry_leaves_out_is_left_over(request, encrypted, tmp_path):
    (tmp_path / "key").write_text("5a" * 32)
    settings = {"key.k1.file": tmp_path / "key", "encryption.write_key": "k1"} if encrypted else {}
    kept, old, new = (step(name, undo=True) for name in ("kept", "old", "new"))
    cases = {
        "renamed": ("retry old", [kept, new], ["old.undo"]),
        "removed": ("retry old", [kept], ["old.undo"]),
        "fresh": ("fresh", [new], ["kept.undo", "old.undo"]),
        "unchanged": ("retry", [kept, old], []),
        "without-undo": ("retry", [kept, step("old")], []),
    }
    with on_pod(request, "python", tmp_path, settings) as pod:
        for case in cases:
            deploy(tmp_path, case, seq(kept, old), {})
        pod.act(dict.fromkeys(cases, "start plain"))
        for case, (_, code, _) in cases.items():
            deploy(tmp_path, case, seq(*code), {})
        for commands in ({case: row[0] for case, row in cases.items()}, dict.fromkeys(cases, "retry")):
            assert {state["status"] for state in pod.act(commands).values()} == {"succeeded"}
            assert {case: pod.left_over_steps(case) for case in cases} == {case: row[2] for case, row in cases.items()}


@pytest.mark.full
@pytest.mark.parametrize("language", LANGUAGES)
def test_no_effect_is_doubled_or_orphaned(request, language, tmp_path):
    check_sagas(request, language, tmp_path)


@pytest.mark.full
def test_no_effect_is_doubled_or_orphaned_by_a_plan(request, tmp_path):
    check_sagas(request, "python", tmp_path, planned=True)


def check_sagas(request, language, tmp_path, planned=False):
    count, turns = (40, 12) if language == "python" else (10, 6)  # most of the rules are in SQL
    with on_pod(request, language, tmp_path, planned=planned) as pod:
        sagas, history = [Saga(seed, pod) for seed in range(count)], []
        for turn in range(turns):
            history.append({saga.case: saga.command() if turn else "start plain" for saga in sagas})
            states = pod.act(history[-1])
            for saga in sagas:
                try:
                    saga.check(history[-1][saga.case], states[saga.case])
                except AssertionError as error:
                    executed = [f"{line['name']} {line['fault']}".strip() for line in log_of(tmp_path, saga.case)]
                    error.add_note(f"{saga.case}: {[one[saga.case] for one in history]}\n{executed}\n{saga.parts}")
                    raise
        assert not planned or pod.db.one("SELECT count(*) FROM @schema@.rollback_plans") > 0
