"""Logs each step it receives to FOLDER/received, then acts on the input. A second argument makes it exit after one step."""

import json
import os
import pathlib
import signal
import sys
import time

folder = pathlib.Path(sys.argv[1])
for line in sys.stdin:
    context = json.loads(line).get("context")
    if context is None:
        continue
    with open(folder / "received", "a", encoding="utf-8") as log:
        log.write(f"{context['task_id']} {os.getpid()}\n")
    if context["input"].get("kill_pod"):
        os.kill(os.getppid(), signal.SIGKILL)
    while not (folder / context["input"].get("wait", "")).exists():
        time.sleep(0.02)
    print(json.dumps({"decision": "succeed"}), flush=True)
    if len(sys.argv) > 2:
        break
