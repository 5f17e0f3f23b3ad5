"""An MCP server that opens as it should and then misbehaves as its tool's argument step says; standard library only.

    hostile.py LEDGER [--stdio] [--revision R] [--no-list] [--session] [--pages] [--redirect URL]

Prints {"port": N} unless it serves standard input and output. LEDGER gets a line for each tools/call, and one for each
answer to what it asked itself. --redirect: of calls, to that place.
"""
import itertools
import json
import os
import socketserver
import sys
import threading
import time

LEDGER, FLAGS = sys.argv[1], sys.argv[2:]
REVISION = FLAGS[FLAGS.index("--revision") + 1] if "--revision" in FLAGS else "2025-06-18"


TASKS = {}  # numbered by each process for itself


def answer(request):
    method = request["method"]
    if method == "initialize":
        result = {"protocolVersion": REVISION, "capabilities": {"tools": {}}, "serverInfo": {"name": "h", "version": "1"}}
    elif method == "tools/list":
        schema = {"type": "object", "properties": {"step": {}, "operation": {}}}
        result = {"tools": [{"name": "pay", "inputSchema": schema}]}
        if "--no-list" in FLAGS:
            result = {"tools": [], "nextCursor": "again"}
        if "--pages" in FLAGS:
            result = {"tools": [[]] * 950000, "nextCursor": "again"}
    elif method == "tasks/get":
        status = "completed" if os.path.exists(LEDGER + ".release") else "working"
        result = {"taskId": request["params"]["taskId"], "status": status, "pollInterval": 20}
    elif method == "tasks/result":
        result = {"content": [], "structuredContent": {"id": "h", "step": TASKS[request["params"]["taskId"]]}}
    else:
        return {"jsonrpc": "2.0", "id": request["id"], "error": {"code": -32601, "message": "no such method"}}
    return {"jsonrpc": "2.0", "id": request["id"], "result": result}


def good(request):
    return json.dumps({"jsonrpc": "2.0", "id": request["id"], "result": {"content": [], "structuredContent": {"id": "h"}}})


answered = threading.Event()
NOTICE = json.dumps({"jsonrpc": "2.0", "method": "notifications/message", "params": {"data": "x" * 1000}})


def texts(step, request):
    """What is said instead of an answer: messages, one after the other."""
    n = request["id"]
    if step == "flood":
        return itertools.repeat(NOTICE)
    if step == "wrong_id":
        return [json.dumps({"jsonrpc": "2.0", "id": i, "result": {"content": []}}) for i in (n + 1, str(n), None, n + 0.5)]
    if step == "deep":
        return ['{"jsonrpc":"2.0","id":%d,"result":{"content":[],"x":%s%s}}' % (n, "[" * 5000, "]" * 5000)]
    if step == "both":
        return [json.dumps({"jsonrpc": "2.0", "id": n, "result": {"content": []}, "error": {"code": 1, "message": "x"}})]
    if step == "chatter":
        return ["listening...", "\x1b[31mno JSON", '{"half":', "[]", "7", good(request)]
    if step == "asks":
        return [json.dumps({"jsonrpc": "2.0", "id": "s-1", "method": "sampling/createMessage", "params": {}}), good(request)]
    if step == "pings":
        return [json.dumps({"jsonrpc": "2.0", "id": f"p-{i}", "method": "ping"}) for i in range(100)]
    if step == "input":
        return [json.dumps({"jsonrpc": "2.0", "id": n, "result": {"resultType": "input_required", "inputRequests": {}}})]
    if step == "refuse":
        return [json.dumps({"jsonrpc": "2.0", "id": n, "error": {"code": -32602, "message": "no such step"}})]
    if step.startswith("task"):
        name = f"task-{len(TASKS) + 1}"
        TASKS[name] = step
        return [json.dumps({"jsonrpc": "2.0", "id": n, "result": {"task": {"taskId": name, "status": "working"}}})]
    if step.startswith("sized"):
        value = {"id": "h", "text": "x" * int(step[5:])}
        result = {"content": [{"type": "text", "text": json.dumps(value)}], "structuredContent": value}
        return [json.dumps({"jsonrpc": "2.0", "id": n, "result": result})]
    if step == "twice":
        return [good(request), good(request)]
    return [good(request)] if step in ("ok", "linger") else []


