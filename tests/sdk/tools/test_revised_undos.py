"""A retry follows an operator's latest verdict on an effect, also one that was given after the rollback."""

import pytest

from tests.sdk.programs.ledger_cases import BOOK, CHARGE, FAILED, FIXED, PACK, PAY, RESERVE, UNDONE, Turn
from tests.sdk.programs.operators import on_pod
from tests.sdk.programs.recovery import FAIL, ROLLBACK, attempt, call, child
from tests.sdk.programs.turns import take_turns

pytestmark = [pytest.mark.full, pytest.mark.timeout(600)]


def revisions(work, in_child):
    name = work["name"]
    undo = name + ".undo" * work["undo"]
    node, path = (child("a", work), f"a/{undo}") if in_child else (work, undo)
    refused, faults = f"{name} {undo}.compensate!", {f"{undo}.compensate": "rejected"}
    start, stands = Turn("start failure", FAILED, refused, [node, FAIL], faults), Turn(f"stands {path}", UNDONE)
    adopted = "succeeded"
    if work is RESERVE:
        adopted = f"failed {'child_failed' if in_child else 'step_not_undone'}, rolled back"
    repeats = [Turn("retry", "succeeded", name, [node], FIXED), Turn("retry", "succeeded")]
    yield "gone", [start, stands, Turn(f"revise_gone {path}", UNDONE), *repeats]
    mistake = [start, Turn(f"gone {path}", UNDONE), Turn(f"revise_stands {path}", UNDONE)]
    yield "stands", [*mistake, Turn("retry", adopted, "", [node])]
    replaced = [
        Turn("start plain", "running", refused, [node, ROLLBACK, BOOK], faults),
        Turn(f"stands {path}", "succeeded, rolled back", "book"),
    ]
    yield "replaced", [*replaced, Turn(f"revise_gone {path}", "succeeded, rolled back"), Turn("retry", "succeeded")]
    if work["undo"]:
        own = attempt(BOOK, call("refund", "undo"), FAIL)
        unsent = Turn("start failure", FAILED, f"{name} book! refund", [node, own], {"book": "rejected"})
        yield "sent late", [unsent, stands, Turn(f"compensate {path}", f"refused: {UNDONE}")]
        retried = Turn("retry", "succeeded", "pack", [node, PACK])
        yield (
            "retried",
            [
                start,
                stands,
                retried,
                Turn(f"revise_gone {path}", "refused: succeeded" if not in_child else "succeeded"),
            ],
        )


def test_a_retry_follows_the_latest_verdict(request, tmp_path):
    cases = {
        f"{work['name']} {case}{' in a child' * in_child}": turns
        for work in (RESERVE, CHARGE, PAY)
        for in_child in (False, True)
        for case, turns in revisions(work, in_child)
    }
    with on_pod(request, "python", tmp_path) as pod:
        take_turns(pod, cases)
