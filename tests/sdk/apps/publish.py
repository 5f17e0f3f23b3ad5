"""Publishes to the application's own topic. publish.mjs is the same application."""

import os
from pathlib import Path

import holdfast

app = holdfast.App()


def check():
    if not Path(os.environ["D"], "fixed").exists():
        raise holdfast.Fail("broken")


@app.task
async def ship(ctx, order):
    topic = order["topic"]
    ctx.publish(topic, "k", {"z": 1234567890123456789, "a": "é"}, {"trace": "t", "raw": b"\xff\0"})
    await ctx.sleep("10ms")
    ctx.publish(topic, b"k", b"\0\xff")
    try:
        await ctx.step("check", check)
    finally:
        ctx.publish(topic, "k", None)
    ctx.publish(topic, "k", "done")
