"""Features of Python that the SDK must allow for: annotations, lazy imports, asyncio and frozendict."""

import asyncio
import contextlib
import dataclasses
import inspect
import re
import sys
import threading
from decimal import Decimal
from typing import TYPE_CHECKING
lazy from uuid import UUID

import pytest

import holdfast
from holdfast.testing import Runner, each_crash
from tests.sdk.cluster import ROOT, run
from tests.sdk.single_task import TOOLS, app_of, start

if TYPE_CHECKING:
    from holdfast import Context, Operation


def test_an_annotation_may_name_a_type_that_is_imported_only_for_checking():
    app = holdfast.App()

    @app.tool
    def double(op: Operation, amount: Decimal) -> Decimal:
        return amount * 2

    @app.task
    async def task(ctx: Context, order: Order) -> str:
        return str(await ctx.call("double", double, order.amount) + 1)

    @dataclasses.dataclass
    class Order:  # after its use
        amount: Decimal

    assert Runner(app).start(task, {"amount": "1.5"}).result() == "4.0"


def test_a_lookup_may_have_such_an_annotation():
    app = holdfast.App()

    @app.tool(capability="query")
    def pay(op, cents):
        raise ConnectionResetError

    @pay.lookup
    def find(op: Operation, cents: int):
        return f"paid {cents}"

    @app.task
    async def task(ctx):
        return await ctx.call("pay", pay, 5)

    assert Runner(app).start(task).result() == "paid 5"


def test_an_annotation_may_name_a_lazy_import():
    def read() -> UUID:
        return "0" * 32

    async def task(ctx):
        return type(await ctx.step("read", read)).__name__

    assert start(task).result() == "UUID"


def test_the_annotations_of_the_sdk_can_be_evaluated():
    """inspect.signature() and mock.create_autospec() evaluate them."""
    for name, module in [*sys.modules.items()]:
        if name.partition(".")[0] == "holdfast" and not re.search("django|agents|pydantic_ai|sqlalchemy", name):
            members = [one for one in [*vars(module).values()] if getattr(one, "__module__", None) == name]
            for one in members + [part for cls in members if inspect.isclass(cls) for part in vars(cls).values()]:
                if inspect.isfunction(one) or inspect.isclass(one):
                    inspect.get_annotations(one)


def test_django_may_be_imported_without_settings():
    program = "import django.db; from tests.sdk.single_task import start; print(start(lambda ctx: 7).result())"
    assert run(sys.executable, "-c", program, cwd=ROOT, env={"PYTHONPATH": "sdk/python/src"}) == "7\n"


def test_an_eager_task_starts_at_once_and_replays():
    async def task(ctx):
        order = []

        async def branch(name):
            order.append(name)
            return await ctx.call(name, "act")

        async with asyncio.TaskGroup() as group:
            group.create_task(branch("lazy"))
            group.create_task(branch("eager"), eager_start=True)
            order.append("parent")
        return order

    for runner in each_crash(app_of(task), tools=TOOLS):
        assert runner.start("task").result() == ["eager", "parent", "lazy"]


def test_an_eager_task_that_waits_lets_the_run_park(monkeypatch):
    async def task(ctx):
        async def wait():
            await ctx.signal("a")

        await asyncio.create_task(wait(), eager_start=True)

    monkeypatch.setattr(holdfast._run._replay.Run, "_hold", lambda _: pytest.fail("the run kept its lease"))
    assert start(task).status == "running"


def test_an_eager_task_that_loses_a_race_starts_nothing():
    async def task(ctx):
        async def ship():
            try:
                await ctx.signal("approved")
            except asyncio.CancelledError:
                await ctx.call("ship", "act")

        await ctx.race(shipped=asyncio.create_task(ship(), eager_start=True), expired=ctx.sleep("1h"))
        await ctx.call("refund", "act")

    for runner in each_crash(app_of(task), tools=TOOLS):
        order = runner.start("task")
        order.result()
        assert list(order.calls) == ["refund"]


def test_a_cancelled_task_group_replays():
    async def task(ctx):
        async def wait():
            await ctx.signal("never")

        async with asyncio.TaskGroup() as group:
            group.create_task(wait())
            await ctx.sleep("1h")
            group.cancel()
        return await ctx.call("after", "act")

    for runner in each_crash(app_of(task), tools=TOOLS):
        assert runner.start("task").result() == "ok"


def test_a_shielded_future_that_is_resolved_from_outside_is_awaited():
    async def task(ctx):
        async def remind():
            loop = asyncio.get_running_loop()
            future = loop.create_future()
            threading.Timer(0.05, loop.call_soon_threadsafe, (future.set_result, 1)).start()
            await asyncio.shield(future)
            return await ctx.call("remind", "act")

        return await ctx.race(answer=ctx.signal("approve"), sent=remind())

    assert start(task).result() == ["sent", "ok"]


def test_a_step_can_use_a_socket():
    async def greet(reader, writer):
        writer.write(b"hello")
        writer.close()

    async def read():
        async with await asyncio.start_server(greet, "127.0.0.1") as server:
            reader, writer = await asyncio.open_connection(*server.sockets[0].getsockname())
            with contextlib.closing(writer):
                return (await reader.read()).decode()

    async def task(ctx):
        return await ctx.step("read", read)

    assert start(task).result() == "hello"


def test_a_frozendict_is_stored_as_a_mapping():
    async def task(ctx):
        return await ctx.step("read", lambda: frozendict(price=Decimal("1.5"))) == {"price": Decimal("1.5")}

    assert start(task).result() is True
