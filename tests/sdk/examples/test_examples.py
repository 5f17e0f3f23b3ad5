"""The examples survive SIGKILL and SIGSTOP. Each case injects its fault at every step of one run."""

import contextlib
import json
import os
import runpy
import signal
import sqlite3
import sys
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import pytest

from tests.lib.pod import Pod
from tests.lib.stack import free_port, wait_until
from tests.sdk import languages
from tests.sdk.cluster import APPS, PATIENCE, ROOT, python_worker, run, with_worker, worker_pid

pytestmark = pytest.mark.timeout(900)
EXAMPLES = ROOT / "examples"
# The agent is a model loop without a framework, as programs for release 0.2.0 have it.
FOLDERS = {"agent": APPS / "agent_loop", "orders": EXAMPLES / "orders"}
# "remote": the pod, while a service handles a request. "worker": only the worker process, at the same moment.
POINTS = (
    "commit.before_write",
    "commit.after_write",
    "dispatch.after_claim",
    "dispatch.after_response_before_record",
    "remote",
    "worker",
)
ORDERS = ("orders", "orders-go", "orders-java")  # "orders-LANGUAGE" is the application "orders" of that language
# A pod behaves alike at its failpoints whatever the language, so Go and Java get only the faults during their own code.
CASES = [
    (example, point, how)
    for example in ("agent", *ORDERS)
    for point in (("remote", "worker") if "-" in example else POINTS)
    for how in ("SIGKILL", "SIGSTOP")
]
SHORT_TIMES = {"lease.ttl_ms": 3100, "lease.heartbeat_timeout_ms": 1000, "dispatch.claim_ttl_ms": 3000}


class Services(BaseHTTPRequestHandler):
    """The shop, and a model that asks for one ticket and then answers."""

    def do_POST(self):
        world = self.server.world
        body = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        with world.lock:
            if self.path == "/chat/completions":
                request, status, response = (
                    len(body["messages"]),
                    200,
                    {"choices": [{"message": world.answer(body["messages"])}]},
                )
            else:
                request = self.path
                status, response = world.shop.handle(self.path, self.headers["Idempotency-Key"], body)
            if world.point in ("remote", "worker") and request not in world.requests:
                world.inject()
            world.requests.append(request)
        with contextlib.suppress(ConnectionError):
            self.send_response(status)
            self.end_headers()
            self.wfile.write(json.dumps(response).encode())


class World:
    def __init__(self, cluster, point, how, flags):
        self.cluster, self.point, self.how, self.flags = cluster, point, getattr(signal, how), flags
        self.shop = runpy.run_path(EXAMPLES / "orders/shop.py")["Shop"]()
        self.lock = threading.Lock()
        self.requests, self.asked_again, self.frozen = [], [], []
        self.pod, self.faults, self.hits = None, 0, 0

    def answer(self, messages):
        entry = json.dumps([{"type": "done", "name": f"model:{len(messages) // 2}"}])
        if self.cluster.db.one("SELECT count(*) FROM @schema@.run_journal WHERE entries @> %s::jsonb", entry):
            self.asked_again.append(entry)
        if messages[-1]["role"] == "tool":
            return {"role": "assistant", "content": "filed " + messages[-1]["content"]}
        function = {"name": "create_ticket", "arguments": json.dumps({"title": f"request {len(self.requests)}"})}
        return {
            "role": "assistant",
            "content": None,
            "tool_calls": [{"id": "c1", "type": "function", "function": function}],
        }

    def inject(self):
        self.faults += 1
        if self.point == "worker":
            os.kill(worker_pid(self.pod), self.how)
            return
        self.pod.kill() if self.how == signal.SIGKILL else self.pod.freeze()
        self.thaw()
        self.frozen.append(self.pod)
        self.pod = None

    def thaw(self):
        """Lets replaced pods attempt their stale writes and leave."""
        while self.frozen:
            pod = self.frozen.pop()
            pod.signal(signal.SIGTERM)
            pod.signal(signal.SIGCONT)
            if self.how == signal.SIGSTOP:
                pod.await_events("pod.signal", PATIENCE)

    def ended(self):
        with self.lock:
            if self.pod is None:
                self.pod = self.cluster.start(flags=self.flags, stop_at=self.point)
            assert self.pod.alive(), self.pod.tail()
            if "T (stopped)" in Path(f"/proc/{self.pod.process.pid}/status").read_text():
                self.hits += 1
                # Elsewhere the successor repeats the interrupted work, and must get past it once.
                if self.point == "commit.after_write" or self.hits % 2:
                    self.inject()
                else:
                    Path(self.pod.stops, f"{self.point}.stop").touch()
                    self.pod.signal(signal.SIGCONT)
            return self.cluster.run_status("t").status not in ("pending", "running")


