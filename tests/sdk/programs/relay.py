"""relay.py COMMAND...: runs a worker of any SDK, records its messages in $D, and evicts its runs at random.

An eviction shows the run to the worker under a new ID, so the worker does not find it in memory.
"""

import json
import os
import random
import subprocess
import sys
import threading
import uuid

EVICTIONS = 0.3
aliases = {}  # by run ID
calls = {}  # the run ID and alias of each call
traffic = os.open(f"{os.environ['D']}/{os.getpid()}.traffic", os.O_WRONLY | os.O_CREAT | os.O_APPEND)


def to_worker(line):
    call, verb, body = line.split(b" ", 2)
    if verb == b"start":
        context = json.loads(body)["context"]
        run = context["run_id"].encode()
        if random.Random(f"{context['task_id']} {context['revision']}").random() < EVICTIONS:
            aliases[run] = str(uuid.uuid4()).encode()
        calls[call] = run, aliases.get(run, run)
    os.write(traffic, b"pod " + line)
    return line.replace(*calls[call]) if call in calls else line


def to_pod(line):
    call = line.partition(b" ")[0]
    line = line.replace(*reversed(calls[call])) if call in calls else line
    os.write(traffic, b"worker " + line)
    return line


def copy(source, target, change):
    with open(source, "rb") as lines, open(target, "wb") as output:
        for line in lines:
            output.write(change(line))
            output.flush()


pod_input, pod_output = os.dup(3), os.dup(4)
(worker_input, sink), (source, worker_output) = os.pipe(), os.pipe()
os.dup2(worker_input, 3)
os.dup2(worker_output, 4)
worker = subprocess.Popen(sys.argv[1:], pass_fds=(3, 4))
for descriptor in (3, 4, worker_input, worker_output):
    os.close(descriptor)
threading.Thread(target=copy, args=(pod_input, sink, to_worker), daemon=True).start()
copy(source, pod_output, to_pod)
os._exit(worker.wait())
