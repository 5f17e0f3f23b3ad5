"""Pods for the tests of Kafka clusters, logins and client versions."""

import json
import os
import subprocess
from pathlib import Path

import pytest

from tests.lib.stack import DEPS, wait_until


def current_librdkafka():
    """The environment in which a pod loads conda-forge's librdkafka. Skips the test if that is not installed."""
    home = Path(DEPS, "librdkafka").resolve()
    if not (home / "installed").exists():
        pytest.skip("needs micromamba and scripts/deps --full")
    return {"LD_LIBRARY_PATH": str(home / "lib")}


def start(site, **environment):
    text = "[admin]\nlisten = 127.0.0.1:0\n[handler.noop]\nkind = command\ncommand = echo {}\n"
    return site.start_pod(text, **{name: os.fspath(value) for name, value in environment.items()})


def published(site, count):
    """The task IDs of all run.succeeded events, once there are `count` of them."""

    def enough():
        command = [
            "kcat",
            "-Ceq",
            "-b",
            site.kafka.bootstrap,
            "-t",
            site.topic("results"),
            "-X",
            "isolation.level=read_committed",
        ]
        events = map(json.loads, subprocess.check_output(command, timeout=60).splitlines())
        tasks = sorted(event["task_id"] for event in events if event["type"] == "run.succeeded")
        return len(tasks) >= count and tasks

    return wait_until(enough, 180, f"{count} results", every=1)
