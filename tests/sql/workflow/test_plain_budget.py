"""A run pays only for the features that it uses. `bench/run cost --workloads counts` prints these figures."""

import contextlib

import plain_work
import pytest
from stack import Postgres

# Statements, buffers and WAL bytes for a whole batch. The last two have a margin, because they depend on PostgreSQL's version.
BUDGET = {
    ("noop", 1): (44, 140, 3_300),
    ("noop", 100): (47, 9_400, 295_000),
    ("queued", 1): (64, 220, 4_600),
    ("queued", 100): (67, 16_800, 400_000),
    ("step", 1): (51, 165, 4_100),
    ("step", 100): (55, 11_800, 355_000),
    ("call", 1): (69, 285, 7_900),
    ("call", 100): (273, 22_200, 765_000),
}
FEATURE_TABLES = {"child_runs", "event_waits", "flow_endings", "flow_runs", "followups", "keyed_runs", "signals"}


@pytest.fixture(scope="module")
def plans():
    with Postgres(in_memory=True, settings=plain_work.SETTINGS) as pg, contextlib.closing(plain_work.install(pg)) as db:
        work = plain_work.PlainWork(db)
        work.warm_up()
        return {case: work.plans(*case) for case in BUDGET}


def test_plain_runs_stay_within_their_budget(plans):
    for case, limits in BUDGET.items():
        counts = plain_work.counts(plans[case])
        assert all(limit / 2 < n <= limit for n, limit in zip(counts.values(), limits, strict=True)), (case, counts)
        assert not FEATURE_TABLES & set(plain_work.tables(plans[case])), case
