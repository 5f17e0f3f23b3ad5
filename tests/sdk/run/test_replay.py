"""Races, foreign waits, failures and changed code in the Python SDK. apps/replay.test.mjs is the counterpart."""

import asyncio
import time

import pydantic
import pytest

import holdfast
from holdfast.testing import Diverged, each_crash, replay
from tests.sdk.cluster import run
from tests.sdk.single_task import TOOLS, app_of, start


def test_a_loser_starts_nothing_however_it_is_composed():
    async def task(ctx):
        async def ship():
            await ctx.signal("approved")
            await ctx.call("ship", "act")

        async def branch():
            try:
                await asyncio.shield(ship())
            finally:
                await ctx.call("cleanup", "act")

        await ctx.race(shipped=branch(), expired=ctx.sleep("1h"))
        await ctx.call("refund:ada@example.com", "act")
        await ctx.signal("closed")
        return await ctx.signal("approved")

    for runner in each_crash(app_of(task), tools=TOOLS):
        order = runner.start("task")
        runner.advance("2h")
        order.signal("approved", 7)
        order.signal("closed")
        assert order.result() == 7 and [name[:6] for name in order.calls] == ["refund"]


def test_a_race_picks_the_earliest_result():
    async def task(ctx):
        timer, call = ctx.sleep("1s"), ctx.call("pay", "act")
        await timer
        await ctx.step("busy", asyncio.sleep, delay=0)
        winner, _ = await ctx.race(late=timer, paid=call)
        await ctx.sleep("1s")
        return winner

    assert start(task).result() == "paid"


@pytest.mark.parametrize("seconds", [0.01, 3600])
def test_foreign_timers_and_threads_work(seconds):
    async def task(ctx):
        async def remind():
            await asyncio.to_thread(time.sleep, 0.01)
            return await ctx.call("remind", "act")

        try:
            await asyncio.wait_for(ctx.signal("approve"), seconds)
        except TimeoutError:
            return await ctx.race(answer=ctx.signal("approve"), sent=remind())

    assert start(task).result() == ["sent", "ok"]


def test_a_wrapped_failure_keeps_its_class_code_and_cause():
    class CardError(Exception):
        code = "no_funds"

        def __str__(self):
            raise RuntimeError

    def charge():
        raise ExceptionGroup("group", [failure()])  # noqa: F821

    def failure():
        try:
            raise CardError from OSError(104, "reset")
        except CardError as error:
            return error

    with pytest.raises(holdfast.TaskFailed) as raised:
        start(lambda ctx: ctx.step("charge", charge, retry=holdfast.Retry(attempts=1))).result()
    cause = raised.value.failure["cause"]
    assert (cause["type"], cause["code"], cause["cause"]["code"]) == ("CardError", "no_funds", 104)
    assert "in failure" in raised.value.failure["traceback"]


def test_no_branch_continues_while_the_run_finishes_an_unused_step():
    seen = []

    async def task(ctx):
        async def loser():
            await ctx.step("slow", int, "x")

        async def late():
            await ctx.sleep("1ms")
            seen.append("late")

        def record():
            seen.append("record")
            if len(seen) < 3:
                raise OSError

        branches = [asyncio.ensure_future(work) for work in (loser(), late(), ctx.sleep(0))]
        await asyncio.wait(branches, return_when=asyncio.FIRST_COMPLETED)
        ctx.step("record", record)

    start(task).result()
    assert seen == ["record"] * 3


def test_a_guard_can_be_removed_but_older_code_diverges():
    def version(guard):
        async def task(ctx):
            if guard(ctx):
                await ctx.step("fraud", int)
            await ctx.signal("approve")

        return task

    history = start(version(lambda ctx: ctx.patched("fraud"))).history()
    for rows in (history["journal"], history["journal"][:1]):
        replay(app_of(version(lambda ctx: True)), history | {"journal": rows})
        with pytest.raises(Diverged, match="fraud"):
            replay(app_of(version(lambda ctx: False)), history | {"journal": rows})


def test_a_default_may_be_added_or_removed_but_an_amount_may_not_change():
    def version(cents, **fields):
        async def task(ctx):
            await ctx.call("pay", "act", order=pydantic.create_model("Order", cents=int, **fields)(cents=cents))
            await ctx.signal("approve")

        return task

    old, new = version(5), version(5, note=(str, "none"))
    history = start(old).history()
    replay(app_of(new), history)
    replay(app_of(old), start(new).history())
    with pytest.raises(Diverged, match=r"different request\.order\.cents"):
        replay(app_of(version(6)), history)


def test_typescript(node_project):
    assert "# pass 7" in run("node", "--test-reporter=tap", "replay.test.mjs", cwd=node_project)
