"""The command, a Kafka record and every test runner agree on which consumed signals lie after a retry's cut."""

import pytest

from tests.sdk.languages import LANGUAGES
from tests.sdk.programs.operators import in_runner
from tests.sdk.programs.recovery import FAIL, ROLLBACK, attempt, both, call, child, deploy, seq, step, wait

pytestmark = pytest.mark.timeout(600)

CHARGE, QUOTE, BROKEN = call("charge", "pay", undo=True), step("quote"), step("broken")
GO = "signal go"
# The code, the command that sends its signal, the step to retry from, and whether the signal lies after the cut.
CASES = {
    "before-the-failure": (seq(wait(), BROKEN), GO, "", False),
    "after-the-failure": (attempt(BROKEN, wait()) | {"rethrow": True}, GO, "", True),
    "before-the-undone": (seq(wait(), CHARGE, FAIL), GO, "", False),
    "after-the-undone": (seq(CHARGE, wait(), FAIL), GO, "", True),
    "awaited-before-the-undone": (seq(both(wait(), CHARGE), FAIL), GO, "", False),
    "before-a-kept-rollback": (seq(CHARGE, wait(), ROLLBACK, call("mail"), FAIL), GO, "", False),
    "before-the-named-step": (seq(wait(), QUOTE, FAIL), GO, "quote", False),
    "after-the-named-step": (seq(QUOTE, wait(), FAIL), GO, "quote", True),
    "kept-by-a-child": (child("a", wait(), BROKEN), "signal a/go", "", False),
    "undone-in-a-child": (child("a", CHARGE, wait(), FAIL), "signal a/go", "", True),
    "failed-in-a-child": (child("a", attempt(BROKEN, wait()) | {"rethrow": True}), "signal a/go", "", True),
}
AFTER_CUT = {case for case, (*_, after) in CASES.items() if after}


def fail_all(operator):
    for case, (code, *_) in CASES.items():
        deploy(operator.folder, case, code, {"broken": "rejected"})
    operator.act(dict.fromkeys(CASES, "start plain"))
    states = operator.act({case: signal for case, (_, signal, *_) in CASES.items()})
    assert {state["status"] for state in states.values()} == {"failed"}


def retry_all(operator):
    return operator.act({case: f"retry {step}".strip() for case, (_, _, step, _) in CASES.items()})


@pytest.mark.parametrize("language", LANGUAGES)
@pytest.mark.full_except("python")
def test_a_runner_refuses_to_go_back_past_a_signal(request, language, tmp_path):
    with in_runner(request, language, tmp_path) as operator:
        operator.ignore = []
        fail_all(operator)
        states = retry_all(operator)
    assert {case for case in CASES if 'before the signal "go"' in states[case].get("not_modelled", "")} == AFTER_CUT
    assert {states[case]["status"] for case in CASES.keys() - AFTER_CUT} == {"failed"}
