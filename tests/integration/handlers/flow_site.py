"""The tools, topics and pods on which the programs of flow_programs.py run."""

import collections
import http.server
import json
import threading
import time
from pathlib import Path

from confluent_kafka.admin import NewTopic

from tests.lib import c_tools
from tests.lib.stack import HOST

SHORT_LEASE = "[lease]\nttl_ms = 6500\nheartbeat_ms = 1000\nheartbeat_timeout_ms = 2000\n"


class Service(http.server.ThreadingHTTPServer):
    """The tools `act` and `undo`. It answers each idempotency key once, and numbers the effects."""

    request_queue_size = 128

    def __init__(self):
        self.lock, self.answers, self.serial = threading.Lock(), {}, 0
        self.standing = collections.defaultdict(list)  # by task and name
        self.repaired, self.undone, self.surplus_undos = set(), set(), []
        service = self

        class Handler(http.server.BaseHTTPRequestHandler):
            def do_POST(self):
                request = json.loads(self.rfile.read(int(self.headers["content-length"])))
                if request["outcome"] == "slow":
                    time.sleep(0.2)
                status, body = service.answer(self.path, self.headers["idempotency-key"], request)
                self.send_response(status)
                self.send_header("content-length", str(len(body)))
                # Without it, a refusal that follows a lost response leaves the call unknown.
                self.send_header("idempotent-replayed", "true")
                self.end_headers()
                self.wfile.write(body.encode())

            def log_message(self, *_):
                pass

        super().__init__((HOST, 0), Handler)

    def handle_error(self, *_):
        """A killed pod resets its connections."""

    def answer(self, path, key, request):
        with self.lock:
            if key not in self.answers:
                self.answers[key] = self.act(path, request)
            return self.answers[key]

    def act(self, path, request):
        root, effects = request["task"].split("+")[0], self.standing[request["task"], request["name"]]
        if path == "/undo":
            self.undone.add(root)
            if not effects:
                self.surplus_undos.append(request)
            del effects[-1:]
            return 200, "{}"
        if request["outcome"] == "refused" or (request["outcome"] == "fails" and root not in self.repaired):
            return 400, "{}"
        self.serial += 1
        effects.append(self.serial)
        return 200, json.dumps({"effect": self.serial})


def prepare(site, service):
    threading.Thread(target=service.serve_forever, daemon=True).start()
    site.cleanup.callback(service.shutdown)
    site.build = Path(site.build).resolve()
    Path(site.folder, "steps").touch()
    site.create_topics("news")
    state = NewTopic(site.topic("relay." + site.topic("news")), 1, 1, config={"cleanup.policy": "compact"})
    site.admin.create_topics([state])[state.topic].result(60)


def function_tools(site, url):
    text, site.environment = "", site.environment | {"FLOW_SERVICE": url}
    for form in c_tools.FORMS:
        urls = {f"{tool}_{form}": (f"{url}/{tool}",) for tool in ("act", "undo")}
        site.environment |= c_tools.environment(form, urls)
        text += c_tools.worker_section(site.build, form)
        for name in urls:
            text += f"[tool.{name}]\nkind = worker\ncapability = idempotency_key\nretention_ms = 24h\n"
            text += "timeout_ms = 3000\nreplays_errors = true\n"
    return text


def configuration(site, service, lease=SHORT_LEASE, functions=False):
    """With `functions`, the service is called by tools in C, and this sets the pods' environment for them."""
    text = f"[ingest]\nenabled = false\n[publish]\ntopics = {site.topic('news')}\n[pool]\nundo_delay_ms = 0\n"
    text += lease
    text += "[dispatch]\nclaim_ttl_ms = 6000\nretry_ms = 100\n[sweep]\ninterval_ms = 200\n"
    common = "retry_ms = 100\nretry_max_ms = 1000"
    text += f"[handler.plugin]\n{common}\nkind = plugin\nlibrary = {site.build}/tests/libflow_plugin.so\n"
    text += f"[handler.program]\n{common}\nkind = exec\nprocesses = 1\n"
    text += f"command = {site.build}/tests/flow_program\nenv = FLOW_RELEASE FLOW_STEPS FLOW_TOPIC FLOW_SERVICE\n"
    if functions:
        return text + function_tools(site, f"http://{HOST}:{service.server_port}")
    for tool in "act", "undo":
        text += f"[tool.{tool}]\nkind = http\nurl = http://{HOST}:{service.server_port}/{tool}\n"
        text += "allow_private = true\ncapability = idempotency_key\nretention_ms = 24h\ntimeout_ms = 3000\n"
        text += "connect_timeout_ms = 2000\nreplays_errors = true\nreplayed_header = Idempotent-Replayed\n"
    return text


def deploy(site, text, release):
    environment = {"FLOW_RELEASE": release, "FLOW_STEPS": f"{site.folder}/steps", "FLOW_TOPIC": site.topic("news")}
    pod = site.start_pod(text, **environment)
    since = site.db.one("SELECT now()")
    site.until(f"EXISTS (SELECT FROM @schema@.pod_reports WHERE seen_at > '{since}' AND expires_at > now())")
    return pod


def published(site):
    """Counts the messages by key. It needs a running pod."""
    site.until("NOT EXISTS (SELECT FROM @schema@.outbox_events)")
    return collections.Counter(record.key().decode() for record in site.read("news", 0, settle=True))


def release_rollbacks(site):
    """Acts as an operator who lets every blocked rollback go on."""
    for row in site.db.sql("SELECT run_id FROM @schema@.blocked_rollbacks"):
        site.cli("rollback", str(row.run_id), "--reason", "test", dsn=site.boss_dsn)
