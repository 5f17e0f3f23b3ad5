"""Work that a Python task never uses, and steps in another order. apps/unused.test.mjs is the counterpart."""

import asyncio
import contextlib
import dataclasses
import itertools
from decimal import Decimal

import pytest

import holdfast
from holdfast.testing import NotModelled, Runner
from tests.sdk.cluster import node_tests

pytestmark = pytest.mark.filterwarnings("ignore:coroutine .* was never awaited")


def decline(op=None):
    raise holdfast.Rejected("declined") if op else holdfast.Fail("declined")


def app_of(function):
    app = holdfast.App()
    app.tool("charge")(lambda op: "paid")
    app.tool("decline")(decline)
    app.tool("mail", notice=True)(decline)
    app.task("broken")(lambda ctx: decline())
    app.task("task")(function)
    return app


def start(body, wait=True):
    async def task(ctx):
        body(ctx)
        if wait:
            await ctx.sleep("1m")
        return "done"

    return Runner(app_of(task)).start("task")


async def call(ctx, tool):
    return await ctx.call(tool, tool)


async def listen(ctx, detach=False):
    handle = ctx.signal("never")
    await (handle.detach() if detach else handle)


def in_a_set(task):
    task.add_done_callback(set().discard)
    return task


REFUSED = {
    "call": lambda ctx: ctx.call("pay", "decline"),
    "step": lambda ctx: ctx.step("pay", decline),
    "child": lambda ctx: ctx.child("pay", "broken"),
    "coroutine": lambda ctx: call(ctx, "charge"),
    "list of coroutines": lambda ctx: [call(ctx, "charge")],
    "combinator": lambda ctx: ctx.all(ctx.call("pay", "charge")),
    "failed task": lambda ctx: asyncio.create_task(call(ctx, "decline")),
    "unfinished task": lambda ctx: asyncio.create_task(listen(ctx)),
    "task in a set": lambda ctx: in_a_set(asyncio.create_task(listen(ctx))),
}
ACCEPTED = {
    "successful call": lambda ctx: ctx.call("pay", "charge"),
    "detached call": lambda ctx: ctx.call("pay", "decline").detach(),
    "detached step": lambda ctx: ctx.step("pay", decline).detach(),
    "notice": lambda ctx: ctx.call("mail", "mail"),
    "task with a notice": lambda ctx: asyncio.create_task(call(ctx, "mail")),
    "finished task": lambda ctx: asyncio.create_task(call(ctx, "charge")),
    "task with a detached wait": lambda ctx: asyncio.create_task(listen(ctx, detach=True)),
    "cancelled task": lambda ctx: asyncio.create_task(ctx.all(listen(ctx))).cancel(),
    "gathered task": lambda ctx: asyncio.gather(listen(ctx)),
    "task without ctx": lambda ctx: asyncio.create_task(asyncio.sleep(0.01)),
    "closed coroutine": lambda ctx: listen(ctx).close(),
}


@pytest.mark.parametrize("wait", [True, False], ids=["then waits", "then returns"])
@pytest.mark.parametrize("name", REFUSED)
def test_lost_work_does_not_let_the_run_succeed(name, wait):
    with pytest.raises(NotModelled, match=r"`await`.*`detach`"):
        start(REFUSED[name], wait).result()


@pytest.mark.parametrize("name", ACCEPTED)
def test_other_unused_work_does(name):
    assert start(ACCEPTED[name]).result() == "done"


def test_the_losers_of_a_race_may_fail_or_never_run():
    async def loser(ctx):
        ctx.call("first", "decline")
        later = [call(ctx, "charge")]
        await listen(ctx)
        await later[0]

    async def task(ctx):
        with contextlib.suppress(holdfast.CallFailed):
            await ctx.race(now=ctx.sleep(0), call=ctx.call("second", "decline"), branch=loser(ctx))
        await ctx.sleep("1m")
        return "done"

    assert Runner(app_of(task)).start("task").result() == "done"


def test_a_run_of_an_earlier_release_still_succeeds(monkeypatch):
    async def task(ctx):
        await ctx.sleep("1m")
        ctx.call("pay", "decline")
        call(ctx, "charge")
        return "done"

    with monkeypatch.context() as patch:
        patch.setattr("holdfast._run._journal._FORMAT", 2)
        run = Runner(app_of(task)).start("task")
    assert run.result() == "done"


def test_typescript(node_project):
    node_tests(node_project, "", file="unused.test.mjs")


@dataclasses.dataclass(frozen=True)
class Item:
    sku: str
    weight: Decimal = Decimal(1)


def quote(order, executed, *, together=False, pause_after=None):
    """Return an App that prices the items in `order`, a list that the test changes while the run waits."""

    def price(client, item):
        executed.append(item.sku)
        return item.sku.upper()

    async def task(ctx):
        items, prices = [Item(sku) for sku in order], {}
        if together:
            found = await ctx.all(*(ctx.step("price", price, object(), item) for item in items))
            prices = dict(zip(order, found, strict=True))
        for index, item in enumerate(() if together else items):
            prices[item.sku] = await ctx.step("price", price, object(), item)
            await ctx.step("stock", str, item.sku)
            if index == pause_after:
                await ctx.sleep("1m")
        await ctx.sleep("1m")
        return prices

    return app_of(task)


@pytest.mark.parametrize("together", [False, True], ids=["in turn", "together"])
def test_steps_get_the_results_of_their_own_arguments(together):
    for other in itertools.permutations("abc"):
        order, executed = list("abc"), []
        run = Runner(quote(order, executed, together=together)).start("task")
        order[:] = other
        assert run.result() == {"a": "A", "b": "B", "c": "C"}
        assert sorted(executed) == list("abc")


def test_a_result_that_went_to_another_item_stops_the_run():
    order = list("abc")
    run = Runner(quote(order, [], pause_after=0)).start("task")
    order[:] = "cab"
    with pytest.raises(holdfast.HoldfastError, match=r"other arguments.*sorted\(\)"):
        run.result()


def test_unchanged_code_keeps_the_order_of_results():
    async def work(name, seconds):
        await asyncio.sleep(seconds)
        return name

    async def task(ctx):
        async def later():
            await asyncio.to_thread(int)
            return await ctx.step("work", work, "fast", 0)

        slow, finished = ctx.step("work", work, "slow", 0.2), []

        async def note(branch):
            finished.append(await branch)

        await ctx.all(note(slow), note(later()))
        await ctx.call("report", "echo", order=finished)  # a replay with another order would diverge here
        await ctx.sleep("1m")
        return sorted(finished)

    runner = Runner(app_of(task), tools={"echo": lambda op, order: order})
    assert runner.start("task").result() == ["fast", "slow"]


def test_changed_and_equal_arguments_are_matched_in_order():
    arguments, counter = [1, 2], itertools.count()

    async def task(ctx):
        changed = [await ctx.step("changed", str, argument) for argument in arguments]
        equal = [await ctx.step("equal", lambda _: next(counter), "same") for _ in range(2)]
        await ctx.sleep("1m")
        return changed + equal

    run = Runner(app_of(task)).start("task")
    arguments[:] = 3, 4
    assert run.result() == ["1", "2", 0, 1]
