"""`holdfast up APP` in a folder that has nothing but the application."""

import contextlib
import json
import os
import signal
import sys
import tempfile
from pathlib import Path

import pytest

import holdfast
from tests.lib.pod import Pod
from tests.lib.stack import wait_until
from tests.sdk.cluster import PATIENCE, run

pytestmark = pytest.mark.timeout(600)
PYTHON = """
import os, holdfast
app = holdfast.App()

@app.task
async def ask(ctx):
    print("asked", os.environ["WHO"])
    return "old " + await ctx.signal("answer")
"""
TYPESCRIPT = """
import { App } from "holdfast-sdk";
const app = new App();
app.task("double", (ctx, input: { n: number }) => ctx.step("multiply", () => 2 * input.n));
app.serve();
"""
CLIENT = """
import { Client } from "holdfast-sdk";
const client = new Client();
console.log(await (await client.submit("double", { n: 21 })).result({ timeout: "120s" }));
await client.close();
"""


@pytest.fixture
def project(monkeypatch):
    with tempfile.TemporaryDirectory() as folder:
        os.chmod(folder, 0o755)  # under root, PostgreSQL runs as another user
        monkeypatch.chdir(folder)
        yield Path(folder)


def await_output(process, text):
    wait_until(lambda: text in process.log.read_text() or not process.alive(), PATIENCE, text)
    assert process.alive(), process.tail()


@contextlib.contextmanager
def up(build, app, **environment):
    process = Pod("up", Path("up.log"))
    process.log.unlink(missing_ok=True)
    process.launch([f"{build}/cli/holdfast-test", "up", app], environment)
    try:
        await_output(process, "Ctrl-C")
        yield process
    finally:
        process.signal(signal.SIGINT)
        assert process.wait(PATIENCE) == 0, process.tail()


def edit(path, text):
    """Replaces the file atomically, so that a reload never finds it empty."""
    draft = path.with_suffix(".part")
    draft.write_text(text)
    draft.replace(path)


def addresses():
    stack = json.loads(Path(".holdfast/stack.json").read_text())
    return {"kafka": stack["bootstrap"], "postgres": stack["admin_dsn"], "p1": stack["pods"][0]["admin_port"]}


def test_a_python_app_reloads_and_keeps_its_runs_and_ports(build, project, python_site):
    app = project / "my app.py"
    app.write_text(PYTHON)
    environment = {
        "PYTHONPATH": str(python_site),
        "PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}",
        "WHO": "Ada",
    }
    with up(build, app.name, **environment) as process, holdfast.Client() as client:
        before = addresses()
        client.submit("ask", task_id="t")
        await_output(process, "app | [t] asked Ada")
        edit(app, "def broken(")
        await_output(process, "waiting for the next edit")
        await_output(process, "SyntaxError")
        edit(app, PYTHON.replace("old ", "new ") + "app.task('added')(lambda ctx: 1)\n")
        await_output(process, "reloaded")
        assert client.submit("added").result(PATIENCE) == 1
    with up(build, app.name, **environment) as process, holdfast.Client() as client:
        # Another test's connection can take a port between the two starts.
        moved = [name for name, address in addresses().items() if address != before[name]]
        assert len(moved) <= 1 and all(f"{name} gets another" in process.log.read_text() for name in moved)
        client.signal("t", "answer", "yes")
        assert client.task("t").result(PATIENCE) == "new yes"


def test_a_typescript_app_and_client(build, project, node_project):
    (project / "node_modules").symlink_to(node_project / "node_modules")
    (project / "app.ts").write_text(TYPESCRIPT)
    (project / "client.mjs").write_text(CLIENT)
    with up(build, "app.ts"):
        assert run("node", "client.mjs") == "42\n"
