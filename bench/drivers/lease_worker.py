"""A minimal worker (sdk/worker-protocol.md) for scale.py.

`hold` records one step and then keeps its lease. `doze` records one step and sleeps for a day.
"""

import json

SAVE = {"decision": "continue", "journal": [{"type": "done", "name": "work", "value": "x" * 100}]}

with open(3, encoding="utf-8") as requests, open(4, "w", encoding="utf-8", buffering=1) as replies:
    tasks = {"hold": {"defaults": "0.7", "max_in_flight": 100_000}, "doze": {"defaults": "0.7"}}
    print("0 hello", json.dumps({"protocol": 3, "tasks": tasks, "tools": {}}), file=replies)
    for line in requests:
        call, verb, body = line.split(" ", 2)
        if verb == "ping":
            print("0 pong {}", file=replies)
        elif verb == "stop":
            print(call, "stopped {}", file=replies)
        elif verb == "start":
            context = json.loads(body)["context"]
            if context["handler"] == "hold":
                print(call, "save", json.dumps(SAVE), file=replies)
            else:
                print(call, "decide", json.dumps(SAVE | {"decision": "sleep", "ms": 86_400_000}), file=replies)
