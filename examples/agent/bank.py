"""A stand-in for a bank with two invoices. It honours idempotency keys, and would otherwise accept a payment twice."""

import json
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler, HTTPServer
from typing import Any

INVOICES = {17: 4200, 18: 990}


class Bank(BaseHTTPRequestHandler):
    payments: dict[str, dict[str, Any]] = {}

    def do_GET(self) -> None:
        paid = {payment["invoice"] for payment in self.payments.values()}
        self.reply(HTTPStatus.OK, [{"invoice": n, "cents": cents, "paid": n in paid} for n, cents in INVOICES.items()])

    def do_POST(self) -> None:
        payment = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        if INVOICES.get(payment["invoice"]) != payment["cents"]:
            self.reply(HTTPStatus.UNPROCESSABLE_ENTITY, {"error": "no invoice has this number and amount"})
            return
        receipt = payment | {"receipt": f"R-{len(self.payments) + 1}"}
        self.reply(HTTPStatus.CREATED, self.payments.setdefault(self.headers["Idempotency-Key"], receipt))

    def reply(self, status: HTTPStatus, body: object) -> None:
        self.send_response(status)
        self.end_headers()
        self.wfile.write(json.dumps(body).encode())


if __name__ == "__main__":
    HTTPServer(("127.0.0.1", 8702), Bank).serve_forever()
