"""`holdfast up` on a real Kafka, with clients for its HTTP API and its CLI."""

import contextlib
import http.client
import json
import subprocess
import sys
import uuid
from pathlib import Path
from urllib.parse import quote, urlencode

import jsonschema

from tests.lib.pod import Pod
from tests.lib.remote_client import Remote
from tests.lib.stack import ROOT, wait_until

OPERATOR, VIEWER = "operator-token-0123456789", "viewer-token-0123456789"
SPEC = json.loads(Path(ROOT, "console/api/openapi.json").read_text())
OPERATIONS = {o["operationId"]: (m.upper(), p, o) for p, item in SPEC["paths"].items() for m, o in item.items()}
# The first step makes the decision in the input. Later steps and retried runs succeed.
HANDLER = """\
import json, sys
for line in sys.stdin:
    c = json.loads(line).get("context")
    if c:
        first = c["revision"] <= 1 and not c.get("woke_reason") and not c.get("prev_run_id")
        print(json.dumps(first and c["input"].get("decide") or {"decision": "succeed", "output": c["input"]}), flush=True)
"""
CONFIG = """\
[topics]
prefix = {name}.
partitions = 2
[ingest]
group = {name}
[lease]
ttl_ms = 2m
heartbeat_timeout_ms = 30s
[api]
listen = 127.0.0.1:0
hosts = console.example
operator_tokens = ops:{operator}
viewer_tokens = dashboard:{viewer}
[privacy]
mask = /card
[key.k1]
file = {folder}/key
[encryption]
write_key = k1
[handler.job]
kind = exec
command = {python} {folder}/handler.py
processes = 2
[tool.pay]
url = {url}/pay
allow_private = true
"""


def send(url, method, path, body=None, headers=None):
    with contextlib.closing(http.client.HTTPConnection(url.removeprefix("http://"), timeout=90)) as connection:
        connection.request(method, path, body, headers or {})
        response = connection.getresponse()
        response.text = response.read().decode()
        return response


class ApiStack:
    def __init__(self, program, facts, remote):
        self.program, self.remote = program, remote
        self.url, self.config, self.dsn = facts["console_url"], facts["config"], facts["admin_dsn"]
        self.facts = facts

    def send(self, method, path, body=None, token=OPERATOR, **headers):
        defaults = {"Content-Type": "application/json"} | ({"Authorization": f"Bearer {token}"} if token else {})
        return send(self.url, method, path, body, defaults | headers)

    def call(self, operation_id, key="", /, body=None, expect=200, token=OPERATOR, **query):
        """Calls an operation, and checks the response against the OpenAPI document."""
        method, path, operation = OPERATIONS[operation_id]
        path = "/".join(quote(key, safe="") if part.startswith("{") else part for part in path.split("/"))
        query = urlencode({k: v for k, v in query.items() if v is not None}, doseq=True)
        data = json.dumps({"reason": "testing"} | (body or {})) if method == "POST" else None
        response = self.send(method, f"{path}?{query}", data, token)
        assert response.status in (expect if isinstance(expect, tuple) else (expect,)), response.text
        described = operation["responses"].get(str(response.status), SPEC["components"]["responses"]["Problem"])
        schema = described["content"][response.getheader("Content-Type")]["schema"]
        value = json.loads(response.text)
        jsonschema.Draft202012Validator(schema | {"components": SPEC["components"]}).validate(value)
        return value

    def pages(self, operation_id, **query):
        items, cursor = [], None
        while True:
            page = self.call(operation_id, cursor=cursor, **query)
            items += page["items"]
            if not (cursor := page["next_cursor"]):
                return items

    def cli(self, *arguments, code=0, stdin=""):
        command = [self.program, *arguments, "-c", self.config]
        done = subprocess.run(command, input=stdin, capture_output=True, text=True, timeout=120, check=False)
        assert done.returncode == code, done.stdout + done.stderr
        return done

    def lines(self, *arguments, **options):
        return [json.loads(line) for line in self.cli(*arguments, "--json", **options).stdout.splitlines()]

    def submit_all(self, records):
        self.cli("submit", "-", stdin=json.dumps([{"handler": "job"} | record for record in records]))

    def submit(self, task, value=None, **fields):
        record = {"task_id": task, "handler": "job", "input": value or {}} | fields
        self.call("submitTask", body=record, expect=(201, 202))

    def await_run(self, task, state, tenant=None):
        """Returns the latest run once its status, or its reason for waiting, is `state`."""

        def reached():
            runs = self.call("getTask", task, expect=(200, 404), tenant=tenant).get("runs")
            return runs and state in (runs[0]["status"], (runs[0]["waiting"] or {}).get("reason")) and runs[0]

        return wait_until(reached, 60, f"{task} is {state}")

    @contextlib.contextmanager
    def serve(self, *settings):
        """Runs another `holdfast serve` on this stack, and yields its URL."""
        command = [self.program, "serve", "-c", self.config, *(f"--set={s}" for s in settings)]
        with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
            try:
                yield process.stdout.readline().split()[-1]
            finally:
                process.terminate()
            assert process.wait(60) == 0


@contextlib.contextmanager
def running_stack(build, kafka, folder, *settings):
    """Uses the embedded broker if `kafka` is None."""
    program, facts = str(Path(build, "cli/holdfast")), folder / "stack/stack.json"
    with contextlib.closing(Remote()) as remote:
        (folder / "handler.py").write_text(HANDLER)
        (folder / "key").write_text("ab" * 32)
        (folder / "key").chmod(0o600)
        (folder / "conf").write_text(
            CONFIG.format(
                name=f"api{uuid.uuid4().hex[:8]}",
                operator=OPERATOR,
                viewer=VIEWER,
                folder=folder,
                python=sys.executable,
                url=remote.url,
            )
        )
        up = Pod("up", folder / "up.log")
        options = [f"--set={s}" for s in settings] + (["--broker", kafka.bootstrap] if kafka else [])
        up.launch([program, "up", "-c", folder / "conf", "--dir", facts.parent, *options])
        try:
            wait_until(lambda: "Ctrl-C" in up.log.read_text() or not up.alive(), 180, "the stack is up")
            assert up.alive(), up.tail()
            stack = ApiStack(program, json.loads(facts.read_text()), remote)
            assert stack.url in up.log.read_text()
            stack.cli("submit", "--task", "warm-up", "--handler", "job", "--input", '{"account": 0}', "--wait")
            yield stack
        finally:
            up.process.terminate()
            assert up.wait(90) == 0, up.tail()
