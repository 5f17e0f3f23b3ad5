"""examples/agent and its Vercel twin on real pods: an approval, a lost payment response and a kill in mid-stream."""

import itertools
import runpy
import subprocess
import sys
from http.server import ThreadingHTTPServer
from pathlib import Path

import pytest

from tests.agents.local_stack import local_stack
from tests.agents.model_server import serving
from tests.lib.pod import Pod
from tests.lib.stack import free_port, wait_until
from tests.sdk.cluster import PATIENCE, ROOT

pytestmark = pytest.mark.timeout(1200)
EXAMPLE = ROOT / "examples/agent"
ANSWER = "Paid <mark>17</mark> in full, thank you."
TURNS = [
    {"text": "Let me look.", "calls": [["call_0", "list_invoices", {}]]},
    {"text": "I will pay it.", "calls": [["call_0", "pay_invoice", {"invoice": 17, "cents": 4200}]]},
]
SHORT_TIMES = ["lease.ttl_ms=8000", "lease.heartbeat_ms=500", "lease.heartbeat_timeout_ms=3000"]


@pytest.fixture
def bank():
    class Forgetful(runpy.run_path(EXAMPLE / "bank.py")["Bank"]):
        """Loses the response to the first payment."""

        keys = []

        def reply(self, status, body):
            if self.command == "POST":
                self.keys.append(self.headers["Idempotency-Key"])
            if self.command != "POST" or len(self.keys) > 1:
                super().reply(status, body)

    with serving(ThreadingHTTPServer(("127.0.0.1", 0), Forgetful)) as server:
        Forgetful.url = f"http://127.0.0.1:{server.server_port}"
        yield Forgetful


def billing(build, app, model, bank, **environment):
    environment |= {"BANK_URL": bank.url, "OPENAI_BASE_URL": model.url, "OPENAI_MODEL": "m", "OPENAI_API_KEY": "none"}
    return local_stack(f"{build}/cli/holdfast", app, *SHORT_TIMES, pods=2, **environment)


def script(model):
    model.script("deny", *TURNS)
    return model.script("pay", *TURNS, {"text": ANSWER, "hold": True})


def check_one_payment(stack, bank, asked):
    assert len(bank.payments) == 1 and len(bank.keys) >= 2 and len(set(bank.keys)) == 1
    # A turn begins only when the one before is recorded. On a slow machine, an unrecorded one may be repeated.
    assert asked == sorted(asked) and asked.count(2) >= 2
    calls = stack.db.execute("SELECT step_id, tool_name, status FROM holdfast.tool_operations ORDER BY created_at")
    assert calls.fetchall() == [("call_0", "billing-pay_invoice", status) for status in ("failed_final", "succeeded")]
    assert stack.one("SELECT result->>'receipt' FROM holdfast.tool_operations WHERE status = 'succeeded'") == "R-1"


@pytest.mark.full
def test_the_example_in_chromium(build, python_site, model, bank):
    asked, port = script(model), free_port()
    with billing(build, EXAMPLE / "app.py", model, bank, PYTHONPATH=python_site) as stack:
        serve = [
            sys.executable,
            "-m",
            "uvicorn",
            "web:web",
            f"--app-dir={EXAMPLE}",
            "--host=127.0.0.1",
            f"--port={port}",
        ]
        web = Pod("web", f"{stack.folder}/web.log").launch(serve, {"PYTHONPATH": str(python_site)}, cwd=stack.folder)
        try:
            wait_until(lambda: "Uvicorn running" in web.tail(), PATIENCE, "the web server")
            command = ["node", Path(__file__).with_name("page.mjs"), f"http://127.0.0.1:{port}"]
            with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as page:
                try:
                    for point, fault in (
                        ("approval", lambda: before_approval(stack, bank)),
                        ("stalled", stack.kill_owner),
                        ("repeated", model.release),
                    ):
                        assert page.stdout.readline() == f"{point}\n", web.tail()
                        fault()
                        print(file=page.stdin, flush=True)
                    assert page.wait(4 * PATIENCE) == 0, web.tail()
                finally:
                    page.terminate()
        finally:
            web.kill()
        check_one_payment(stack, bank, asked)


def before_approval(stack, bank):
    """The payment will be made by a process that has never seen the run."""
    assert bank.keys == []
    stack.kill_workers()


@pytest.mark.full
def test_the_vercel_adapter(build, ai_project, model, bank):
    asked = script(model)
    with billing(build, ai_project / "billing.mjs", model, bank) as stack:
        client = stack.client

        def ask(text):
            task = client.submit("chat", {"text": text}, task_id=text)
            [pending] = wait_until(lambda: client.approvals(task_id=text), PATIENCE, "the request for approval")
            assert pending.request["arguments"] == {"invoice": 17, "cents": 4200}
            return task, (pending.operation_id, pending.request_digest)

        task, pending = ask("deny")
        client.deny(*pending, reason="too much")
        assert "denied and not executed: too much" in task.result(PATIENCE)

        task, pending = ask("pay")
        before_approval(stack, bank)
        client.approve(*pending)
        shown, faults = {}, itertools.chain([stack.kill_owner], itertools.repeat(model.release))
        for event in client.stream("pay"):
            if event.type == "reset":
                shown[event.step] = ""
            elif event.type == "chunk":
                shown[event.step] = shown.get(event.step, "") + event.data["text"]
                if shown[event.step] == "Paid <mark>17</mark> in ":
                    next(faults)()
        assert list(shown.values()) == ["Let me look.", "I will pay it.", ANSWER]
        assert task.result(PATIENCE) == ANSWER
        check_one_payment(stack, bank, asked)
