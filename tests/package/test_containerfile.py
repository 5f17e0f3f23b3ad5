"""The images' sources and entry point, without a container engine."""

import json
import os
import re
import signal
import subprocess

import pytest

from tests.lib.stack import wait_until
from tests.package.installation import DEPLOY, PATIENCE, ROOT, run, tool


def test_a_checkout_on_windows_has_the_same_line_ends(tmp_path):
    run("git", "clone", "--shared", "-c", "core.autocrlf=true", ROOT, tmp_path)
    files = [line.split() for line in run("git", "ls-files", "--eol", cwd=tmp_path).splitlines()]
    assert files and [name for stored, written, *_, name in files if stored[2:] != written[2:]] == []


def test_sigterm_ends_a_container_whose_libraries_are_still_loading(tmp_path):
    if subprocess.run(["unshare", "--pid", "--fork", "true"], check=False).returncode:
        pytest.skip("needs permission to create namespaces")
    entrypoint = json.loads(re.search("^ENTRYPOINT (.*)", (DEPLOY / "Containerfile").read_text(), re.M)[1])
    tool("tini-static")
    os.mkfifo(library := tmp_path / "librdkafka.so.1")  # the loader waits for its content
    env = {"PATH": f"{ROOT}/build/release/cli:{os.environ['PATH']}", "LD_LIBRARY_PATH": str(tmp_path)}
    with subprocess.Popen(["unshare", "--pid", "--kill-child", *entrypoint, "run"], env=env) as container:
        try:
            writer = wait_until(lambda: os.open(library, os.O_WRONLY | os.O_NONBLOCK), PATIENCE, "the loader")
            with os.fdopen(writer, "w"):
                os.kill(int(run("pgrep", "-P", str(container.pid))), signal.SIGTERM)
                assert container.wait(PATIENCE) == 128 + signal.SIGTERM
        finally:
            container.kill()
