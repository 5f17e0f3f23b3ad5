"""A stand-in for a Schema Registry, in memory. It registers schemas and returns them by ID."""

import json
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

schemas: list[str] = []


class Handler(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        schema = json.loads(self.rfile.read(int(self.headers["Content-Length"])))["schema"]
        if schema not in schemas:
            schemas.append(schema)
        self.respond(200, {"id": schemas.index(schema) + 1})

    def do_GET(self) -> None:
        known = {f"/schemas/ids/{number}": schema for number, schema in enumerate(schemas, 1)}
        if self.path in known:
            self.respond(200, {"schema": known[self.path]})
        else:
            self.respond(404, {"error_code": 40403, "message": "Schema not found"})

    def respond(self, status: int, body: dict[str, object]) -> None:
        self.send_response(status)
        self.end_headers()
        self.wfile.write(json.dumps(body).encode())


if __name__ == "__main__":
    ThreadingHTTPServer(("127.0.0.1", 8702), Handler).serve_forever()
