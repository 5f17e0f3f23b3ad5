"""Background jobs. With arguments, it runs those tasks in the test runner and prints their outcomes."""

import os
import sys
import time
from pathlib import Path

import holdfast
from holdfast.testing import Runner

app = holdfast.App(defaults="0.7")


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


if __name__ == "__main__":
    for name in sys.argv[1:]:
        try:
            print(Runner(app).start(app.tasks[name], task_id=name).result())
        except holdfast.TaskFailed:
            print("failed")
