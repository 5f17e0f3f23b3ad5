"""An application written for SDK 0.7.0. Do not adapt it to newer releases."""

import os
from pathlib import Path

import holdfast

EFFECTS = os.environ["EFFECTS"]
app = holdfast.App(defaults="0.7")


def act(task, what, number):
    """Succeeds once the test has raised the limit above `number`."""
    if number >= int(Path(f"{EFFECTS}.limit").read_text(encoding="utf-8")):
        raise holdfast.RetryAfter(0.3)
    with open(EFFECTS, "a", encoding="utf-8") as effects:
        effects.write(f"{task} {what} {number}\n")


@app.tool(capability="idempotency_key", retention="23h", timeout="60s")
def py_post(op, task: str, what: str, number: int):
    act(task, what, number)


@app.task
async def py_export(ctx, request):
    def parts():
        for part in range(ctx.progress or 0, request["n"]):
            act(ctx.task_id, "part", part)
            ctx.save_progress(part + 1)
        return "done"

    return await ctx.step("parts", parts)


@app.task
async def py_letter(ctx, request):
    undo = holdfast.Undo(py_post, request["task"], "recall", request["turn"])
    await ctx.call("send", py_post, request["task"], "send", -1, undo=undo)


@app.task(rollback_on="failure")
async def py_campaign(ctx, request):
    for turn in reversed(range(request["n"])):
        await ctx.child(f"letter:{turn}", py_letter, {"task": ctx.task_id, "turn": turn})
    raise holdfast.Fail("withdrawn")
