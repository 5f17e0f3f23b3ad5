"""The workers of outages.py. Each step appends its start and its end to the file of its key."""

import os
import time
from pathlib import Path

import holdfast

app = holdfast.App()


def hold(job):
    """Ignores a cancellation. Only its first execution is long, so that the work ends."""
    path = Path(os.environ["D"], f"{job['key']}.key")
    with path.open("a", buffering=1) as log:
        first = f"began {job['n']}\n" not in path.read_text()
        log.write(f"began {job['n']}\n")
        time.sleep(job["seconds"] if first else 0.1)
        log.write(f"ended {job['n']}\n")


async def write(ctx, job: dict):
    await ctx.step("hold", hold, job, timeout="10m")


app.task("ordered", key_by="/key", ordered=True)(write)
app.task("keyed")(write)
