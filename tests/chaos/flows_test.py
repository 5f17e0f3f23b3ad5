"""The checker of flow control notices each kind of fault."""

import pytest
from flows import Submission, violations

APART = {"0": (0, 1), "1": (2, 3)}


@pytest.mark.parametrize(
    ("key", "results", "executions", "problem"),
    [
        ("ordered-a", [(0, 0, None), (1, 1, None)], APART, None),
        ("ordered-a", [(0, 0, None), (1, 1, None)], {"0": (0, 2), "1": (1, 3)}, "overlapped"),
        ("ordered-a", [(0, 0, None), (1, 1, None)], {"0": (2, 3), "1": (0, 1)}, "out of order"),
        ("ordered-a", [(0, 0, None)], APART, "0 results"),
        ("ordered-a", [(0, 0, None), (1, 1, None), (1, 1, None)], APART, "2 results"),
        ("debounced-a", [(0, 1, "1"), (1, 1, None)], {"1": (0, 1)}, None),
        ("debounced-a", [(0, 1, "1"), (1, 1, None)], APART, "exactly once"),
        ("debounced-a", [(0, 0, None), (1, 0, "0")], {"0": (0, 1)}, "wrong result"),
        ("batched-a", [(0, 0, "b"), (1, 1, "b")], {"b": (0, 1)}, None),
        ("batched-a", [(0, 1, "b"), (1, 1, "b")], {"b": (0, 1)}, "wrong result"),
    ],
)
def test_results_and_order(key, results, executions, problem):
    events = [
        {"type": "run.succeeded", "task_id": f"{key}-{n}", "run_id": str(n), "output": {"n": output}}
        | ({"merged_into": merged} if merged else {})
        for n, output, merged in results
    ]
    found = [what for what, _ in violations([Submission(key, n, "ok") for n in range(2)], events, executions)]
    assert [problem in what for what in found] == [True] if problem else found == []
