"""examples/agent and its Vercel twin on real pods: approvals, Stop, a lost payment response, a deploy and a kill."""

import base64
import contextlib
import itertools
import json
import os
import random
import runpy
import shutil
import subprocess
import sys
import urllib.request
from http.server import ThreadingHTTPServer
from pathlib import Path
from unittest.mock import Mock

import pytest
from fastapi.testclient import TestClient

from holdfast import ApiError, streams
from holdfast.chat import ChatError, Chats
from tests.agents.local_stack import local_stack
from tests.agents.model_server import serving
from tests.lib.pod import Pod
from tests.lib.stack import free_port, wait_until
from tests.sdk.cluster import NODE_MODULES, PATIENCE, ROOT, run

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
        """Loses the response to the first payment, and every one while it is silent."""

        keys, extra, silent = [], {}, False

        def reply(self, status, body):
            if self.command == "POST":
                self.keys.append(self.headers["Idempotency-Key"])
            if self.command != "POST" or (len(self.keys) > 1 and not self.silent):
                super().reply(status, body | self.extra if self.command == "POST" else body)

    with serving(ThreadingHTTPServer(("127.0.0.1", 0), Forgetful)) as server:
        Forgetful.url = f"http://127.0.0.1:{server.server_port}"
        yield Forgetful


def billing(build, app, model, bank, settings=SHORT_TIMES, pods=2, **environment):
    environment |= {"BANK_URL": bank.url, "OPENAI_BASE_URL": model.url, "OPENAI_MODEL": "m", "OPENAI_API_KEY": "none"}
    return local_stack(f"{build}/cli/holdfast", app, *settings, pods=pods, **environment)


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


@contextlib.contextmanager
def web_server(stack, folder, python_site, language="python"):
    port = free_port()
    uvicorn = [sys.executable, "-m", "uvicorn", "web:web", f"--app-dir={folder}", "--host=127.0.0.1", f"--port={port}"]
    command = uvicorn if language == "python" else ["node", str(folder / "chat-server.mjs"), str(port)]
    web = Pod("web", f"{stack.folder}/web.log").launch(command, {"PYTHONPATH": str(python_site)}, cwd=stack.folder)
    try:
        wait_until(lambda: "running" in web.tail() or not web.alive(), 2 * PATIENCE, "the web server")
        yield f"http://127.0.0.1:{port}"
    finally:
        print(web.tail(), stack.logs())
        web.kill()


