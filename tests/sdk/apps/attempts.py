"""Code that cannot be interrupted, a failure hook and races over an approval. The other SDKs have the same tasks."""

import asyncio
import os
import signal
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from pathlib import Path

import holdfast

app = holdfast.App()


def note(task_id, text):
    with Path(os.environ["D"], f"{task_id}.notes").open("a") as file:
        file.write(f"{text}\n")


def block(task_id, text):
    """Notes `text` again and again until the test creates the task's file."""
    note(task_id, text)
    while not Path(os.environ["D"], f"{task_id}.go").exists():
        time.sleep(0.02)
        note(task_id, text)
    return os.getpid()


@app.tool
def slow(op):
    return block(op.task_id, f"call {op.attempt}")


@app.tool(approval="required")
def pay(op):
    return 1


@app.task
def hook(ctx, failed: holdfast.FailedRun):
    return [failed["task_id"], failed["handler"], failed["input"], failed["failure"]["reason"]]


@app.task(timeout="2s", max_attempts=2, retry_ms=10, on_failure=hook)
def job(ctx, input):
    return block(ctx.task_id, f"{ctx.attempt} {str(ctx.is_last_attempt).lower()}")


@app.task
async def hung(ctx):
    retry = holdfast.Retry(attempts=2, delay="1ms")
    return await ctx.step("work", lambda: block(ctx.task_id, os.getpid()), retry=retry, timeout="1s")


@app.task
async def neighbour(ctx):
    return await ctx.all(ctx.call("slow", slow), ctx.step("work", block, ctx.task_id, "step"))


@app.task
async def long(ctx):
    return await ctx.step("work", block, ctx.task_id, "step")


@app.task(max_attempts=1)
async def quits(ctx):
    os.kill(os.getpid(), signal.SIGTERM)
    await asyncio.sleep(600)


@app.task
async def offer(ctx):
    async def buy():
        return await ctx.call("branch", pay)

    direct = ctx.call("direct", pay)
    winner, _ = await ctx.race(branch=buy(), direct=direct, signal=ctx.signal("enough"))
    await direct
    return winner


@app.tool
def release(op, id):
    note(id, "released")


@app.task
async def called(ctx):
    await ctx.call("slow", slow)


@app.task
async def undone(ctx):
    await ctx.call("slow", slow, undo=holdfast.Undo(release, ctx.task_id))
    await ctx.rollback()


@app.task
async def overdue(ctx):
    id = ctx.task_id
    sibling = ctx.step("sibling", time.sleep, 1.2)
    options = {"retry": holdfast.Retry(attempts=1), "timeout": "400ms", "undo": holdfast.Undo(release, id)}
    try:
        await ctx.step("work", block, id, "step", **options)
    except holdfast.StepFailed:
        await (ctx.rollback() if id == "rollback" else ctx.call("release", release, id))
    await sibling


@app.task
async def raced(ctx, input):
    id = input["id"]
    options = {"undo": holdfast.Undo(release, id)} if id == "child" else {}
    await ctx.race(work=ctx.step("work", block, id, "step", **options), enough=ctx.signal("enough"))


@app.task
async def parent(ctx):
    await ctx.child("raced", raced, {"id": ctx.task_id})
    await ctx.rollback()


@dataclass
class Numbered:
    id: str = field(default_factory=lambda: os.urandom(8).hex())


@app.task
async def numbered(ctx, order: Numbered):
    return await ctx.step("read", lambda: order.id)


@app.task(max_attempts=2, retry_ms=10)
async def impatient(ctx):
    async def work():
        pool = ThreadPoolExecutor() if ctx.task_id == "own-pool" else None
        thread = asyncio.get_running_loop().run_in_executor(pool, block, ctx.task_id, time.time_ns())
        await asyncio.wait_for(thread, 0.3)

    await (work() if ctx.task_id == "in-job" else ctx.step("work", work, retry=holdfast.Retry(attempts=2, delay="1ms")))


@app.task(on_failure=hook)
async def hooked(ctx):
    await ctx.step("reserve", int)
    raise holdfast.Fail("out of stock", reason="gave_up")


if __name__ == "__main__":
    worker = app.connect()
    signal.signal(signal.SIGTERM, lambda *_: worker.stop() or print("shutting down", flush=True))
    sys.stdin.readline()
    print("connected:", worker.connected, flush=True)
    worker.stop("100ms")
    print("worker stopped", flush=True)
    sys.stdin.readline()
