"""A run that was recorded with one value of preserve_types continues with the other."""

import datetime
import uuid
from dataclasses import dataclass
from decimal import Decimal

import pytest

import holdfast
from holdfast.testing import Diverged, Runner, replay
from tests.sdk.cluster import node_tests

pytestmark = pytest.mark.filterwarnings("ignore::holdfast.testing.TypeChangeWarning")


@dataclass
class Price:
    amount: object
    note: str | None = None


VALUES = {
    "decimal": Decimal("12.50"),
    "date": datetime.date(2030, 1, 2),
    "time": datetime.datetime(2030, 1, 2, tzinfo=datetime.UTC),
    "uuid": uuid.UUID(int=7),
    "bytes": b"abc",
    "tuple": (1, 2),
    "set": {1, 2},
    "keys": {1: "one"},
    "zero": -0.0,
    "record": Price(Decimal(1)),
}


def unfinished():
    raise holdfast.RetryAfter("1d")


ACTIONS = {
    "signal": lambda ctx, app, it: ctx.signal_task("it", ctx.task_id, "paid", it),
    "call": lambda ctx, app, it: ctx.call("it", app.tools["pay"], **it),
    "call by name": lambda ctx, app, it: ctx.call("it", "pay", it),
    "child": lambda ctx, app, it: ctx.child("it", app.tasks["part"], it),
    "child by name": lambda ctx, app, it: ctx.child("it", "part", it),
    "event": lambda ctx, app, it: ctx.child("it", "wallet", it, undo=holdfast.Undo(app.tasks["wallet"], it)),
    "undo of a call": lambda ctx, app, it: ctx.call("it", "pay", it, undo=holdfast.Undo("pay", it)),
    "undo of a step": lambda ctx, app, it: ctx.step("it", unfinished, undo=holdfast.Undo(app.tools["pay"], **it)),
    "undo by name": lambda ctx, app, it: ctx.step("it", unfinished, undo=holdfast.Undo("pay", it)),
    "undo by event": lambda ctx, app, it: ctx.step("it", unfinished, undo=holdfast.Undo(app.tasks["wallet"], it)),
}


def shop(action, value, preserve_types):
    app, sent = holdfast.App(preserve_types=preserve_types), {"id": 1, "value": value, "note": None}
    app.tool("pay")(lambda op, id, value, note: None)
    app.task("part")(lambda ctx, input: None)
    app.entity("wallet", key_by="/id", initial=0)(lambda ctx, state, event: state)

    @app.task
    async def order(ctx):
        await ACTIONS[action](ctx, app, sent)
        await ctx.signal("go")

    return app


@pytest.mark.parametrize("recorded", [False, True])
@pytest.mark.parametrize("action", ACTIONS)
def test_a_request_replays_with_either_setting_and_a_changed_one_does_not(action, recorded):
    for value in VALUES.values():
        history = Runner(shop(action, value, recorded)).start("order").history()
        replay(shop(action, value, not recorded), history)
    with pytest.raises(Diverged):
        replay(shop(action, Price(Decimal(2)), not recorded), history)


@pytest.mark.parametrize("recorded", [False, True])
def test_a_retry_sends_nothing_again_after_the_switch(recorded):
    app, sent, closed = holdfast.App(preserve_types=recorded), [], True
    pay = app.tool("pay")(lambda op, value: sent.append("call"))
    inbox = app.task("inbox")(lambda ctx: [ctx.signal("paid") for _ in range(len(VALUES) + 1)])

    @app.task
    async def order(ctx):
        for name, value in VALUES.items():
            await ctx.call(f"pay:{name}", pay, value)
            await ctx.signal_task(f"tell:{name}", "inbox", "paid", {"value": value})
            ctx.publish("payments", name, {"value": value})
        if closed:
            raise holdfast.Fail("closed")

    runner = Runner(app)
    receiver, run = runner.start(inbox, task_id="inbox"), runner.start(order)
    app.hooks.preserve_types, closed = not recorded, False
    run.retry()
    assert (run.status, receiver.status) == ("succeeded", "running")
    assert len(sent) == len(run.published) == len(VALUES)


def test_typescript(node_project):
    node_tests(node_project, "", file="recorded_types.test.mjs")


@pytest.mark.parametrize("wrap", [lambda kg: {"kg": kg, "rate": 2.0}, Price], ids=["plain", "record"])
def test_a_result_may_widen_from_int_to_float(wrap):
    def version(kind, factor=1):
        app = holdfast.App()

        def weigh() -> kind:
            return 12

        @app.task
        async def ship(ctx):
            await ctx.call("label", label, wrap(factor * await ctx.step("weigh", weigh)))
            await ctx.signal("collected")

        label = app.tool("label")(lambda op, parcel: None)
        return app

    history = Runner(version(int)).start("ship").history()
    replay(version(float), history)
    with pytest.raises(Diverged):
        replay(version(float, 2), history)