def drive(*command, **actions):
    """The program prints the name of each action in turn, and continues on a line of input."""
    with subprocess.Popen(["node", *command], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as user:
        try:
            for name, action in actions.items():
                assert user.stdout.readline() == f"{name}\n"
                action()
                print(file=user.stdin, flush=True)
            assert user.wait(4 * PATIENCE) == 0
        finally:
            user.terminate()


@pytest.mark.full_cases("typescript")
@pytest.mark.parametrize("language", ["python", "typescript"])
def test_use_chat(build, python_site, ai_project, model, bank, language, monkeypatch):
    for prompt in ("stop", "overtaken", "deny", "pay"):
        model.script(prompt, *TURNS, {"text": ANSWER, "faults": ["truncated"]})
    model.script("slow", {"text": ANSWER, "hold": True})
    model.script("broken", {"faults": [400], "text": "fixed"})
    model.script("hello", {"text": "hi"})
    model.script("doubt", TURNS[1])
    model.script("last", *TURNS[1:])
    model.aborted.clear()
    bank.extra["scan"] = "~" * 1_100_000
    app = EXAMPLE / "app.py" if language == "python" else ai_project / "billing.mjs"
    settings = ["tool.billing-pay_invoice.kind=worker", "tool.billing-pay_invoice.mask=/receipt"]
    settings += ["lease.ttl_ms=120000", "lease.heartbeat_timeout_ms=50000"]
    with (
        billing(build, app, model, bank, settings, pods=1, PYTHONPATH=python_site) as stack,
        web_server(stack, app.parent, python_site, language) as origin,
    ):
        drive(
            ai_project / "use-chat.mjs",
            origin,
            aborted=lambda: wait_until(lambda: "slow" in model.aborted, PATIENCE, "the end of the request"),
            restart=lambda: before_approval(stack, bank),
            outage=lambda: setattr(bank, "silent", True),
            recovery=lambda: setattr(bank, "silent", False),
        )
        check_runs(stack)
        statuses = stack.db.execute("SELECT status FROM holdfast.tool_operations ORDER BY created_at").fetchall()
        expected = ["cancelled", "cancelled", "failed_final", "succeeded", "prepared", "succeeded"]
        assert [status for (status,) in statuses] == expected
        assert len(bank.payments) == 2 and "R-1" in json.dumps(model.requests["last"])
        assert json.dumps(model.requests["last"]).count("~") == len(bank.extra["scan"])
        run_id = stack.client.status("support:demo.c").run_id
        assert "R-1" not in json.dumps(stack.client._api.request("runs", run_id))

        # Without user_approves, a browser's decision is ignored.
        chats, [call] = Chats(stack.client, "support"), stack.client.approvals(task_id="support:demo.c")
        metadata = {"turn": chats.messages("demo.c")[-1]["id"], "events": 0}
        parts = [{"approval": {"id": call.operation_id, "approved": True}}]
        stream = chats.send("demo.c", {"messages": [{"role": "assistant", "metadata": metadata, "parts": parts}]})
        stack.client.deny(call.operation_id, call.request_digest, reason="by staff")
        assert b"The call was denied." in b"".join(stream)
        assert chats.messages("demo.c")[-1]["metadata"]["status"] == "done"
        check_limits_and_losses(stack, chats, model, monkeypatch)


def check_runs(stack):
    """The failed turn is listed and counted, and only two runs have a copy of the history."""
    api = stack.client._api
    [group] = api.request("failures")["items"]
    assert (group["count"], group["not_retried"]) == (1, 0) and "scripted 400" in group["error"]["message"]
    with urllib.request.urlopen(f"http://127.0.0.1:{stack.facts['pods'][0]['admin_port']}/metrics") as metrics:
        assert b'holdfast_failed_links_total{handler="support"} 1\n' in metrics.read()
    listed = api.request("runs", query={"task": "support:demo.c", "continued": "false"})["items"]
    assert [run["status"] for run in listed] == ["running", "failed"]
    assert stack.one("SELECT count(*) FROM holdfast.run_data WHERE input::text LIKE '%overtaken%'") == 2


def check_limits_and_losses(stack, chats, model, monkeypatch):
    """A chat with a photo, whose reader gets no chunks, and whose task is cancelled and retried."""
    follow = streams.follow
    monkeypatch.setattr(streams, "follow", lambda *args: ([e for e in b if e.type != "chunk"] for b in follow(*args)))
    data = base64.b64encode(b"ABCABC" + random.Random(0).randbytes(1_500_000)).decode()  # like a photo, incompressible
    photo = {"type": "file", "mediaType": "image/png", "url": f"data:image/png;base64,{data}"}

    def send(id, *parts):
        message = {"id": id, "role": "user", "parts": [{"type": "text", "text": id}, *parts]}
        return b"".join(chats.send("big", {"messages": [message]}, context={"account": "demo"}))

    asked = model.script("photo", {"text": "a fine photo"})
    assert b"a fine photo" in send("photo", photo) and b"a fine photo" in send("photo", photo) and asked == [0]
    copies = """SELECT count(*) FROM (SELECT value FROM holdfast.input_parts
                                      UNION ALL SELECT entries::text FROM holdfast.run_journal
                                      UNION ALL SELECT input::text FROM holdfast.run_data) s
                WHERE value LIKE '%QUJDQUJD%'"""
    assert stack.one(copies) == 1  # besides the signal
    with pytest.raises(ChatError, match="too large"):
        send("another", *[photo] * 9)
    stack.client._api.request("tasks", "support:big", "cancel", body={"reason": "test"})
    with pytest.raises(ChatError, match="closed"):
        send("later")
    stack.client._api.request("tasks", "support:big", "retry", body={"reason": "test"})
    assert chats.messages("big")[0]["parts"][1] == photo
    model.script("later", {"text": "still here"})
    assert b"still here" in send("later")


def test_the_example_answers_an_api_error_with_503(monkeypatch, caplog):
    monkeypatch.setattr("holdfast.Client", Mock())
    monkeypatch.setattr(Chats, "__init__", Mock(return_value=None))
    monkeypatch.setattr(Chats, "messages", Mock(side_effect=ApiError("internal detail")))
    response = TestClient(runpy.run_path(str(EXAMPLE / "web.py"))["web"]).get("/api/chat/c")
    assert response.status_code == 503 and "internal" not in response.text and "internal detail" in caplog.text


def test_the_example_keeps_accounts_apart(monkeypatch):
    monkeypatch.setattr("holdfast.Client", Mock())
    chats = Mock(**{f"{method}.return_value": [] for method in ("send", "messages", "resume")})
    monkeypatch.setattr("holdfast.chat.Chats", Mock(return_value=chats))
    example = runpy.run_path(str(EXAMPLE / "web.py"))
    example["web"].dependency_overrides[example["signed_in"]] = lambda: "other"
    web = TestClient(example["web"])
    for id in ("c", "demo.c"):
        web.post("/api/chat", json={"id": id})
        web.post(f"/api/chat/{id}/stop/m")
        web.get(f"/api/chat/{id}")
        web.get(f"/api/chat/{id}/stream")
    assert [call.args[0] for call in chats.method_calls] == ["other.c"] * 4


@pytest.mark.full
def test_the_example_in_chromium(build, python_site, model, bank, tmp_path):
    asked, example = script(model), tmp_path / "agent"
    model.script("again", TURNS[1])
    model.script("instead", TURNS[1])
    shutil.copytree(EXAMPLE, example, ignore=shutil.ignore_patterns("node_modules"))
    bundle = json.loads((example / "package.json").read_text())["scripts"]["build"].split()
    modules = {"NODE_PATH": str(NODE_MODULES.parents[1] / "agents/node_modules")}
    run(NODE_MODULES / ".bin" / bundle[0], *bundle[1:], cwd=example, env=os.environ | modules)
    app = example / "app.py"
    (photo := tmp_path / "photo").write_bytes(random.Random(1).randbytes(3_000_000))
    with (
        billing(build, app, model, bank, PYTHONPATH=python_site) as stack,
        web_server(stack, example, python_site) as origin,
    ):

        def deploy():
            app.write_text(app.read_text().replace("You help a customer", "You assist a customer"))
            wait_until(lambda: "reloaded" in Path(stack.folder, "up.log").read_text(), 4 * PATIENCE, "the reload")

        actions = {"approval": deploy, "stalled": stack.kill_owner, "repeated": model.release}
        drive(
            Path(__file__).with_name("page.mjs"),
            origin,
            photo,
            stack.client._api._url.geturl(),
            **actions,
            paid=lambda: check_one_payment(stack, bank, asked),
        )
        last = json.dumps(model.requests["again"])
        assert "You assist" in last and ANSWER in last
        assert last.count(f"data:image/png;base64,{base64.b64encode(photo.read_bytes()).decode()}") == 1
        assert stack.client.approvals() == [] and len(bank.payments) == 1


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
