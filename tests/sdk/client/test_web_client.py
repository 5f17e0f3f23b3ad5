"""The clients as a web service uses them, on two pods of `holdfast up` with MessagePack results."""

import asyncio
import importlib.util
import os
import shutil
import subprocess
import sys
import tempfile

import pytest
from fastapi.testclient import TestClient

import holdfast
from tests.lib.stack import wait_until
from tests.sdk.cluster import PATIENCE, ROOT, node_tests, run
from tests.sdk.local import client_environment, local_client

pytestmark = pytest.mark.timeout(600)


@pytest.fixture(scope="module")
def stack(build, python_site):
    with tempfile.TemporaryDirectory(dir="/tmp") as folder, pytest.MonkeyPatch.context() as patch:
        os.chmod(folder, 0o755)  # PostgreSQL may run as another user
        shutil.copy(ROOT / "examples/web/app.py", folder)
        patch.chdir(folder)
        env = {name: value for name, value in os.environ.items() if not name.startswith("HOLDFAST_")}
        env |= {"PYTHONPATH": str(python_site), "PATH": os.path.dirname(sys.executable) + os.pathsep + env["PATH"]}
        sets = ["results.encoding=msgpack", "api.listen=127.0.0.1:0"]
        command = [f"{build}/cli/holdfast", "up", "app.py", "--pods", "2", *(f"--set={item}" for item in sets)]
        with subprocess.Popen(command, env=env) as up:
            try:
                wait_until(lambda: up.poll() is not None or os.path.exists(".holdfast/stack.json"), PATIENCE, "up")
                assert up.poll() is None
                yield folder
            finally:
                up.terminate()


@pytest.mark.full
def test_the_example_service(stack, monkeypatch):
    for name, value in client_environment().items():
        monkeypatch.setenv(name, value)
    spec = importlib.util.spec_from_file_location("web_example", f"{stack}/app.py")
    example = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(example)
    with TestClient(example.web) as http:
        assert http.put("/counts/a b", json={"text": "one two three"}).status_code == 202
        resent = example.client()._client.submit("count_words", {"text": "one two three"}, task_id="a b")
        assert resent.result(PATIENCE) == 3
        assert http.get("/counts/a b/result").json() == 3
        assert http.get("/counts/a b").json()["status"] == "succeeded"
        assert http.get("/counts/nobody").status_code == 404
        asyncio.run(example.client().close())


@pytest.mark.full
def test_lists_and_schedules(stack):
    with local_client(tenant_id="lists") as client:
        assert client.submit("count_words", {"text": "x"}, task_id="a/b", labels={"k": "v"}).result(PATIENCE) == 1
        assert client.task("a/b").result(PATIENCE) == 1
        assert [(r.task_id, r.labels) for r in client.list(status="succeeded")] == [("a/b", {"k": "v"})]
        client.set_schedule("yearly", "@yearly", "count_words", {"text": ""})
        client.change_schedule("yearly", "pause")
        assert [(s["name"], s["paused"]) for s in client.schedules()] == [("yearly", True)]
        with pytest.raises(holdfast.ApiError):
            client.set_schedule("bad", "never", "count_words")


@pytest.mark.full
def test_a_thousand_waits_share_one_reader(stack):
    async def wait():
        async with local_client(kind=holdfast.AsyncClient) as client:
            before = len(os.listdir("/proc/self/task"))
            tasks = [await client.submit("count_words", {"text": "x " * n}) for n in range(10)]
            waits = asyncio.gather(*(asyncio.wait_for(tasks[n % 10], PATIENCE) for n in range(1000)))
            assert await waits == list(range(10)) * 100
            assert len(os.listdir("/proc/self/task")) - before < 40

    asyncio.run(wait())


@pytest.mark.full
def test_a_client_survives_a_fork(stack, python_site):
    program = """
import os, sys, holdfast
client = holdfast.Client()
use = lambda: client.submit("count_words", {"text": "x"}).result(120)
use()
if os.fork() == 0:
    sys.exit(use() - 1)
assert os.wait()[1] == 0 and use() == 1
client.close()
"""
    run(sys.executable, "-c", program, env=os.environ | {"PYTHONPATH": str(python_site)})


@pytest.mark.full
def test_a_wait_for_an_unknown_task_ends(stack):
    with local_client() as client, pytest.raises(holdfast.TaskNotFound, match="nobody"):
        client.task("nobody").result()


@pytest.mark.full
@pytest.mark.parametrize("tests", ["up:", pytest.param("slow up:", marks=pytest.mark.full)])
def test_the_typescript_client(stack, node_project, tests):
    node_tests(node_project, tests, client_environment(), cwd=stack)
