"""The conservation check notices each way in which an event can go wrong."""

import pytest
from entities import violations


@pytest.mark.parametrize(
    ("processed", "second", "expected"),
    [
        ("0 1", ("succeeded", False), []),
        ("0", ("failed", False), []),
        ("0", ("waiting", True), []),
        ("1 0", ("succeeded", False), ["an event was processed twice or out of order"]),
        ("0 1 1", ("succeeded", False), ["an event was processed twice or out of order"]),
        ("0 1", ("waiting", True), ["a processed event is waiting"]),
        ("0", ("succeeded", False), ["an accepted event was not processed and is succeeded"]),
        ("0", ("waiting", False), ["an accepted event was not processed and is waiting"]),
        ("0", None, ["an accepted event was not processed and is missing"]),
    ],
)
def test_violations(processed, second, expected):
    stored = {"k/0": ("succeeded", False)} | ({"k/1": second} if second else {})
    found = violations({"k/0", "k/1"}, [f"k/{n}" for n in processed.split()], stored)
    assert [what for what, _ in found] == expected
