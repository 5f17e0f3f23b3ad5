"""A stand-in for the payment and shipping providers. It honours idempotency keys and does not ship to "AQ"."""

import json
from http.server import BaseHTTPRequestHandler, HTTPServer


class Shop:
    def __init__(self) -> None:
        self.responses: dict[str, tuple[int, dict[str, str]]] = {}
        self.effects: list[str] = []

    def handle(self, path: str, key: str, body: dict[str, object]) -> tuple[int, dict[str, str]]:
        if body.get("country") == "AQ":
            self.responses.setdefault(key, (422, {"error": "no carrier for this country"}))
        if key not in self.responses:
            print("executed", path, body, flush=True)
            self.effects.append(path)
            self.responses[key] = 200, {"id": f"{path[1:-1]}-{len(self.effects)}"}
        return self.responses[key]


class Handler(BaseHTTPRequestHandler):
    shop = Shop()

    def do_POST(self) -> None:
        body = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        status, response = self.shop.handle(self.path, self.headers["Idempotency-Key"], body)
        self.send_response(status)
        self.end_headers()
        self.wfile.write(json.dumps(response).encode())


if __name__ == "__main__":
    HTTPServer(("127.0.0.1", 8701), Handler).serve_forever()
