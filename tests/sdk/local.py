"""Runs `holdfast up` in a temporary project folder."""

import contextlib
import json
import os
import signal
import tempfile
from pathlib import Path
from unittest import mock

import pytest

import holdfast
from tests.lib.pod import Pod
from tests.lib.stack import wait_until
from tests.sdk.cluster import PATIENCE


@pytest.fixture
def project(monkeypatch):
    with tempfile.TemporaryDirectory() as folder:
        os.chmod(folder, 0o755)  # under root, PostgreSQL runs as another user
        monkeypatch.chdir(folder)
        yield Path(folder)


def await_output(process, text):
    wait_until(lambda: text in process.log.read_text() or not process.alive(), 2 * PATIENCE, text)
    assert process.alive(), process.tail()


@contextlib.contextmanager
def up(build, *words, **environment):
    """Starts `holdfast up WORDS` in the current folder, and checks that it stops cleanly."""
    process = Pod("up", Path("up.log"))
    process.log.unlink(missing_ok=True)
    process.launch([f"{build}/cli/holdfast-test", "up", *words], environment)
    try:
        await_output(process, "Ctrl-C")
        yield process
    finally:
        process.signal(signal.SIGINT)
        assert process.wait(PATIENCE) == 0, process.tail()


def client_environment(folder="."):
    """The variables that lead a client to the stack of a folder. Under a test runner, it does not look for the stack."""
    facts = json.loads(Path(folder, ".holdfast/stack.json").read_text())
    return {
        "HOLDFAST_KAFKA_BOOTSTRAP_SERVERS": facts["bootstrap"],
        "HOLDFAST_TOPICS_PREFIX": facts["topic_prefix"],
        "HOLDFAST_INGEST_CONTROL_TOPIC": facts["control_topic"],
        "HOLDFAST_CLIENT_API": facts["console_url"],
        "HOLDFAST_CLIENT_TOKEN": facts["api_token"],
    }


def local_client(folder=".", kind=holdfast.Client, **options):
    with mock.patch.dict(os.environ, client_environment(folder)):
        return kind(**options)


def edit(path, text):
    """Replaces the file atomically, so that a reload never finds it empty."""
    draft = path.with_suffix(".part")
    draft.write_text(text)
    draft.replace(path)
