"""Tasks that use much memory."""

import os
import tempfile
import time
from pathlib import Path

from hosted import app

kept = []


@app.task
def leak(ctx, input):
    kept.append(b"x" * input["bytes"])
    return os.getpid()


@app.task(max_attempts=1)
def export(ctx, input):
    """Outgrows the pod, and then reports a full container for as long as this process lives."""
    pod_pages = int(Path(f"/proc/{os.getppid()}/statm").read_text().split()[1])
    kept.append(b"x" * (pod_pages * os.sysconf("SC_PAGE_SIZE") + 30_000_000))
    usage, name = tempfile.mkstemp()
    os.unlink(name)
    os.write(usage, f"active_anon {input['bytes']}\n".encode())
    stat = Path(os.environ["D"], "sys/fs/cgroup/memory.stat")
    stat.unlink(missing_ok=True)
    stat.symlink_to(f"/proc/{os.getpid()}/fd/{usage}")
    time.sleep(600)


@app.tool
def measure(op, text):
    return len(text)


@app.task
async def collect(ctx, input):
    texts = [await ctx.step(f"read-{n}", lambda: "x" * input["bytes"]) for n in range(5)]
    return [*map(len, texts[1:]), await ctx.call("measure", measure, texts[0])]
