"""Tasks that meet errors. As a program, it prints what the test runner makes of them."""

from collections import Counter

import holdfast
from holdfast.testing import Blocked, Runner

app = holdfast.App()
QUICK = holdfast.Retry(delay="1ms", max_delay="1ms")
tries = Counter()


def fail(name, times):
    tries[name] += 1
    if tries[name] <= times:
        raise OSError("the disk is gone")
    return tries[name]


def busy():
    tries["busy"] += 1
    raise holdfast.RetryAfter("1ms") if tries["busy"] <= 4 else OSError("the disk is gone")


@app.tool(capability="safe_to_repeat")
def look(op):
    return fail("tool", 5)


@app.task(retry_ms=10)
async def patient(ctx):
    step = await ctx.step("read", fail, "step", 5, retry=QUICK)
    tool = await ctx.call("look", look)
    return step + tool + fail("task", 5)


@app.task
async def fallback(ctx):
    try:
        await ctx.step("read", busy, retry=holdfast.Retry(attempts=2, delay="1ms"))
    except holdfast.StepFailed:
        return tries["busy"]


@app.task
async def broken(ctx):
    await ctx.step("read", fail, "broken", 10**9)


if __name__ == "__main__":
    for task in patient, fallback, broken:
        try:
            print(Runner(app).start(task).result())
        except Blocked as error:
            print(error)
