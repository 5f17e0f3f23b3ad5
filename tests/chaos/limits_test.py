"""The checker of limits notices each kind of excess."""

import json

import pytest
from limits import peaks


def spend(at, customer, cents):
    return {"path": "/idem/spend", "at": at, "body": json.dumps({"customer": customer, "cents": cents})}


def run(name, begin, end):
    call = {"path": "/idem/slot", "key": f"default/{name}/step/1", "body": '{"customer": "usual"}'}
    return [call | {"at": begin}, call | {"at": end}]


@pytest.mark.parametrize(
    ("executions", "exceeded"),
    [
        ([spend(0, "usual", 200), spend(3, "usual", 200), spend(1, "vip", 500)], []),
        ([spend(0, "usual", 200), spend(2.9, "usual", 1)], ["the budget of usual"]),
        ([spend(0, "frozen", 1)], ["the budget of frozen"]),
        ([spend(0, "usual", 200), spend(1, "vip", 501)], ["the total budget"]),
        (run("a", 0, 5) + run("b", 1, 2) + run("c", 3, 4), []),
        (run("a", 0, 5) + run("b", 1, 3.5) + run("c", 3, 4), ["the key_concurrency of usual"]),
    ],
)
def test_excess(executions, exceeded):
    assert [what for what, peak, limit in peaks(executions) if peak > limit] == exceeded
