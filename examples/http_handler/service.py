"""An http handler that sleeps durably, then greets. Usage: GREET_SECRET=... python3 service.py PORT"""

import base64
import hmac
import json
import os
import sys
import time
import traceback
from collections.abc import Mapping
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

MAX_AGE_SECONDS = 300


def step(context: dict[str, Any]) -> dict[str, Any]:
    if not context["checkpoint"]:
        return {"decision": "sleep", "ms": 100, "checkpoint": {"name": context["input"]["name"]}}
    return {"decision": "succeed", "output": f"Hello, {context['checkpoint']['name']}"}


def is_authentic(secret: str, headers: Mapping[str, str], body: bytes) -> bool:
    """Verifies the signature and age of a request. Header names are in lower case."""
    timestamp = headers.get("webhook-timestamp", "")
    message = f"{headers.get('webhook-id')}.{timestamp}.".encode() + body
    mac = hmac.digest(base64.b64decode(secret.removeprefix("whsec_")), message, "sha256")
    signed = hmac.compare_digest(b"v1," + base64.b64encode(mac), headers.get("webhook-signature", "").encode())
    return signed and abs(time.time() - int(timestamp)) <= MAX_AGE_SECONDS


class Handler(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        headers = {name.lower(): value for name, value in self.headers.items()}
        body = self.rfile.read(int(headers.get("content-length", 0)))
        status, reply = 401, "invalid signature"
        if is_authentic(os.environ["GREET_SECRET"], headers, body):
            try:
                status, reply = 200, json.dumps(step(json.loads(body)["context"]))
            except Exception:
                status, reply = 500, traceback.format_exc()  # `holdfast show` prints it
        self.send_response(status)
        self.end_headers()
        self.wfile.write(reply.encode())


if __name__ == "__main__":
    ThreadingHTTPServer.request_queue_size = 128  # pods open many connections at once
    ThreadingHTTPServer(("127.0.0.1", int(sys.argv[1])), Handler).serve_forever()
