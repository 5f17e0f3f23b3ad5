"""Tasks for the tests of streams, state and replies; streams.mjs is the same in JavaScript."""

import asyncio
import logging
import os
from pathlib import Path

import holdfast

app = holdfast.App()


def file(name):
    return Path(os.environ["D"], name)


async def say(task_id, options):
    """Writes "ATTEMPT.N ". With `hold`, it goes on until the file TASK.go exists."""
    with file(f"{task_id}.attempts").open("a") as attempts:
        attempts.write("x")
    attempt, n = file(f"{task_id}.attempts").stat().st_size, 0
    if attempt == options.get("silent"):
        return attempt
    print(f"attempt {attempt}")
    if "log" in options:
        logging.getLogger("app").error(options["log"])
    while n < 3 or (options.get("hold") and not file(f"{task_id}.go").exists()):
        holdfast.write_chunk(f"{attempt}.{n} ")
        n += 1
        await asyncio.sleep(0.02)
    if attempt <= options.get("fail", 0):
        raise ValueError("the model is overloaded")
    return attempt


@app.task
async def speak(ctx, options):
    await ctx.step("greet", holdfast.write_chunk, "hello ")
    ctx.set_state({"phase": "talking", "card": "4111-state"})
    attempt = await ctx.step("say", say, ctx.task_id, options, retry=holdfast.Retry(3, "10ms"))
    ctx.set_state({"phase": "done"})
    return attempt


@app.task
async def values(ctx):
    def write():
        for value in ("a\nb\r\n\ndata: x\u2028", "\0\ud83d", None, 2**63 - 1, {"card": "4111-chunk", "n": [1.5]}):
            holdfast.write_chunk(value)
        holdfast.write_chunk({"$sealed": "v1.k1.a.b", "place": "x"})
        holdfast.write_chunk("x" * 249_998)

    await ctx.all(ctx.step("write", write), ctx.step("write", write))


@app.task
async def flood(ctx, options):
    def write():
        for n in range(options["count"]):
            holdfast.write_chunk(f"{n:0{options['size']}}")

    if options.get("wait"):
        ctx.set_state("ready")
        await ctx.signal("go")
    await ctx.step("flood", write)


@app.task
async def abandon(ctx, options):
    """Has a step that writes a chunk and never finishes. With "raise" or "crash", the run fails meanwhile."""
    ending, written = options["ending"], file(f"{ctx.task_id}.written")

    async def write():
        holdfast.write_chunk("last words")
        await asyncio.sleep(0.01)  # the worker sends it
        written.touch()
        await asyncio.Event().wait()

    async def watch():
        while not written.exists() or ending not in ("raise", "crash"):
            await asyncio.sleep(0.01)
        if ending == "crash":
            os._exit(1)

    async def give_up():
        await ctx.step("watch", watch)
        raise holdfast.Fail("given up")

    await asyncio.gather(ctx.step("write", write), give_up())


@app.task
def chat(ctx):
    """Answers until it gets no payload."""
    turns = 0
    while (request := ctx.request("ask")).payload is not None:
        if request.payload == "later":
            ctx.signal("now")
        ctx.step("echo", holdfast.write_chunk, request.payload)
        turns += 1
        ctx.set_state({"turns": turns})
        request.reply({"echo": request.payload, "turn": turns, "card": "4111-reply"})
    return turns
