"""An application written for SDK 0.6.0. Do not adapt it to newer releases."""

import os
from pathlib import Path

import holdfast

EFFECTS = os.environ["EFFECTS"]
PHOTOS = 20
app = holdfast.App(defaults="0.6")


def act(task):
    if Path(f"{EFFECTS}.outage").exists():
        raise OSError("unavailable")
    with open(EFFECTS, "a", encoding="utf-8") as effects:
        effects.write(f"{task}\n")
    return task


@app.tool(capability="idempotency_key", retention="23h", timeout="60s")
def py_pay(op, request):
    return act(op.task_id)


@app.task
async def py_failing(ctx, request):
    return await ctx.step("act", act, ctx.task_id)


@app.task
async def py_paying(ctx, request):
    return await ctx.call("pay", py_pay, request)


@app.task
async def py_photo(ctx, request):
    await ctx.signal("go")
    return request["n"]


@app.task
async def py_album(ctx, request):
    return await ctx.all(*(ctx.child(f"photo:{n}", py_photo, {"n": n}) for n in range(PHOTOS)))
