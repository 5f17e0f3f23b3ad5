"""Chunks, state and replies in the SDKs' test runners. apps/streams.test.mjs is the counterpart."""

import contextvars
import dataclasses
import re

import pytest

import holdfast
from holdfast.testing import Blocked, Runner, each_crash
from tests.sdk.cluster import ROOT, node_tests
from tests.sdk.single_task import app_of, start


@dataclasses.dataclass
class Question:
    n: int


def test_chunks_state_and_replies_are_the_same_at_every_crash_point():
    attempts = []

    def write():
        holdfast.write_chunk("good" if attempts else "bad")
        attempts.append(1)
        if len(attempts) == 1:
            raise ValueError("first")

    async def task(ctx):
        ctx.set_state("waiting")
        request = await ctx.request("ask", type=Question)
        await ctx.step("say", write)
        request.reply(Question(request.payload.n + 1))
        request.reply("ignored")
        ctx.set_state(request.payload)
        await ctx.signal("bye")

    for runner in each_crash(app_of(task)):
        attempts.clear()
        run = runner.start("task")
        assert run.state == "waiting"
        assert run.request("ask", {"n": 1}) == {"n": 2}
        assert (run.chunks, run.state) == ([("say", "good")], {"n": 1})
        with pytest.raises(Blocked):
            run.request("other")
        with pytest.raises(holdfast.NoReply):
            run.request("bye")


def test_an_attempt_that_has_ended_writes_nothing():
    contexts = []

    async def second():
        contexts[0].run(holdfast.write_chunk, 1)
        holdfast.write_chunk(2)

    async def task(ctx):
        await ctx.step("first", lambda: contexts.append(contextvars.copy_context()))
        await ctx.step("second", second)

    run = start(task)
    run.result()
    assert run.chunks == [("second", 2)]


def test_the_state_is_committed_before_the_next_step_and_only_the_last_one():
    seen = []

    async def task(ctx):
        await ctx.signal("go")
        for n in range(1000):
            ctx.set_state({"n": n, "padding": "x" * 10_000})
        await ctx.step("look", lambda: seen.append((run.state["n"], len(run.history()["journal"]))))

    run = start(task)
    run.signal("go")
    assert seen == [(999, 2)]


def test_misuse_and_oversized_values_are_refused():
    large = "é" * 125_000

    def check(ctx):
        with pytest.raises(holdfast.Fail, match="inside a step"):
            ctx.set_state(1)
        with pytest.raises(ValueError, match="the chunk exceeds 250000 bytes"):
            holdfast.write_chunk(large)
        for value in (float("nan"), object()):
            with pytest.raises(ValueError, match="the chunk cannot be sent as JSON"):
                holdfast.write_chunk(value)

    async def task(ctx):
        with pytest.raises(holdfast.Fail, match="only inside a step"):
            holdfast.write_chunk(1)
        for state in (large, large * 4):
            with pytest.raises(ValueError, match="the state exceeds 250000 bytes"):
                ctx.set_state(state)
        with pytest.raises(ValueError, match=r"U\+0000"):
            ctx.set_state("\0")
        await ctx.step("check", check, ctx)

    run = start(task)
    run.result()
    assert (run.chunks, run.state) == ([], None)


def test_the_chunk_of_a_tool_does_not_make_its_outcome_unknown(caplog):
    async def task(ctx):
        await ctx.call("pay", "pay")
        with pytest.raises(holdfast.Fail):
            holdfast.write_chunk(1)

    run = Runner(app_of(task), tools={"pay": lambda _: [holdfast.write_chunk(object()) for _ in range(2)]}).start(
        "task"
    )
    run.result()
    assert (run.chunks, caplog.text.count("tool pay called write_chunk()")) == ([], 1)


def test_the_example_of_the_guide():
    names = {"__name__": "chat"}
    exec(re.search(r"```python\n(.*?)```", (ROOT / "docs/guides/streams.md").read_text(), re.S)[1], names)
    run = Runner(names["app"]).start("chat")
    assert run.request("ask", "why") == "You asked: why"
    assert (run.chunks[-1], run.state) == (("answer:0", "why "), {"turn": 1, "phase": "listening"})


def test_typescript(node_project):
    node_tests(node_project, "runner:", file="streams.test.mjs")
