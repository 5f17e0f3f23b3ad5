"""The demo's per-key handler: books the entries of one account in order, and ends after every ten."""

import json
import sys
import time
from typing import Any

BATCH = 10


def decide(context: dict[str, Any]) -> dict[str, Any]:
    booked = context["checkpoint"].get("booked", 0)
    entry = next((signal for signal in context["signals"] if signal.get("awaited")), None)
    wait = {"decision": "wait_signal", "name": "entry", "ms": 1000}
    if entry is None:
        return {"decision": "succeed", "consume": []} if context.get("woke_reason") == "timeout" else wait
    time.sleep(0.05)
    step = {"checkpoint": {"booked": booked + 1}, "events": [{"type": "entry.booked", "body": entry["payload"]}]}
    return step | ({"decision": "succeed"} if booked + 1 == BATCH else wait)


for line in sys.stdin:
    message = json.loads(line)
    if "context" in message:
        print(json.dumps(decide(message["context"])), flush=True)
