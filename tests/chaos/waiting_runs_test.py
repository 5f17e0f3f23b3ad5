"""The checker of repaired runs notices each kind of fault."""

import pytest
from waiting_runs import Submission, violations

SUCCESS, FAILURE = {"type": "run.succeeded", "output": {"n": 1}}, {"type": "run.failed"}
PAID, ADOPTED, REFUNDED = (1, False), (0, False), (0, True)


@pytest.mark.parametrize(
    ("task", "n", "ends", "payments", "skipped", "problem"),
    [
        ("invoice-1", 1, [{"type": "run.continued"}, SUCCESS], [PAID, ADOPTED], False, None),
        ("invoice-1", 1, [SUCCESS], [PAID, PAID], False, "paid 2 times"),
        ("invoice-1", 1, [SUCCESS], [ADOPTED], False, "paid 0 times"),
        ("invoice-1", 1, [FAILURE, SUCCESS], [PAID], False, "wrong results"),
        ("invoice-1", 1, [FAILURE], [PAID], False, "wrong results"),
        ("invoice-1", 1, [FAILURE], [PAID], True, None),
        ("invoice-1", 1, [FAILURE], [PAID, REFUNDED], True, "undo"),
        ("rows-1-bad", None, [FAILURE], [], False, None),
        ("rows-1-last", -1, [SUCCESS], [], False, "wrong results"),
        ("reindex-1-bad", 1, [], [], False, "wrong results"),
    ],
)
def test_results_and_payments(task, n, ends, payments, skipped, problem):
    events = [end | {"task_id": task} for end in ends]
    found = violations([Submission(task, n)], events, [(task, *p) for p in payments], {task} if skipped else set())
    assert [problem is not None and problem in what for what, _ in found] == ([True] if problem else [])
