"""An MCP server that counts its executions and misbehaves as one cell of the effects matrix says.

Over HTTP, the path names the cell. `mcp_server.py CELL LEDGER` serves one cell on standard input and output.
"""

import json
import sys
import threading
from collections import Counter
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import NamedTuple

NEWEST = "2026-07-28"


class Cell(NamedTuple):
    status: str  # of the response to the call, or "stdio"
    body: str  # see failure()
    session: str  # "none", "named", or "newest" for the revision that has server/discover instead of ping
    ping: str  # "answered", "missing200", "missing400", "refused", or after the call "then400", "then404", "then500"

    @property
    def name(self):
        return "-".join(self)

    @property
    def is_refusal(self):
        """Whether the manual says that this response means "not executed". Only then does the server not act."""
        error_for_call = self.body in ("error", "version_code", "header_new", "header_same")
        if self.status == "stdio" or self.body == "tool_error":
            return False
        if self.status == "400" and self.body.startswith("header"):
            return self.session == "newest"
        if self.status == "400":
            ping_ended = self.session != "none" and self.ping in ("then400", "then404")
            return self.body in ("version_code", "version_text") or (ping_ended and not error_for_call)
        if self.status == "404":
            return self.session == "named" and not error_for_call
        return self.status in ("401", "429")


def message(request, **members):
    return json.dumps({"jsonrpc": "2.0", "id": request["id"], **members})


def error(request, code, text):
    return message(request, error={"code": code, "message": text})


def failure(cell, request):
    return {
        "empty": "",
        "text": "the receipt could not be stored",
        "error": error(request, -32603, "upstream: unsupported protocol version"),
        "error_without_id": error({"id": None}, -32603, "the receipt could not be stored"),
        "tool_error": message(request, result={"content": [], "isError": True}),
        "version_code": error(request, -32022, "no"),
        "version_text": "Bad Request: Unsupported protocol version",
        "header_new": error(request, -32020, "Mcp-Param-Region is missing"),
        "header_same": error(request, -32020, "Mcp-Param-Region is missing"),
    }[cell.body]


class Peer:
    """The server's state for one cell."""

    def __init__(self, cell, execute):
        self.cell, self.execute = cell, execute
        self.calls = 0
        self.session_failed = False

    def probe(self, request, result):
        ping = self.cell.ping
        if ping.startswith("missing"):
            return ping.removeprefix("missing"), error(request, -32601, "Method not found")
        if ping == "refused":
            return "400", ""
        if ping.startswith("then") and self.session_failed:
            return ping.removeprefix("then"), ""
        return "200", message(request, result=result)

    def call(self, request):
        self.calls += 1
        if self.cell.is_refusal and self.calls > 1:
            self.execute()
            return "200", message(request, result={"content": []})
        if not self.cell.is_refusal:
            self.execute()
        self.session_failed = True
        return self.cell.status, failure(self.cell, request)

    def answer(self, request):
        """Returns the status and the body."""
        method = request["method"]
        if "id" not in request:
            return "202", ""
        if method == "tools/call":
            return self.call(request)
        if method == "tools/list":
            region = {"x-mcp-header": "Region"} if self.cell.body == "header_new" and self.calls > 0 else {}
            tool = {"name": "pay", "inputSchema": {"properties": {"region": region}}}
            return "200", message(request, result={"tools": [tool]})
        if method == "initialize":
            self.session_failed = False
            return "200", message(request, result={"protocolVersion": "2025-06-18"})
        if method == "ping":
            return self.probe(request, {})
        if self.cell.session == "newest":
            response = self.probe(request, {"supportedVersions": [NEWEST]})
            self.session_failed = False
            return response
        return "200", error(request, -32601, "Method not found")


class Handler(BaseHTTPRequestHandler):
    def do_POST(self):
        request = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        peer = self.server.peers[self.path[1:]]
        status, body = peer.answer(request)
        self.send_response(int(status))
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(body)))
        if peer.cell.session == "named":
            self.send_header("Mcp-Session-Id", "session")
        self.end_headers()
        self.wfile.write(body.encode())

    def log_message(self, *_):
        pass


class CountingServer(ThreadingHTTPServer):
    request_queue_size = 1024

    def __init__(self, cells):
        super().__init__(("127.0.0.1", 0), Handler)
        self.executions = Counter()
        self.peers = {cell.name: Peer(cell, lambda name=cell.name: self.executions.update([name])) for cell in cells}
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def handle_error(self, request, client_address):
        if not isinstance(sys.exception(), ConnectionError):  # a pod that stops does not wait for its responses
            super().handle_error(request, client_address)

    def __exit__(self, *_):
        self.shutdown()
        self.server_close()


def serve_stdio(name, ledger):
    def execute():
        with open(ledger, "a", encoding="utf-8") as lines:
            lines.write(name + "\n")
        if peer.cell.body == "exit":
            sys.exit(1)

    peer = Peer(Cell(*name.split("-")), execute)
    for line in sys.stdin:
        print(peer.answer(json.loads(line))[1], flush=True)


if __name__ == "__main__":
    serve_stdio(*sys.argv[1:])
