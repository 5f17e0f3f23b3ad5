"""The Python test runner, used as a user would. apps/runner.test.ts is the TypeScript counterpart."""

import asyncio
import random
import runpy
import sys
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta

import pytest

import holdfast
from holdfast.testing import Blocked, Runner, each_crash
from tests.sdk.cluster import ROOT, run

app = holdfast.App()


@dataclass
class Receipt:
    cents: int
    at: datetime


@app.tool(capability="idempotency_key", retention="1d")
def pay(op, cents: int) -> Receipt:
    return Receipt(cents, datetime(2030, 1, 1, tzinfo=UTC))


@app.tool
def retract(op, result):
    return result


@app.tool(compensate=retract)
async def text(op, message):
    return message


@app.task
def notify(ctx):
    return ctx.all(ctx.start.call("text", text, "paid"), ctx.start.step("two", lambda: 2))


@app.task
async def refund(ctx) -> Receipt:
    cents = await ctx.step("value", random.randint, 1, 10**9)
    ctx.emit("valued", {"cents": cents})
    await ctx.signal("inspected", timeout="14d")
    receipt = await ctx.call("pay", pay, cents)
    assert receipt.at.year == 2030
    await ctx.sleep("400d")
    assert await ctx.child("notify", notify) == ["paid", 2]
    return receipt


def test_time_is_skipped_and_a_retry_waits_again():
    runner = Runner(app)
    began, task = runner.now, runner.start(refund)
    runner.advance("13d23h")
    assert task.status == "running"
    with pytest.raises(holdfast.TaskFailed, match="no signal arrived"):
        task.result()
    task.retry()
    task.signal("inspected")
    assert task.events == [("valued", {"cents": task.result().cents})]
    assert runner.now - began == timedelta(days=414)


def test_a_crash_at_each_point():
    executions = []
    for runner in each_crash(app):
        task = runner.start(refund)
        task.signal("inspected")
        assert task.events == [("valued", {"cents": task.result().cents})]
        executions.append(task.calls["pay"].executions)
    assert len(executions) >= 8 and executions.count(2) == 1


@pytest.mark.parametrize("executed", [True, False])
def test_an_unknown_outcome_blocks_until_it_is_resolved(executed):
    runner = Runner(app)
    runner.inject_unknown("text", executed=executed)
    task = runner.start(notify)
    with pytest.raises(Blocked, match=r'"text" \(unknown\)'):
        task.result()
    task.resolve("text", "checked")
    assert task.result() == ["checked", 2] and task.calls["text"].executions == executed


def test_a_success_after_cancellation_is_compensated():
    runner = Runner(app)
    runner.inject_unknown("text")
    task = runner.start(notify)
    task.cancel()
    task.resolve("text", "m1")
    assert task.calls["text.compensate"].result == "m1"


def test_a_safe_call_fails_after_its_attempts():
    own = holdfast.App()
    own.tool("read", capability="safe_to_repeat", max_attempts=2)(lambda op: 1 / 0)
    task = Runner(own).start(own.task("task")(lambda ctx: ctx.call("it", "read")))
    assert (task.status, task.calls["it"].executions) == ("failed", 2)


def result_of(function, **options):
    own = holdfast.App()
    return Runner(own, **options).start(own.task("task", max_attempts=3)(function)).result()


def test_a_random_request_is_found():
    with pytest.raises(holdfast.TaskFailed, match='call "send" now has a different'):
        result_of(lambda ctx: ctx.call("send", "mail", n=random.random()), tools={"mail": lambda op, n: n})


@pytest.mark.parametrize("function", [sys.exit, iter(()).__next__, object, lambda: float("nan")])
def test_unusual_steps_fail_only_their_task(function):
    with pytest.raises(holdfast.TaskFailed, match='"odd"'):
        result_of(lambda ctx: ctx.step("odd", function))


def test_a_timer_beats_a_running_step():
    async def task(ctx):
        return await ctx.race(step=ctx.step("slow", asyncio.sleep, 600), timer=ctx.sleep("10ms"))

    assert result_of(task) == ["timer", None]


@pytest.mark.parametrize("seed", range(12))
def test_random_concurrent_programs_replay_identically(seed):
    """Each request contains the order of all earlier completions, so a replay in another order would diverge."""
    own = holdfast.App()
    echo = own.tool("echo")(lambda op, seen: seen)

    @own.task
    async def program(ctx):
        seen = []

        async def node(path):
            rng = random.Random(f"{seed}{path}")
            for part in (path + "a", path + "b"):
                kind = rng.choice(["step", "call", "sleep"] + ["all", "race", "gather"] * (len(path) < 3))
                if kind == "step":
                    await ctx.step("step", asyncio.sleep, rng.random() / 1000)
                elif kind == "call":
                    assert list(seen) == await ctx.call(part, echo, seen)
                elif kind == "sleep":
                    await ctx.sleep(rng.randint(1, 3))
                elif kind == "race":
                    await ctx.race(left=node(part + "0"), right=node(part + "1"))
                else:
                    await (ctx.all if kind == "all" else asyncio.gather)(node(part + "0"), node(part + "1"))
                seen.append(part)

        await node("")
        return await ctx.call("last", echo, seen)

    for runner in each_crash(own):
        task = runner.start(program, max_attempts=1)
        assert task.result()[-1] == "b"
        assert {call.executions for call in task.calls.values()} == {1}


def test_the_first_example_is_short_and_is_the_one_in_the_manual():
    path = ROOT / "examples/hello/app.py"
    assert len(path.read_text().splitlines()) <= 15 and path.read_text() in (ROOT / "docs/guides/sdk.md").read_text()
    assert Runner(runpy.run_path(path)["app"]).start("greet", {"name": "Ada"}).result().startswith("Hello Ada")


def test_typescript_runner_and_types(node_project):
    options = "--strict --skipLibCheck --target es2025 --module nodenext --types node".split()
    run("node", "node_modules/typescript/bin/tsc", *options, "runner.test.ts", "types.ts", cwd=node_project)
    assert "# pass 4" in run("node", "--test-reporter=tap", "runner.test.js", cwd=node_project)


def test_compensate_refuses_a_name_in_place_of_a_tool():
    with pytest.raises(TypeError, match="compensate must be a function decorated with @app.tool"):
        holdfast.App().tool(compensate="undo")(lambda op: None)
