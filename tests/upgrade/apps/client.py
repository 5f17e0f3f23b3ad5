"""Sends the requests in argv[1] with the client of SDK 0.2.0, and prints the results that they ask for."""

import json
import sys

import holdfast

requests = json.loads(sys.argv[1])
with holdfast.Client() as client:
    for task, order, key in requests.get("submit", []):
        client.submit("py_order", order, task_id=task, **({"concurrency_key": key} if key else {}))
    for task, name in requests.get("signal", []):
        client.signal(task, name)
    print(json.dumps([client.task(task).result("120s") for task in requests.get("result", [])]))