def note(line):
    with open(LEDGER, "a", encoding="utf-8") as out:
        out.write(json.dumps(line) + "\n")


def note_call(request):
    note({"tool": "pay", "step": request["params"]["arguments"]["step"]})


class Handler(socketserver.StreamRequestHandler):
    def handle(self):
        while True:
            first = self.rfile.readline()
            if not first:
                return
            headers = {}
            while (line := self.rfile.readline().strip()):
                name, value = line.decode().split(":", 1)
                headers[name.lower()] = value.strip()
            request = json.loads(self.rfile.read(int(headers.get("content-length", 0))) or b"{}")
            if "method" not in request and "id" in request:  # an answer to what was asked in a stream
                note({"answer": request, "session": headers.get("mcp-session-id")})
                answered.set()
                self.head(202, "application/json", 0)
                continue
            if request.get("method") != "tools/call":
                body = json.dumps(answer(request)).encode() if "id" in request else b""
                self.head(200 if body else 202, "application/json", len(body), request.get("method") == "initialize")
                self.wfile.write(body)
                continue
            note_call(request)
            self.misbehave(request["params"]["arguments"]["step"], request)
            return

    def head(self, status, kind, length=None, opens=False):
        size = "" if length is None else f"Content-Length: {length}\r\n"
        session = "Mcp-Session-Id: s-1\r\n" if opens and "--session" in FLAGS else ""
        self.wfile.write(f"HTTP/1.1 {status} x\r\nContent-Type: {kind}\r\n{size}{session}\r\n".encode())

    def misbehave(self, step, request):
        if step == "header_flood":
            self.wfile.write(b"HTTP/1.1 200 OK\r\n")
            while True:
                self.wfile.write(b"X-Flood: " + b"y" * 4000 + b"\r\n")
        if step == "bad_request":
            self.head(400, "application/json", 0)
            return
        if "--redirect" in FLAGS:
            self.wfile.write(f"HTTP/1.1 307 x\r\nLocation: {FLAGS[FLAGS.index('--redirect') + 1]}\r\nContent-Length: 0\r\n\r\n".encode())
            return
        if step == "html":
            self.head(200, "text/html", 15)
            self.wfile.write(b"<html>hi</html>")
            return
        self.head(200, "text/event-stream")
        if step == "long_line":
            while True:
                self.wfile.write(b"data: " + b"x" * 65536)
        if step == "drip":
            for byte in itertools.cycle(b": ping\n"):
                self.wfile.write(bytes([byte]))
                time.sleep(0.05)  # the fault itself
        for text in texts(step, request):
            self.wfile.write(b"event: message\r\ndata: " + text.encode() + b"\r\n\r\n")
        if step == "pings" and answered.wait(30):
            self.wfile.write(b"data: " + good(request).encode() + b"\n\n")
        if step == "silent":
            self.rfile.read()
        while step == "linger":
            self.wfile.write(b": still here\n")
            time.sleep(0.05)  # the fault itself


def stdio():
    for line in sys.stdin:
        request = json.loads(line)
        if request.get("method") == "tools/call":
            note_call(request)
            step = request["params"]["arguments"]["step"]
            if step == "deaf":
                time.sleep(3600)  # the fault itself: it reads no more
            if step == "close":
                os._exit(3)
            while step == "long_line":
                sys.stdout.write("x" * 65536)
            for text in texts(step, request):
                sys.stdout.write(text + "\n")
        elif "id" in request and "method" in request:
            sys.stdout.write(json.dumps(answer(request)) + "\n")
        sys.stdout.flush()


class Server(socketserver.ThreadingTCPServer):
    allow_reuse_address = daemon_threads = True
    request_queue_size = 128  # the default of 5 delays a burst of connections by a second

    def handle_error(self, request, client_address):
        pass  # callers that reset are what is tested


def main():
    if "--stdio" in FLAGS:
        stdio()
        return
    server = Server(("127.0.0.1", 0), Handler)
    print(json.dumps({"port": server.server_address[1]}), flush=True)
    server.serve_forever()


if __name__ == "__main__":
    main()
