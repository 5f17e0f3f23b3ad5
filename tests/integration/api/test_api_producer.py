"""The API keeps its Kafka producer. Opening one for each submission took half a second."""

import json
import subprocess
from pathlib import Path

from tests.lib.api_stack import OPERATOR, send


def kafka_clients(pid):
    """The IDs of the threads of which librdkafka starts one for each client."""
    return {task.name for task in Path(f"/proc/{pid}/task").iterdir() if thread_name(task) == "rdk:main"}


def thread_name(task):
    try:
        return (task / "comm").read_text().strip()
    except OSError:  # the thread of an HTTP connection has ended
        return ""


def test_submissions_share_one_producer(stack):
    headers = {"Content-Type": "application/json", "Authorization": f"Bearer {OPERATOR}"}
    settings = "api.listen=127.0.0.1:0", "api.viewer_tokens=", "api.sessions=1"
    command = [stack.program, "serve", "-c", stack.config, *(f"--set={setting}" for setting in settings)]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as server:
        try:
            url = server.stdout.readline().split()[-1]
            clients = []
            for task in "abc":
                record = json.dumps({"task_id": task, "handler": "job", "input": {}})
                assert send(url, "POST", "/api/v1/tasks", record, headers).status in (201, 202)
                clients.append(kafka_clients(server.pid))
                stack.await_run(task, "succeeded")
        finally:
            server.terminate()
        assert server.wait(60) == 0
    assert len(clients[0]) == 1
    assert clients == [clients[0]] * 3
