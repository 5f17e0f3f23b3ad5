"""The pod's CPU time for an HTTPS call on a new connection, with one trusted authority and with the system's as well."""

import json
import ssl
import statistics
import subprocess
import tempfile
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

import psycopg
import tool_calls
import usage
from deployment import Deployment, execute

SYSTEM_BUNDLE = Path("/etc/ssl/certs/ca-certificates.crt")
CALLS = 300  # registered at once, for a tool with the default options
MOST_RATIO = 1.5
LIMIT_S = 40


class Answer(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        self.rfile.read(int(self.headers["Content-Length"]))
        self.wfile.write(b"HTTP/1.1 200 OK\r\nContent-Type: application/json\r\nContent-Length: 2\r\n\r\n{}")


class Server(ThreadingHTTPServer):
    request_queue_size = CALLS

    def __init__(self, folder: Path) -> None:
        super().__init__(("127.0.0.1", 0), Answer)
        command = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout key.pem -out one.pem"
        command += " -days 2 -subj /CN=service -addext subjectAltName=IP:127.0.0.1"
        subprocess.run(command.split(), cwd=folder, check=True, capture_output=True)
        (folder / "system.pem").write_text(SYSTEM_BUNDLE.read_text() + (folder / "one.pem").read_text())
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(folder / "one.pem", folder / "key.pem")
        self.socket = context.wrap_socket(self.socket, server_side=True, do_handshake_on_connect=False)
        threading.Thread(target=self.serve_forever, daemon=True).start()


def burst(holdfast: str, bootstrap: str, dsn: str, port: int, ca_file: Path) -> tuple[float, int]:
    """Returns the milliseconds of CPU for a call, and the number of attempts that did not succeed."""
    tool = {"url": f"https://127.0.0.1:{port}/", "allow_private": "true", "ca_file": ca_file}
    settings: dict[str, object] = {f"tool.pay.{name}": value for name, value in tool.items()}
    settings |= {"pool.enabled": "false", "ingest.enabled": "false", "relay.enabled": "false", "admin.listen": ""}
    settings |= {"topics.partitions": "2", "topics.replication_factor": "1"}
    site = Deployment(holdfast, dsn, bootstrap, settings)
    execute(site.argv("topics", "apply"))
    log = ca_file.with_suffix(".log")
    deadline = time.monotonic() + LIMIT_S
    count = "SELECT count(*) FROM holdfast.tool_operations WHERE status = 'succeeded' OR attempts > attempts_not_sent"
    count += " AND status = 'unknown'"
    with site.running(log) as pod, psycopg.connect(dsn, autocommit=True) as connection:

        def one(query: str) -> int:
            return int(connection.execute(query).fetchall()[0][0])

        while "pod.running" not in log.read_text() and time.monotonic() < deadline:
            time.sleep(0.1)
        before = usage.cpu_seconds({"pod": [pod.pid]})["pod"]
        tool_calls.register(dsn, CALLS, {"declared": True, "capability": "none"})
        while one(count) < CALLS:
            if time.monotonic() > deadline:
                raise RuntimeError(f"the calls did not end: {log.read_text()[-2000:]}")
            time.sleep(0.2)
        seconds = usage.cpu_seconds({"pod": [pod.pid]})["pod"] - before
        failed = one("SELECT sum(attempts - (status = 'succeeded')::int) FROM holdfast.tool_operations")
    return 1000 * seconds / CALLS, failed


def measure(holdfast: str, stack: Any, new_database: Any, repetitions: int) -> int:
    costs: dict[str, list[float]] = {"one": [], "system": []}
    failed = 0
    with tempfile.TemporaryDirectory() as name, Server(Path(name)) as server:
        for _ in range(repetitions):
            for store, measured in costs.items():
                dsn, ca_file = new_database(stack.pg, "product"), Path(name, f"{store}.pem")
                ms, failures = burst(holdfast, stack.kafka.bootstrap, dsn, server.server_port, ca_file)
                measured.append(ms)
                failed += failures
        server.shutdown()
    one, system = (statistics.median(measured) for measured in costs.values())
    result = {
        "ratio": round(system / one, 2),
        "bar": MOST_RATIO,
        "one_ms": round(one, 2),
        "system_ms": round(system, 2),
    }
    print(json.dumps({"name": "tool-calls https", **result, "failed_attempts": failed}), flush=True)
    return 0 if system <= MOST_RATIO * one and failed == 0 else 1
