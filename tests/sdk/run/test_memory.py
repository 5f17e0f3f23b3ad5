"""A finished Python run is freed at once. Left to the garbage collector, runs cost a third of the worker's CPU."""

import asyncio
import gc
import weakref

import holdfast
from holdfast._run import _loop
from holdfast._worker import _worker

app = holdfast.App()
payloads = []


class Payload:
    pass


async def work(_payload):
    return "done"


@app.task
async def steps(ctx):
    payload = Payload()
    payloads.extend([weakref.ref(payload), weakref.ref(ctx._run)])
    return [await ctx.step("work", work, payload) for _ in range(3)]


async def execute():
    loop = asyncio.get_running_loop()
    decision = loop.create_future()

    def pod(call_id, verb, body):
        if verb == "save":
            loop.call_soon(worker.receive, call_id, "saved", {})
        elif verb == "decide":
            decision.set_result(body)

    worker = _worker.Worker(app, pod)
    context = {"tenant_id": "default", "task_id": "t", "run_id": "r", "handler": "steps", "input": {}}
    context |= {"epoch": 1, "revision": 0, "failures": 0, "now": "2026-01-01T00:00:00Z"}
    worker.receive(1, "start", {"context": context})
    return await asyncio.wait_for(decision, 120)


def test_a_finished_run_needs_no_garbage_collection():
    gc.disable()
    try:
        with asyncio.Runner(loop_factory=_loop.Loop) as runner:
            assert runner.run(execute())["output"] == ["done"] * 3
            assert [alive() for alive in payloads] == [None, None]
    finally:
        gc.enable()
