"""The conservation check notices each way in which an event can go wrong."""

import pytest
from entities import violations


@pytest.mark.parametrize(
    ("processed", "second", "expected"),
    [
        ("0 1", "succeeded", []),
        ("0", "failed", []),
        ("1 0", "succeeded", ["an event was processed twice or out of order"]),
        ("0 1 1", "succeeded", ["an event was processed twice or out of order"]),
        ("0 1", "waiting", ["a processed event is waiting"]),
        ("0", "succeeded", ["an accepted event was not processed and is succeeded"]),
        ("0", "waiting", ["an accepted event was not processed and is waiting"]),
        ("0", None, ["an accepted event was not processed and is missing"]),
    ],
)
def test_violations(processed, second, expected):
    stored = {"k/0": "succeeded"} | ({"k/1": second} if second else {})
    found = violations({"k/0", "k/1"}, [f"k/{n}" for n in processed.split()], stored)
    assert [what for what, _ in found] == expected
