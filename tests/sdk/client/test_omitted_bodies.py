"""Reading the body of an event that was too large for Kafka. The other SDKs have tests of their own."""

import copy

import pytest

import holdfast
from holdfast.events import parse

OMITTED = {"time": "2026-01-01T00:00:00Z", "omitted": {"bytes": 2_000_000, "fetch": "holdfast show t"}}
BODIES = {
    "run.succeeded": "output",
    "run.failed": "failure",
    "run.cancelled": "failure",
    "submission.rejected": "failure",
    "submission.rolled_back": "rollback",
    "operation.succeeded": "operation",
    "order.paid": "data",
}


@pytest.mark.parametrize("type", BODIES)
def test_an_omitted_body_raises(type):
    event = parse(OMITTED | {"type": type})
    with pytest.raises(holdfast.ResultGone, match="holdfast show t"):
        getattr(event, BODIES[type])
    assert copy.copy(event) == event and "omitted" in repr(event) and not hasattr(event, "other")


def test_an_output_may_be_none():
    assert parse({"type": "run.succeeded", "time": OMITTED["time"], "output": None}).output is None
