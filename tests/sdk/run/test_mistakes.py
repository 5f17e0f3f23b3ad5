"""A missing await, and unrecorded values in a Python task. apps/mistakes.test.mjs is the counterpart."""

import asyncio
import contextlib
import inspect
import random
import secrets
import time
import uuid
from datetime import datetime
from random import randrange

import pydantic
import pytest

import holdfast
from holdfast._run import _awaits
from holdfast.testing import Runner
from tests.sdk.cluster import node_tests, run


@pytest.fixture(autouse=True)
def no_earlier_warnings():
    _awaits.warn_once.cache_clear()


def pay_after(before):
    app, paid = holdfast.App(), []
    pay = app.tool("pay")(lambda op: paid.append(1))

    @app.task
    async def task(ctx):
        await before(ctx)
        await ctx.call("pay", pay)

    return Runner(app).start(task), paid


def marked(function):
    lines, first = inspect.getsourcelines(function)
    return [f"{__file__}:{first + i}:" for i, line in enumerate(lines) if line.endswith("# wrong\n")]


def reported(caplog):
    return sorted(message.split()[2] for message in caplog.messages if __file__ in message)


async def approval(ctx):
    ctx.signal("approved", timeout="14d")  # wrong


async def sleep(ctx):
    ctx.sleep("1d")  # wrong


async def unused(ctx):
    _approval = ctx.signal("approved")  # wrong


async def condition(ctx):
    if not ctx.step("affordable", bool):  # wrong
        raise holdfast.Fail("too much")


async def comparison(ctx):
    verdict = ctx.signal("verdict")  # wrong
    if verdict == "denied":
        raise holdfast.Fail("denied")


async def operand(ctx):
    if ctx.task_id and ctx.step(  # wrong
        "affordable",
        bool,
    ):
        return


@pytest.mark.parametrize("mistake", [approval, sleep, unused, condition, comparison, operand])
def test_a_missing_await_stops_the_run(mistake, caplog):
    started, paid = pay_after(mistake)
    with pytest.raises(holdfast.TaskFailed, match=marked(mistake)[0]):
        started.result()
    assert not paid and marked(mistake)[0] in reported(caplog)


def test_a_wait_that_a_thread_starts_and_discards():
    app = holdfast.App()

    @app.task
    def task(ctx):
        ctx.all(ctx.start.sleep("1s"))
        _result = ctx.sleep("1s")
        ctx.start.signal("approved")  # wrong

    with pytest.raises(holdfast.TaskFailed, match=marked(task.function)[0]):
        Runner(app).start(task).result()


def test_a_test_that_may_be_meant_only_warns(caplog):
    async def doubtful(ctx):
        affordable = ctx.step("affordable", bool)
        print(affordable)
        if not affordable:  # wrong
            raise holdfast.Fail("too much")

    started, paid = pay_after(doubtful)
    started.result()
    assert paid and reported(caplog) == marked(doubtful)


def test_an_open_run_that_has_passed_the_mistake_continues(monkeypatch):
    app = holdfast.App()

    @app.task
    async def task(ctx):
        await sleep(ctx)
        await condition(ctx)
        await ctx.signal("go")
        return await ctx.step("last", int, "7")

    with monkeypatch.context() as earlier_release:
        earlier_release.setattr(_awaits, "check", lambda *_: None)
        started = Runner(app).start(task)
    started.signal("go")
    assert started.result() == 7


def test_correct_code_is_not_reported(caplog):
    class Order(pydantic.BaseModel):
        id: str = pydantic.Field(default_factory=lambda: uuid.uuid4().hex)

    async def correct(ctx):
        later, _unneeded, optional = ctx.sleep("1h"), ctx.signal("stop"), ctx.step("draw", random.random)
        maybe = ctx.step("maybe", int) if ctx.task_id else None
        if maybe:
            await ctx.step("between", int)
            await maybe
        if optional:
            await ctx.step("between", int)
            random.Random(await optional).random()
        captured = ctx.sleep("1s")
        await (lambda: captured)()
        _background = ctx.step("unused", int)
        handles = []
        handles.extend(map(ctx.sleep, ["1s", "2s"]))
        await ctx.all(*handles)
        ctx.step("in the background", time.time)
        Order(), time.monotonic(), ctx.uuid(), ctx.now()
        await asyncio.sleep(0)
        await ctx.race(a=ctx.signal("never"), b=later)

    started, paid = pay_after(correct)
    started.result()
    assert paid and not caplog.messages


def draw():
    random.random()  # wrong
    randrange(10)  # wrong
    secrets.token_hex()  # wrong
    uuid.uuid4()  # wrong
    time.time()  # wrong
    datetime.now()  # wrong


async def in_a_branch(ctx):
    async def branch():
        await ctx.sleep("1s")
        draw()

    await ctx.all(branch())
    await ctx.sleep("1s")


def in_a_thread(ctx):
    draw()
    ctx.sleep("1s")


def in_a_plain_job(ctx):
    draw()


@pytest.mark.parametrize("function", [in_a_branch, in_a_thread, in_a_plain_job])
def test_unrecorded_values_are_reported_once_if_they_are_replayed(function, caplog):
    app = holdfast.App()
    app.task(function)
    Runner(app).start(function.__name__).result()
    assert reported(caplog) == ([] if function is in_a_plain_job else sorted(marked(draw)))


@pytest.mark.parametrize(("embedded", "plain"), [(True, True), (True, False), (False, False)])
def test_only_a_plain_job_may_use_the_client_of_its_service(embedded, plain, project, caplog):
    httpx = pytest.importorskip("httpx2")
    app, loops = holdfast.App(), []
    transport = httpx.MockTransport(lambda _: loops.append(asyncio.get_running_loop()) or httpx.Response(204))

    @app.task(plain=plain)
    async def welcome(ctx):
        await httpx.AsyncClient(transport=transport).post("http://127.0.0.1/mail")  # wrong
        if not embedded:
            await ctx.sleep("1s")

    async def service():
        async with app.connect_async() if embedded else contextlib.nullcontext():
            await asyncio.to_thread(lambda: Runner(app).start(welcome).result())
        return asyncio.get_running_loop()

    assert ([asyncio.run(service())] == loops) == plain
    assert reported(caplog) == ([] if plain else marked(welcome.function))


@pytest.mark.parametrize("function", [in_a_branch, in_a_thread])
def test_a_plain_job_cannot_use_its_context(function):
    app = holdfast.App()
    app.task("job", plain=True)(function)
    with pytest.raises(holdfast.TaskFailed, match="plain=True"):
        Runner(app).start("job").result()


def test_in_javascript_and_through_a_source_map(node_project):
    node_tests(node_project, "", file="mistakes.test.mjs")
    copy = node_project / "mistakes.test.mts"
    copy.write_text((node_project / "mistakes.test.mjs").read_text())
    run("node", "--import", "tsx", copy, cwd=node_project)
    copy.unlink()
