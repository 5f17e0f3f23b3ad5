"""An application with a port, a crash and slow hooks. Environment variables select its variants."""

import asyncio
import multiprocessing
import os
import socket
import sys
import time
from concurrent.futures import ProcessPoolExecutor, ThreadPoolExecutor
from pathlib import Path

from attempts import app, block, note

if "LISTEN" in os.environ:
    server = socket.create_server(("127.0.0.1", int(os.environ["LISTEN"])))

if "EXTRA" in os.environ:
    app.task(os.environ["EXTRA"])(lambda ctx: os.getpid())

if "NEEDS_KILL" in os.environ:
    app.tool("send", capability="query", absent_is_final_after_ms=600_000)(lambda op: 1).lookup(lambda op: None)


@app.task
def pid(ctx):
    return os.getpid()


@app.task(timeout="5s")
async def render(ctx, options):
    return block(ctx.task_id, "blocking the event loop")


@app.task(max_attempts=1)
def crash(ctx):
    os._exit(1)


@app.task
def forks(ctx):
    def terminate_after(seconds):
        child = multiprocessing.get_context("fork").Process(target=time.sleep, args=[20])
        child.start()
        time.sleep(seconds)
        child.terminate()
        child.join()
        return child.exitcode

    return [terminate_after(0), terminate_after(0.2)]


def square(number):
    return number * number


@app.task
def squares(ctx):
    with ProcessPoolExecutor(1) as pool:  # its processes import this module again
        return list(pool.map(square, [2, 3]))


@app.tool(timeout="3s")
def mail(op):
    note(op.task_id, f"sent by attempt {op.attempt}")


@app.task
async def welcome(ctx):
    await ctx.call("mail", mail)


@app.middleware
async def delay_tools(invocation, proceed):
    gate = Path(os.environ["D"], f"{invocation.task_id}.go")
    if invocation.name == "mail" and not gate.exists():
        note(invocation.task_id, "waiting")
        while not gate.exists():
            await asyncio.sleep(0.02)
    return await proceed()


@app.on_stop
def flush():
    time.sleep(2)
    note("hook", "flushed")


@app.task(max_attempts=1)
def pooled(ctx):
    block(ctx.task_id, "started")
    while worker is None or worker.connected:
        time.sleep(0.02)
    with ThreadPoolExecutor() as executor:
        return executor.submit(os.getpid).result()


worker = None  # a task can start before connect() has returned
if __name__ == "__main__":
    worker = app.connect()
    sys.stdin.read()
