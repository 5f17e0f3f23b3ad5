"""Huge, negative and NaN delays. apps/delays.test.mjs is the counterpart."""

from datetime import timedelta
from math import inf, nan

import pytest

import holdfast
from holdfast.testing import Runner
from tests.sdk.cluster import run
from tests.sdk.single_task import app_of, start

HUGE = [1e15, 1e300, 10**400, inf, "367d", timedelta.max]
DAY_MS = 86_400_000


@pytest.mark.parametrize("in_step", [False, True])
@pytest.mark.parametrize("delay", [*HUGE, nan], ids=lambda delay: f"{delay!s:.10}")
def test_an_impossible_retry_delay_is_an_ordinary_failure(delay, in_step):
    def fail():
        raise holdfast.RetryAfter(delay)

    async def task(ctx):
        return await ctx.step("fail", fail) if in_step else fail()

    runner = Runner(app_of(task))
    began = runner.now
    with pytest.raises(holdfast.TaskFailed, match="invalid duration nan" if delay is nan else "exceeds 366 days"):
        runner.start("task", max_attempts=3).result()
    assert runner.now - began < timedelta(hours=1)


def test_a_retry_delay_in_the_past_is_zero():
    assert [holdfast.RetryAfter(delay).delay_ms for delay in (-1, -inf, "366d")] == [0, 0, 366 * DAY_MS]


def test_the_back_off_of_a_step_is_at_most_366_days():
    async def task(ctx):
        await ctx.step("fail", lambda: 1 / 0, retry=holdfast.Retry(2, delay=1e15, max_delay=inf))

    runner = Runner(app_of(task))
    began = runner.now
    with pytest.raises(holdfast.TaskFailed, match="division by zero"):
        runner.start("task").result()
    assert timedelta(days=183) <= runner.now - began < timedelta(days=367)


@pytest.mark.parametrize("reply", [holdfast.NotSent, holdfast.Accepted])
def test_a_tool_keeps_its_outcome_whatever_the_delay(reply):
    delays = [reply(retry_after=delay).retry_after_ms for delay in [*HUGE, nan, -1, -inf, 1.5]]
    assert delays == [DAY_MS] * len(HUGE) + [0, 0, 0, 1500]


@pytest.mark.parametrize("forever", [1e300, inf])
def test_a_huge_timeout_never_ends(forever):
    async def task(ctx):
        await ctx.step("quick", lambda: 1, timeout=forever)
        return await ctx.signal("go", timeout=forever)

    waiting = start(task)
    waiting.signal("go", 7)
    assert waiting.result() == 7


def test_typescript(node_project):
    assert "# fail 0" in run("node", "--test-reporter=tap", "delays.test.mjs", cwd=node_project)
