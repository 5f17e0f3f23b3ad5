"""Both clients with an API token, on `holdfast up --broker` with a results topic that takes only small records."""

import json
import os
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

import pytest

import holdfast
from tests.lib.stack import wait_until
from tests.sdk.cluster import APPS, PATIENCE, node_tests
from tests.sdk.local import client_environment, local_client

pytestmark = [pytest.mark.full, pytest.mark.timeout(600)]
TOKEN = "client-token-0123456789"


@pytest.fixture(scope="module")
def stack(build, kafka, python_site):
    with tempfile.TemporaryDirectory(dir="/tmp") as folder, pytest.MonkeyPatch.context() as patch:
        os.chmod(folder, 0o755)  # PostgreSQL may run as another user
        shutil.copy(APPS / "clients.py", folder)
        patch.chdir(folder)
        env = {name: value for name, value in os.environ.items() if not name.startswith("HOLDFAST_")}
        env |= {"PYTHONPATH": str(python_site), "PATH": os.path.dirname(sys.executable) + os.pathsep + env["PATH"]}
        sets = ["api.listen=127.0.0.1:0", f"api.operator_tokens=web:{TOKEN}", "topics.prefix=api."]
        sets.append("topics.settings=results:max.message.bytes=200000")
        command = [f"{build}/cli/holdfast", "up", "clients.py", "--pods", "1", "--broker", kafka.bootstrap]
        with subprocess.Popen([*command, *(f"--set={item}" for item in sets)], env=env) as up:
            try:
                wait_until(lambda: up.poll() is not None or os.path.exists(".holdfast/stack.json"), PATIENCE, "up")
                assert json.loads(Path(".holdfast/stack.json").read_text())["console_url"]
                yield folder
            finally:
                up.terminate()


def test_the_python_client(stack):
    with local_client(token=TOKEN) as client, local_client(token="wrong") as stranger:
        large = client.submit("large")
        assert large.result(PATIENCE) == "x" * 700_000
        with pytest.raises(holdfast.ResultGone, match="too large for Kafka"):
            stranger.task(large.task_id).result(PATIENCE)
        with pytest.raises(holdfast.ApiError) as refusal:
            stranger.list()
        assert refusal.value.status == 401

        doubtful = client.submit("echo", {"text": "[masked]"})
        assert doubtful.result(PATIENCE) == client.task(doubtful.task_id).result(PATIENCE) == {"text": "[masked]"}


def test_the_typescript_client(stack, node_project):
    node_tests(node_project, "token:", client_environment() | {"HOLDFAST_CLIENT_TOKEN": TOKEN}, cwd=stack)
