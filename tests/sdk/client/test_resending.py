"""A client waits for the run that its retry created, warns about a duplicate, and takes no other input's result."""

import contextlib
import os
import signal
import subprocess
import sys

import pytest

from tests.sdk.cluster import API_ACCESS, API_TOKEN, APPS, PATIENCE, python_worker, with_worker
from tests.sdk.languages import PYTHON_BY_DEFAULT, command

pytestmark = pytest.mark.timeout(600)


@pytest.mark.parametrize("language", PYTHON_BY_DEFAULT)
def test_a_retry_before_the_failure_is_published(language, request, new_site, python_site, tmp_path):
    program = [sys.executable, APPS / "resender.py"] if language == "python" else command(request, language, "resender")
    with contextlib.ExitStack() as stack:

        def start(words, **options):
            process = stack.enter_context(subprocess.Popen(words, stdout=subprocess.PIPE, text=True, **options))
            stack.callback(process.terminate)
            return process

        site = stack.enter_context(new_site(tmp_path, with_worker, python_worker(python_site, APPS / "resender.py")))
        pod = site.start({"relay.enabled": "false"})
        site.client.submit("second_time", task_id="t")
        site.await_run("t", "failed", PATIENCE)
        site.client.submit("second_time", {"n": 1}, task_id="u")
        site.await_run("u", "succeeded", PATIENCE)
        pod.signal(signal.SIGTERM)
        assert pod.wait(PATIENCE) == 0
        api = start(
            site.command("serve", settings=API_ACCESS | {"postgres.dsn": site.db.dsn, "api.listen": "127.0.0.1:0"})
        )
        environment = os.environ | {
            "HOLDFAST_CLIENT_API": api.stdout.readline().split()[-1],
            "HOLDFAST_CLIENT_TOKEN": API_TOKEN,
            "HOLDFAST_KAFKA_BOOTSTRAP_SERVERS": site.kafka.bootstrap,
            "HOLDFAST_TOPICS_PREFIX": site.prefix,
            "PYTHONPATH": str(python_site),
        }
        client = start(program, env=environment, stderr=subprocess.PIPE)
        assert client.stdout.readline() == "sent\n", client.stderr.read()
        site.start({"ingest.enabled": "false", "pool.enabled": "false"})
        for task, end in ("t", "run.failed"), ("u", "run.succeeded"):
            with contextlib.closing(site.client.events(task_id=task)) as events:
                next(event for event in events if event.type == end)
        site.start()
        output, errors = client.communicate(timeout=PATIENCE)
        assert output == "rejected\ndone\ndone\n", errors
        assert [part.count("the submission is a duplicate") for part in errors.split("resending\n")] == [0, 1]
