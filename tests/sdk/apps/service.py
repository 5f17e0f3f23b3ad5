"""A service whose tools are named by TOOLS, with code that blocks or ends its process."""

import os
import sys
import time
from pathlib import Path

import holdfast

app = holdfast.App()
SERVICE = os.environ["HOLDFAST_WORKER_SERVICE"]

for name in os.environ.get("TOOLS", "").split():
    app.tool(name)(lambda op: SERVICE)


def note(task_id):
    """Returns whether the test has let the task go on."""
    with Path(os.environ["D"], f"{task_id}.notes").open("a") as notes:
        notes.write("began\n")
    return Path(os.environ["D"], f"{task_id}.go").exists()


@app.tool(f"{SERVICE}_fatal", capability="idempotency_key", retention="1h")
def fatal(op):
    return note(op.task_id) or os._exit(9)


@app.task(f"{SERVICE}_call")
async def call(ctx, request: dict):
    return await ctx.call("call", request["tool"], {})


@app.task(f"{SERVICE}_block")
async def block(ctx, request: dict):
    def sleep():
        if not note(ctx.task_id):
            time.sleep(request["seconds"])

    async def on_loop():
        sleep()

    await ctx.step("block", sleep if request.get("thread") else on_loop, timeout=request.get("timeout", "5m"))


@app.entity(f"{SERVICE}_counter", key_by="/id", initial={"n": 0})
async def counter(ctx, state: dict, event: dict) -> dict:
    return {"n": state["n"] + 1}


if __name__ == "__main__":
    with app.connect():
        print("is serving", flush=True)
        sys.stdin.readline()
