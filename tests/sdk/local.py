"""Runs `holdfast up` in a temporary project folder."""

import contextlib
import os
import signal
import tempfile
from pathlib import Path

import pytest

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


def edit(path, text):
    """Replaces the file atomically, so that a reload never finds it empty."""
    draft = path.with_suffix(".part")
    draft.write_text(text)
    draft.replace(path)
