"""An exec handler that makes the beginner's mistake named in its input."""

import json
import sys

for line in sys.stdin:
    context = json.loads(line).get("context")
    if context is None:
        continue
    mode = context["input"]["mode"]
    decision = {"decision": "succeed", "output": mode}
    print("stderr of", context["task_id"], file=sys.stderr)
    if mode == "prints":
        print('plain text\n\n42\n{"severity": "debug", "progress": 0.5}')
    elif mode == "raises":
        raise ValueError(f"declined: {context['input']['card']}")
    elif mode == "reads_all":
        sys.stdin.read()
    elif mode == "no_newline":
        sys.stdout.write(json.dumps(decision))
        break
    elif mode == "waits_late" and context["revision"] < 2:
        wait = {"decision": "wait_signal", "name": "go"}
        decision = wait if context["checkpoint"] else wait | {"name": "first", "checkpoint": {"n": 1}}
    print(json.dumps(decision), flush=mode != "no_flush")
