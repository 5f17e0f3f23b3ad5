"""Background jobs. With arguments, it runs those tasks in the test runner and prints their outcomes."""

import os
import sys
import time
from datetime import UTC, datetime
from pathlib import Path

import holdfast
from holdfast.testing import Runner

app = holdfast.App()


def note(task_id, text):
    with Path(os.environ["D"], f"{task_id}.notes").open("a") as notes:
        print(text, file=notes)


def hold(name):
    """Ignores a cancellation."""
    while Path(os.environ["D"], f"{name}.hold").exists():
        time.sleep(0.02)


@app.task(max_attempts=3)
def deliver(ctx):
    note(ctx.task_id, f"{ctx.attempt} {str(ctx.is_last_attempt).lower()}")
    raise holdfast.RetryAfter("1ms")


@app.task
def deliver_step(ctx):
    ctx.step("post", deliver.function, ctx, retry=holdfast.Retry(attempts=3))


@app.task(plain=True)
def plain_state(ctx):
    ctx.set_state("begun")
    hold(ctx.task_id)
    ctx.set_state("ended")


PARTS = 6


def send(task_id, part):
    note(task_id, part)
    hold(f"{task_id}-{part}")


@app.task(max_attempts=1)
def export(ctx):
    for part in range(ctx.progress or 0, PARTS):
        if ctx.shutting_down:
            raise holdfast.RetryAfter(0)
        send(ctx.task_id, part)
        ctx.save_progress(part + 1)
    return "done"


@app.task
async def export_step(ctx):
    return await ctx.step("parts", export.function, ctx, retry=holdfast.Retry(attempts=1))


@app.task(retry_ms=10)
async def flaky(ctx):
    note(ctx.task_id, done := ctx.progress.second if ctx.progress else 0)
    await ctx.save_progress(datetime.fromtimestamp(done + 1, UTC))  # it keeps its type
    if done < 2:
        raise OSError("503")
    return "done"


@app.task
async def flaky_steps(ctx):
    for _ in range(2):
        await ctx.step("parts", flaky.function, ctx, retry=holdfast.Retry(delay="10ms"))
    await ctx.save_progress("outside a step")


@app.tool
def discard(call, task_id: str):
    note(task_id, "undone")


@app.task
async def undone(ctx):
    for _ in range(2):
        undo, retry = holdfast.Undo(discard, ctx.task_id), holdfast.Retry(delay="10ms")
        await ctx.step("parts", flaky.function, ctx, retry=retry, undo=undo)
        await ctx.rollback()
    return "done"


@app.task
def heartbeat(ctx):
    def beat():
        for part in range(25):
            time.sleep(0.1)
            ctx.save_progress(part)
        return "done"

    return ctx.step("beat", beat, timeout="2s", retry=holdfast.Retry(attempts=1))


@app.task(plain=True)
async def many_saves(ctx, input):
    for row in range(input["saves"]):
        await ctx.save_progress({"row": row, "card": "hunter2"})
    raise holdfast.Fail("so that the progress stays")


def upload(ctx, task_id):
    note(task_id, "began")
    while not ctx.stopped:
        time.sleep(0.02)
    time.sleep(0.5)
    note(task_id, "stopped")


def await_note(task_id):
    while not Path(os.environ["D"], f"{task_id}.notes").exists():
        time.sleep(0.02)


def reason(ctx, handle):
    try:
        return ctx.wait(handle)
    except holdfast.ActionFailed as error:
        return error.failure["reason"]


@app.task
def stop_step(ctx):
    work = ctx.start.step("upload", upload, ctx, ctx.task_id)
    ctx.race(work=work, watch=ctx.start.step("watch", await_note, ctx.task_id))
    ctx.cancel(work)
    ctx.step("clean", note, ctx.task_id, "cleaned")
    ctx.sleep("1ms")
    return reason(ctx, work)


@app.task
def sleeper(ctx):
    ctx.sleep("1h")


@app.task
def stop_children(ctx):
    late = ctx.start.child("late", sleeper, deadline="300ms", labels={"part": "7"})
    started, unstarted = ctx.start.child("started", sleeper), ctx.start.child("unstarted", sleeper)
    ctx.cancel(unstarted)
    expired = reason(ctx, late)
    ctx.cancel(late, started)
    return f"{expired} {reason(ctx, started)} {reason(ctx, unstarted)}"


@app.task
def uploader(ctx, input):
    upload(ctx, input["notes"])


@app.task
async def middle(ctx, input):
    await ctx.child("upload", uploader, input)


@app.task
async def stop_family(ctx):
    work = ctx.child("middle", middle, {"notes": ctx.task_id})
    await ctx.race(done=work, stop=ctx.signal("stop"))
    await ctx.cancel(work)
    await ctx.step("clean", note, ctx.task_id, "cleaned")


@app.task
def clean_up(ctx, failed):
    note("stop_hooked", failed["failure"]["reason"])


app.task("hooked", on_failure=clean_up, hook_on_cancel=True)(sleeper.function)


@app.task
def delete_parts(ctx, failed):
    time.sleep(0.5)
    note(failed["task_id"], "deleted")


app.task("hooked_export", on_failure=delete_parts, hook_on_cancel=True)(export.function)


@app.task
def stop_hooked(ctx):
    child = ctx.start.child("hooked", "hooked")
    ctx.sleep("1m")
    ctx.cancel(child)
    return "done"


@app.task
def report(ctx):
    return str(int(ctx.scheduled_at.timestamp())) if ctx.scheduled_at else "unscheduled"


@app.task
def worker(ctx):
    ctx.signal_task("hello", "boss", "hired", ctx.task_id)
    ctx.sleep("1h")


@app.task
def boss(ctx):
    child = ctx.start.child("worker", worker)
    ctx.cancel_task("fire", task_id := ctx.signal("hired"))
    ended = reason(ctx, child)
    late = reason(ctx, ctx.start.signal_task("late", task_id, "hired"))
    return f"{ended} {late} {reason(ctx, ctx.start.cancel_task('nobody', 'nobody'))}"


app.task("yearly", schedule_name="yearly", schedule="@every 365d", schedule_expire_ms=60000, schedule_jitter_ms=500)(
    report.function
)


@app.task
def cart(ctx):
    request = ctx.request("add")
    request.reply("added")
    return request.payload


if __name__ == "__main__":
    for name in sys.argv[1:]:
        try:
            print(Runner(app).start(app.tasks[name], task_id=name).result())
        except holdfast.TaskFailed:
            print("failed")