@pytest.fixture(scope="module")
def tickets(tmp_path_factory):
    folder, port = tmp_path_factory.mktemp("tickets"), free_port()
    server = Pod("tickets", folder / "log").launch(
        [sys.executable, FOLDERS["agent"] / "tickets.py", str(port)], cwd=folder
    )
    try:
        wait_until(lambda: "Uvicorn running" in server.tail(), PATIENCE, "the MCP server")
        yield f"http://127.0.0.1:{port}/mcp", folder / "tickets.db"
    finally:
        server.kill()


@pytest.fixture
def world(new_site, request, example, point, how, tmp_path):
    with ThreadingHTTPServer(("127.0.0.1", 0), Services) as server:
        url = f"http://127.0.0.1:{server.server_port}"
        if language := example.partition("-")[2]:
            worker = languages.worker(request, language, "orders")
        else:
            worker = python_worker(request.getfixturevalue("python_site"), FOLDERS[example] / "app.py")
        worker = f"SHOP_URL={url} OPENAI_BASE_URL={url} OPENAI_MODEL=test {worker}"
        cluster = new_site(tmp_path, with_worker, worker)
        cluster.settings |= SHORT_TIMES | {"ingest.enabled": "false", "relay.enabled": "false", "sweep.ttl_ms": 1000}
        if point == "worker" and how == "SIGSTOP":
            cluster.settings["worker.app.heartbeat_timeout_ms"] = 1500
        if example == "agent":
            cluster.settings |= {
                "tool.create_ticket.url": request.getfixturevalue("tickets")[0],
                "tool.create_ticket.timeout_ms": 2000,
                "tool.create_ticket.connect_timeout_ms": 2000,
            }
        for tool in ("charge", "ship", "refund") if example in ORDERS else ():
            cluster.settings |= {f"tool.{tool}.kind": "worker", f"tool.{tool}.timeout_ms": 2000}
        server.world = World(
            cluster, point, how, ["--config", FOLDERS["agent"] / "holdfast.conf"] if example == "agent" else []
        )
        threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True).start()
        yield server.world
        server.shutdown()
        cluster.client.close()
        cluster.close()


def marked(case):
    language = case[0].partition("-")[2]
    return pytest.param(*case, marks=[getattr(pytest.mark, language)] if language else [])


@pytest.mark.full
@pytest.mark.parametrize(("example", "point", "how"), [marked(case) for case in CASES])
def test_each_effect_happens_once(request, world, example, point):
    db = world.cluster.db
    if example == "agent":
        tickets = request.getfixturevalue("tickets")
        tickets[1].unlink(missing_ok=True)
        db.submit({"task": "t", "handler": "support", "input": {"text": "help"}, "max_attempts": 100})
        asked = "SELECT count(*) FROM @schema@.outbox_events WHERE type = 'approval.requested'"
        wait_until(lambda: world.ended() or db.one(asked), 4 * PATIENCE, "the request for approval")
        assert not tickets[1].exists()
        run(
            *world.cluster.command(
                "signal",
                "t",
                "approve:0.0",
                "--payload",
                "true",
                *world.flags,
                settings={"postgres.dsn": world.cluster.pod_dsn.replace("pod@", "postgres@")},
            )
        )
    else:
        db.submit(
            {
                "task": "t",
                "handler": "checkout",
                "input": {"card": "tok", "cents": 5, "country": "AQ"},
                "max_attempts": 100,
            }
        )
    wait_until(world.ended, 4 * PATIENCE, "the end of the run")
    world.thaw()
    for pod in world.cluster.pods:
        if pod is not world.pod:
            pod.wait(PATIENCE)
    output = db.one("SELECT coalesce(output, failure) FROM @schema@.run_data")
    if example == "agent":
        [approval] = db.sql("SELECT body FROM @schema@.outbox_events WHERE type = 'approval.requested'")
        with contextlib.closing(sqlite3.connect(tickets[1])) as stored:
            assert stored.execute("SELECT id, title FROM tickets").fetchall() == [(1, approval.body["title"])]
        assert output.startswith("filed ") and '"id": 1' in output
        assert world.asked_again == []
        assert world.faults >= (1 if point.startswith("dispatch") else 2)
    else:
        assert output == {"payment": "charge-1", "refund": "refund-2"}
        assert world.shop.effects == ["/charges", "/refunds"]
        assert world.faults >= 2
