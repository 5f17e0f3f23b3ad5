"""Steps and tools on the event loop of an asynchronous Python service, and workers inside tests."""

import asyncio
import json
import socket
import sys
import threading
import time

import pytest

import holdfast
from holdfast.testing import Runner


@pytest.fixture(params=["asyncio", "uvloop"])
def serve(request, project):
    """Returns the result of an app's task "task" inside connect_async(), and the service's loop."""

    async def main(app):
        async with app.connect_async():
            return await asyncio.to_thread(lambda: Runner(app).start("task").result()), asyncio.get_running_loop()

    return lambda app: pytest.importorskip(request.param).run(main(app))


def test_everything_but_the_task_function_runs_on_the_service_loop(serve):
    app, loops = holdfast.App(max_threads=1), []

    async def note(op=None):
        loops.append(asyncio.get_running_loop())

    app.on_start(note)
    app.on_stop(note)
    tool = app.tool(note)

    @app.middleware
    async def middleware(invocation, proceed):
        if invocation.kind != "task":
            await note()
        return await proceed()

    @app.task
    async def task(ctx):
        await asyncio.gather(ctx.step("async", note), ctx.step("lambda", lambda: note()), ctx.call("call", tool))
        return await ctx.step("thread", int, "7")

    result, loop = serve(app)
    assert (result, loops) == (7, [loop] * 9)


@pytest.mark.parametrize("work", ["cleanup", "thread", "process", "gather"])
def test_an_undo_waits_for_what_a_step_has_left_running(serve, project, work):
    app, done, seen = holdfast.App(), project / "done", []
    undo = app.tool("undo")(lambda op: seen.append(done.exists()))

    async def finish():
        await asyncio.sleep(0.3)
        done.touch()

    async def step():
        if work == "thread":
            await asyncio.wait_for(asyncio.to_thread(lambda: (time.sleep(1), done.touch())), 0.5)
        elif work == "process":
            await asyncio.create_subprocess_shell("sleep 0.3; touch done")
            raise OSError
        elif work == "gather":
            await asyncio.gather(finish(), asyncio.to_thread(int, "x"))
        try:
            await asyncio.Event().wait()
        finally:
            await finish()

    @app.task(max_attempts=1)
    async def task(ctx):
        await ctx.step("step", step, timeout="1s", retry=holdfast.Retry(attempts=1), undo=holdfast.Undo(undo))

    with pytest.raises(holdfast.TaskFailed):
        serve(app)
    assert seen == [True]


def test_an_exit_fails_the_step_and_not_the_service(serve):
    app = holdfast.App()

    async def step():
        sys.exit(3)

    app.task("task", max_attempts=1)(lambda ctx: ctx.step("step", step))
    with pytest.raises(holdfast.TaskFailed, match="SystemExit"):
        serve(app)


def test_a_call_that_would_block_the_steps_is_refused():
    app = holdfast.App()
    task = app.task("task")(lambda ctx: None)

    async def main():
        async with app.connect_async() as worker:
            for blocking in worker.stop, lambda: Runner(app).start(task):
                with pytest.raises(RuntimeError, match="to_thread"):
                    blocking()

    asyncio.run(main())


def test_connect_keeps_its_own_loop_and_shares_no_connection(project, caplog):
    engine = pytest.importorskip("sqlalchemy.ext.asyncio").create_async_engine("sqlite+aiosqlite:///db")
    app, used = holdfast.App(), []

    @app.on_start
    async def use():
        async with engine.connect() as db:
            used.extend([asyncio.get_running_loop(), (await db.get_raw_connection()).driver_connection])

    async def main():
        await use()
        with app.connect():
            await engine.dispose()

    asyncio.run(main())
    assert len(set(used)) == 4
    assert "connect_async" in caplog.text


def test_a_test_does_not_find_the_development_pod(project):
    (project / ".holdfast").mkdir()
    (project / ".holdfast/stack.json").write_text(json.dumps({"worker_socket": "pod"}))
    with socket.socket(socket.AF_UNIX) as pod:
        pod.bind("pod")
        with holdfast.App().connect() as implicit, holdfast.App().connect("pod") as explicit:
            assert implicit.problem.startswith("a test connects to a pod only if")
            assert explicit.problem.startswith("waiting for a pod at pod")


@pytest.mark.usefixtures("project")
def test_a_worker_that_stops_starts_no_thread(monkeypatch):
    before, started, start = set(threading.enumerate()), [], threading.Thread.start
    with holdfast.App().connect():
        [serving] = [thread for thread in set(threading.enumerate()) - before if thread.name == "holdfast-worker"]
        monkeypatch.setattr(threading.Thread, "start", lambda thread: (started.append(thread), start(thread)))
    serving.join(60)
    assert (serving.is_alive(), started) == (False, [])
