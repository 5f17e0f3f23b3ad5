"""The example of docs/guides/workers.md."""

import os
import signal
import sys
from wsgiref.simple_server import make_server

import holdfast

app = holdfast.App()


@app.task
def greet(ctx: holdfast.SyncContext, person: dict[str, str]) -> str:
    return f"Hello {person['name']}"


def health(environ, respond):
    respond("200 OK", [])
    return [(worker.problem or "connected").encode()]


signal.signal(signal.SIGTERM, lambda *_: sys.exit())
with app.connect() as worker:
    make_server("127.0.0.1", int(os.environ["PORT"]), health).serve_forever()
