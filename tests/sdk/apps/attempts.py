"""Code that cannot be interrupted, a failure hook and races over an approval. The other SDKs have the same tasks."""

import os
import signal
import sys
import time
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


@app.task
async def offer(ctx):
    async def buy():
        return await ctx.call("branch", pay)

    direct = ctx.call("direct", pay)
    winner, _ = await ctx.race(branch=buy(), direct=direct, signal=ctx.signal("enough"))
    await direct
    return winner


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
