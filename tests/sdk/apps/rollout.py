"""A pinned saga in three versions, like rollout.c. v2 renames a step and cannot ship, and v3 repairs the shipping."""

import os
from pathlib import Path

import holdfast
from holdfast import Undo

VERSION = os.environ["VERSION"]
app = holdfast.App()


def note(task: str, what: str, key: str = "-") -> None:
    with Path(os.environ["D"], "notes").open("a") as notes:
        notes.write(f"{task} {what} {VERSION} {key}\n")


def effect(name: str) -> holdfast.Tool[..., None]:
    async def execute(op: holdfast.Operation) -> None:
        if name == "ship" and VERSION == "v2":
            raise holdfast.Rejected("no_carrier")
        note(op.task_id, name, op.key)

    return app.tool(name, capability="idempotency_key", retention="24h")(execute)


reserve, release, charge, refund, ship = map(effect, ("reserve", "release", "charge", "refund", "ship"))


@app.task(pinned=True)
async def saga(ctx: holdfast.Context, _: dict[str, str]) -> str:
    await ctx.call("reserve", reserve, undo=Undo(release))
    await ctx.step("check" if VERSION == "v1" else "verify", note, ctx.task_id, "step")
    await ctx.signal("go")
    await ctx.call("charge", charge, undo=Undo(refund))
    await ctx.step("pack", note, ctx.task_id, "step")
    await ctx.call("ship", ship)
    return VERSION
