"""A stand-in for the parts of Confluent's Schema Registry API that serializers and pods use, with faults."""

import json
import threading
import uuid
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qsl, unquote, urlsplit


class Handler(BaseHTTPRequestHandler):
    def log_message(self, *_):
        pass

    def respond(self):
        registry = self.server
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        path = [unquote(part) for part in urlsplit(self.path).path.split("/")[1:]]
        from_pod = self.headers["User-Agent"].startswith("holdfast/")
        if from_pod:
            registry.requests.append(("/".join(path), self.headers, body))
        fault = registry.fault if from_pod else None
        if callable(fault):
            fault = fault("/".join(path), dict(parse_qsl(urlsplit(self.path).query)).get("subject"))
        if fault == "hang":
            self.rfile.read()
            return
        if fault:
            status, reply = fault
        elif path == ["token"]:
            status, reply = 200, {"access_token": "issued", "token_type": "Bearer"}
        elif from_pod and self.headers["Authorization"] not in registry.accepted:
            status, reply = 401, {"error_code": 401}
        else:
            status, reply = registry.serve(self.command, path, body)
        data = reply if isinstance(reply, bytes) else json.dumps(reply).encode()
        self.send_response(status)
        self.send_header("Content-Length", str(len(data)))
        self.end_headers()
        self.wfile.write(data)

    do_GET = do_POST = respond


class Registry(ThreadingHTTPServer):
    """`fault` ("hang", or a status and body) and `accepted` (Authorization headers) apply only to holdfast.

    `fault` may also be a function of the path and the subject that returns such a value, or None.
    """

    def __init__(self, context=None):
        super().__init__(("127.0.0.1", 0), Handler)
        if context:
            self.socket = context.wrap_socket(self.socket, server_side=True)
        self.url = f"http{'s' if context else ''}://127.0.0.1:{self.server_port}"
        self.schemas, self.requests, self.fault, self.accepted = [], [], None, {None}
        threading.Thread(target=self.serve_forever, args=(0.05,), daemon=True).start()

    def close(self):
        self.shutdown()
        self.server_close()

    def add(self, subject, schema, **fields):
        fields["schema"] = schema if isinstance(schema, str) else json.dumps(schema)
        versions = [entry for entry in self.schemas if entry["subject"] == subject]
        for entry in versions:
            if fields.items() <= entry.items():
                return entry
        ids = {"id": len(self.schemas) + 1, "guid": str(uuid.uuid4()), "version": len(versions) + 1}
        self.schemas.append({"subject": subject} | fields | ids)
        return self.schemas[-1]

    def serve(self, method, path, body):
        match method, path:
            case "POST", ["subjects", subject, "versions"]:
                return 200, self.add(subject, **json.loads(body))
            case "GET", ["schemas", "ids" | "guids" as kind, value]:
                found = [entry for entry in self.schemas if str(entry[kind[:-1]]) == value]
            case "GET", ["subjects", subject, "versions", version]:
                found = [
                    e for e in self.schemas if e["subject"] == subject and version in ("latest", str(e["version"]))
                ]
            case _:
                return 404, {"error_code": 404, "message": "HTTP 404 Not Found"}
        return (200, found[-1]) if found else (404, {"error_code": 40403, "message": "Schema not found"})
