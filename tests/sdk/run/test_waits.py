"""Losing tasks, external futures, step limits, key order and lookups. apps/waits.test.mjs is the counterpart."""

import asyncio
import threading
import time

import pytest

import holdfast
from holdfast.testing import Blocked, Runner, each_crash, replay
from tests.lib.stack import wait_until
from tests.sdk.cluster import APPS, PATIENCE, python_worker, run, with_worker
from tests.sdk.single_task import TOOLS, app_of, start


@pytest.mark.parametrize("compose", [asyncio.create_task, asyncio.gather, lambda ship: asyncio.wait_for(ship, None)])
def test_a_loser_that_was_started_before_the_race_starts_nothing(compose):
    async def task(ctx):
        async def ship():
            try:
                await ctx.signal("approved")
            except asyncio.CancelledError:
                await ctx.call("ship", "act")

        await ctx.race(shipped=compose(ship()), expired=ctx.sleep("1h"))
        await ctx.call("refund", "act")

    for runner in each_crash(app_of(task), tools=TOOLS):
        order = runner.start("task")
        order.result()
        assert list(order.calls) == ["refund"]


@pytest.mark.parametrize("wait", [lambda future: future, lambda future: asyncio.wait([future]), asyncio.gather])
def test_a_future_that_is_resolved_from_outside_is_awaited(wait):
    async def task(ctx):
        async def remind():
            loop = asyncio.get_running_loop()
            future = loop.create_future()
            threading.Timer(0.05, loop.call_soon_threadsafe, (future.set_result, 1)).start()
            await wait(future)
            return await ctx.call("remind", "act")

        return await ctx.race(answer=ctx.signal("approve"), sent=remind())

    assert start(task).result() == ["sent", "ok"]


def test_composed_waits_are_not_taken_for_external_ones(monkeypatch):
    async def task(ctx):
        async def wait(name):
            await ctx.signal(name)

        async with asyncio.TaskGroup() as group:
            group.create_task(ctx.race(a=wait("a"), b=ctx.all(wait("b"), ctx.signal("c"))))
            await asyncio.gather(asyncio.wait_for(wait("d"), 3600), asyncio.sleep(3600), asyncio.shield(wait("e")))

    monkeypatch.setattr(holdfast._run._replay.Run, "_hold", lambda _: pytest.fail("the run kept its lease"))
    assert start(task).status == "running"
    assert start(lambda ctx: ctx.signal("a")).status == "running"


@pytest.mark.parametrize("attempts", [1, 4])
def test_the_timeout_of_the_task_uses_the_attempts_of_a_step(attempts):
    app, starts = holdfast.App(), []

    async def hang():
        starts.append(1)
        await asyncio.sleep(600)

    @app.task(timeout="300ms")
    async def task(ctx):
        await ctx.step("hang", hang, retry=holdfast.Retry(attempts))

    with pytest.raises(holdfast.TaskFailed) as raised:
        Runner(app).start(task).result()
    assert (raised.value.failure["reason"], raised.value.failure["step"], len(starts)) == ("timeout", "hang", attempts)


@pytest.mark.parametrize("sleep", [time.sleep, asyncio.sleep])
def test_a_step_that_finished_while_the_loop_was_blocked_beats_a_later_timer(sleep):
    async def block():
        await asyncio.sleep(0.01)
        time.sleep(0.3)  # noqa: ASYNC251

    async def task(ctx):
        ctx.step("block", block)
        return await ctx.race(step=ctx.step("quick", sleep, 0.05), timer=ctx.sleep("200ms"))

    assert start(task).result() == ["step", None]


def test_keys_have_one_order_except_in_runs_of_the_previous_release():
    async def task(ctx, input):
        await ctx.call("keys", "act", keys=list(input))
        await ctx.signal("go")

    history = start(task, {"bb": 1, "c": 2, "a": 3}).history()
    history["input"] = {"a": 3, "bb": 1, "c": 2}  # as with encryption
    replay(app_of(task), history)
    del history["journal"][0]["entries"][0]["format"]
    with pytest.raises(holdfast.testing.Diverged):
        replay(app_of(task), history)


def test_a_lookup_settles_an_accepted_or_lost_call():
    app, finished = holdfast.App(), {}

    @app.tool(capability="query")
    def render(op, page):
        raise holdfast.Accepted(f"job-{page}")

    render.lookup(lambda op: finished.get(op.remote_id))
    app.task("task")(lambda ctx: ctx.call("it", render, 7))
    task = Runner(app).start("task")
    with pytest.raises(Blocked):
        task.result()
    finished["job-7"] = "pdf"
    assert (task.result(), task.calls["it"].executions) == ("pdf", 1)

    def refuse(op, page):
        raise holdfast.Rejected(f"no page {page}")

    runner = Runner(app, tools={"render": lambda op, page: "lost"}, lookups={"render": refuse})
    runner.inject_unknown("it")
    with pytest.raises(holdfast.TaskFailed, match="no page 7"):
        runner.start("task").result()


@pytest.mark.full
@pytest.mark.timeout(600)
@pytest.mark.parametrize("language", ["python", "typescript"])
def test_late_futures_and_the_configured_timeout_on_a_pod(new_site, request, tmp_path, language):
    if language == "python":
        command = python_worker(request.getfixturevalue("python_site"), APPS / "waits.py")
    else:
        command = f"exec node {request.getfixturevalue('node_project')}/waits.mjs"
    with new_site(tmp_path, with_worker, command) as cluster:
        cluster.settings |= {"handler.hangs.kind": "worker", "handler.hangs.timeout_ms": 6000}
        cluster.start().await_events("pod.running", PATIENCE)
        late, hangs = cluster.client.submit("late"), cluster.client.submit("hangs")
        with pytest.raises(holdfast.TaskFailed, match="timeout of 6000 ms"):
            hangs.result(PATIENCE)
        assert late.result(PATIENCE) == "outside" and (tmp_path / "starts").read_text() == "x"
        if language == "typescript":  # the suspended loser of a parked run holds a limiter
            cluster.client.submit("holder")
            wait_until((tmp_path / "lost").exists, PATIENCE, "the race has ended")
            assert cluster.client.submit("victim").result(PATIENCE) == "done"


def test_typescript(node_project):
    assert "# fail 0" in run("node", "--test-reporter=tap", "waits.test.mjs", cwd=node_project)
