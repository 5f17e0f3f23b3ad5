"""Answers with as many bytes as a request asks for: over HTTP, as an exec tool and as an MCP server."""

import functools
import json
import sys
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import unquote


def value(request):
    return {"text": (f"{request['mark']}," * request["size"])[: request["size"]]}


@functools.lru_cache(maxsize=1)
def encoded(mark, size):
    return json.dumps(value({"mark": mark, "size": size})).encode()


def mcp(request):
    """The pieces of a response. They are not joined, so that the server is faster than its client."""
    tools = [{"name": n} for n in ("stdio", "json", "events")]
    result = [json.dumps({"supportedVersions": ["2026-07-28"], "tools": tools}).encode()]
    if request["method"] == "tools/call":
        result = [b'{"content":[],"structuredContent":', encoded(**request["params"]["arguments"]), b"}"]
    return [b'{"jsonrpc":"2.0","result":', *result, f',"id":{json.dumps(request["id"])}}}'.encode()]


class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        self.answer(encoded(**self.server.lost[unquote(self.path.removeprefix("/status/"))]))

    def do_POST(self):
        request = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        if self.path == "/query":
            self.server.lost[self.headers["Idempotency-Key"]] = request
        elif self.path == "/handler":
            self.answer(json.dumps({"decision": "succeed", "output": value(request["context"]["input"])}).encode())
        elif self.path == "/events":
            self.answer(b"data: ", *mcp(request), b"\n\n")
        else:
            self.answer(*mcp(request) if self.path == "/json" else [encoded(**request)])

    def answer(self, *pieces):
        self.send_response_only(200)
        self.send_header("Content-Length", str(sum(map(len, pieces)) + (self.path == "/stalled")))
        self.end_headers()
        self.wfile.writelines(pieces)
        if self.path == "/stalled":
            self.server.stalled.release()
            self.server.done.wait()


class LargeRemote(ThreadingHTTPServer):
    request_queue_size = 500

    def __init__(self):
        super().__init__(("127.0.0.1", 0), Handler)
        self.lost, self.stalled, self.done = {}, threading.Semaphore(0), threading.Event()
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def close(self):
        self.done.set()
        self.shutdown()
        self.server_close()

    def config(self):
        url, program = f"http://127.0.0.1:{self.server_port}", f"{sys.executable} {__file__}"
        remote = {
            "tool.http": "",
            "tool.stalled": "",
            "tool.query": f"capability = query\nstate_succeeded = found\nquery_url = {url}/status/{{operation_id}}",
            "tool.json": "kind = mcp",
            "tool.events": "kind = mcp",
            "handler.handler": "kind = http\nsecret_env = SECRET",
        }
        sections = {k: f"{v}\nallow_private = true\nurl = {url}/{k.split('.')[1]}" for k, v in remote.items()}
        sections["tool.exec"] = f"kind = exec\ncommand = {program}"
        sections["tool.stdio"] = f"kind = mcp\ncommand = {program}"
        return "".join(f"[{name}]\n{text}\ntimeout_ms = 5m\n" for name, text in sections.items())


if __name__ == "__main__":
    for message in map(json.loads, sys.stdin):
        sys.stdout.buffer.writelines(mcp(message) if "jsonrpc" in message else [encoded(**message)])
        print(flush=True)
