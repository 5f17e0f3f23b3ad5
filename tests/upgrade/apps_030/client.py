"""Makes the calls on standard input with the client of SDK 0.3.0, and prints their results."""

import json
import sys

import holdfast

results = []
with holdfast.Client() as client:
    for method, arguments, options in json.load(sys.stdin):
        result = getattr(client, method)(*arguments, **options)
        if method == "stream":
            result = [[event.type, event.data] for event in result if event.type not in ("state", "end")]
        results.append(result if method in ("stream", "request", "state") else None)
print(json.dumps(results))
