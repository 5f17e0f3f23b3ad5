"""Executes a table of ledger cases and compares each turn with its expectation."""

import itertools
import re

from tests.sdk.programs.recovery import deploy, log_of, seq, summary


def take_turns(operator, table, between=None):
    """The cases take their turns together, so that they share the waits for a pod."""
    cases = {re.sub(r"\W", "-", name): turns for name, turns in table.items()}
    code, faults, wrong = {}, dict.fromkeys(cases, {}), {}
    for number, row in enumerate(itertools.zip_longest(*cases.values())):
        turns = {case: turn for case, turn in zip(cases, row, strict=True) if turn and case not in wrong}
        for case, turn in turns.items():
            code[case] = seq(*turn.code) if turn.code else code[case]
            faults[case] = faults[case] if turn.faults is None else turn.faults
            deploy(operator.folder, case, code[case], faults[case])
        if number and between:
            between()
        states = operator.act({case: turn.command for case, turn in turns.items()})
        for case in [case for case in cases if case not in wrong]:
            expected = [word for turn in cases[case][: number + 1] for word in turn.executed.split()]
            executed = [line["name"] + "!" * (line["fault"] == "rejected") for line in log_of(operator.folder, case)]
            if executed != expected or (case in turns and summary(states[case]) != turns[case].state):
                wrong[case] = f"{case}, turn {number + 1}: executed {executed}, then {states.get(case)}"
    assert not wrong, "\n".join(wrong.values())
