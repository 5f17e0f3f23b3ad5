"""continue_as_new in the SDKs' test runners. apps/continuation.test.mjs is the counterpart."""

import asyncio
import contextlib
import contextvars
import threading

import pytest

import holdfast
from holdfast.testing import Runner, each_crash
from tests.sdk.apps.continuation import app
from tests.sdk.cluster import node_tests
from tests.sdk.single_task import start


def test_replies_state_and_chunks_span_the_links_at_every_crash_point():
    for runner in each_crash(app):
        run = runner.start("talk")
        assert [run.request("ask", text) for text in "ab"] == [1, 2]
        assert (run.state, run.chunks) == ({"turn": 2}, [("say", "a"), ("say@2", "b")])
        run.signal("ask")
        assert run.result() == 2
        assert runner.start("parent").result()["left"] == 0


def test_it_passes_except_exception_and_a_task_group_and_runs_finally():
    own, calls = holdfast.App(), []

    @own.task
    async def task(ctx, input):
        async def leave():
            ctx.continue_as_new({"done": True})

        if input:
            return input
        try:
            with contextlib.suppress(Exception):
                async with asyncio.TaskGroup() as group:
                    group.create_task(leave())
        finally:
            await ctx.call("release", "release")

    assert Runner(own, tools={"release": calls.append}).start(task).result() == {"done": True}
    assert len(calls) == 1


def test_a_retried_parent_retries_only_the_last_link_of_its_child():
    own, inputs = holdfast.App(), []

    @own.task
    async def child(ctx, input):
        inputs.append(input["n"])
        if input["n"] == 1:
            ctx.continue_as_new({"n": 2})
        if len(inputs) == 2:
            raise holdfast.Fail("broken")

    @own.task
    async def parent(ctx):
        await ctx.child("child", child, {"n": 1})

    run = Runner(own).start(parent)
    run.retry()
    assert (run.status, inputs) == ("succeeded", [1, 2, 2])


def test_signals_wait_for_the_retry_of_a_failed_link():
    own, broken = holdfast.App(), [True]

    @own.task
    async def task(ctx, input):
        if not input:
            await ctx.signal("go")
            ctx.continue_as_new({"second": True})
        if broken:
            raise holdfast.Fail("broken")
        return [await ctx.signal("item"), await ctx.signal("item")]

    run = Runner(own).start(task)
    run.signal("item", "before")
    run.signal("go")
    assert run.status == "failed"
    run.signal("item", "after")
    broken.clear()
    run.retry()
    assert run.result() == ["before", "after"]


async def swallowed(ctx):
    with contextlib.suppress(BaseException):
        ctx.continue_as_new()


async def in_step(ctx):
    await ctx.step("leave", ctx.continue_as_new)


async def not_an_object(ctx):
    ctx.continue_as_new([1])


@pytest.mark.parametrize(
    ("body", "reason"), [(swallowed, "invalid_use"), (in_step, "step_failed"), (not_an_object, "invalid_result")]
)
def test_misuse_fails_the_run(body, reason):
    with pytest.raises(holdfast.TaskFailed) as raised:
        start(body).result()
    assert raised.value.failure["reason"] == reason


def test_typescript(node_project):
    node_tests(node_project, "runner:", file="continuation.test.mjs")


def test_the_chunk_of_a_thread_that_ends_before_the_loop_turns_is_kept():
    async def say():
        thread = threading.Thread(target=contextvars.copy_context().run, args=(holdfast.write_chunk, "a"))
        thread.start()
        thread.join()

    async def quick(ctx):
        await ctx.step("say", say)

    own = holdfast.App()
    own.task(quick)
    assert Runner(own).start("quick").chunks == [("say", "a")]
