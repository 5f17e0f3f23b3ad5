"""A scripted HTTP server on loopback that records requests. It also tunnels CONNECT to one given port."""

import collections
import contextlib
import http.server
import json
import select
import socket
import threading

Request = collections.namedtuple("Request", "method path headers body")


def reply(body=None, status=200, **headers):
    data = body if isinstance(body, bytes) else json.dumps(body).encode()
    return status, {"Content-Type": "application/json"} | {k.replace("_", "-"): v for k, v in headers.items()}, data


class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def respond(self):
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        request = Request(self.command, self.path, self.headers, body)
        route = self.path.split("?")[0].split("/")[1]
        self.server.seen[route].append(request)
        script = self.server.scripts.get(route, [reply({})])
        step = script.pop(0) if len(script) > 1 else script[0]
        status, headers, data = step(request) if callable(step) else step
        self.send_response(status)
        for name, value in (headers | {"Content-Length": len(data)}).items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(data)

    do_GET = do_POST = do_PUT = do_DELETE = do_OPTIONS = respond

    def do_CONNECT(self):
        self.server.seen["CONNECT"].append(Request(self.command, self.path, self.headers, b""))
        self.close_connection = True
        if self.server.tunnel_port is None:
            self.send_error(403)
            return
        with socket.create_connection(("127.0.0.1", self.server.tunnel_port)) as target:
            self.send_response(200)
            self.end_headers()
            peers = {target: self.connection, self.connection: target}
            while data := (source := select.select(list(peers), [], [])[0][0]).recv(65536):
                peers[source].sendall(data)

    def handle(self):
        with contextlib.suppress(OSError):  # holdfast closes connections with a reset
            super().handle()

    def log_message(self, *_):
        pass


class WebApi(http.server.ThreadingHTTPServer):
    """`scripts` and `seen` are keyed by the first path segment. A script's last reply repeats."""

    request_queue_size = 128

    def __init__(self, tls=None):
        super().__init__(("127.0.0.1", 0), Handler)
        if tls:
            self.socket = tls.wrap_socket(self.socket, server_side=True, do_handshake_on_connect=False)
        self.url = f"{'https' if tls else 'http'}://127.0.0.1:{self.server_port}"
        self.scripts, self.seen, self.tunnel_port = {}, collections.defaultdict(list), None
        threading.Thread(target=self.serve_forever, args=(0.05,), daemon=True).start()

    def __exit__(self, *_):
        self.shutdown()
        self.server_close()
