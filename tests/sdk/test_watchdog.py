"""A blocked process ends after its connection does, and not before, also as process 1 of a container."""

import os
import shutil
import socket
import subprocess
import sys

import pytest

from tests.sdk.cluster import PATIENCE, ROOT

CONTAINER = ["unshare", "--map-root-user", "--pid", "--kill-child"]
PYTHON = """
import ctypes, os
from holdfast._watchdog import watch
watch(os.dup(0), 100, lambda: True, lambda: False, set())
holding_gil = ctypes.PyDLL(None)
holding_gil.sleep(2)
holding_gil.write(0, b"!", 1)
holding_gil.sleep(3600)"""
NODE = """
import { Socket } from "node:net";
const { watch } = await import(new URL("watchdog.js", import.meta.resolve("holdfast-sdk")));
const socket = new Socket({ fd: 0 });
watch(socket, 100, () => true);
socket.write("!");
Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0);"""


@pytest.mark.parametrize("prefix", [[], CONTAINER], ids=["ordinary", "pid1"])
@pytest.mark.parametrize("language", ["python", "typescript"])
def test_a_blocked_process_ends(request, language, prefix):
    if prefix and (not shutil.which("unshare") or subprocess.call([*prefix, "true"])):
        pytest.skip("needs PID namespaces")
    command, folder = [sys.executable, "-c", PYTHON], ROOT
    if language == "typescript":
        command, folder = ["node", "--input-type=module", "-e", NODE], request.getfixturevalue("node_project")
    env = os.environ | {"PYTHONPATH": str(ROOT / "sdk/python/src")}
    pod, worker = socket.socketpair()
    with subprocess.Popen(prefix + command, stdin=worker, stderr=subprocess.PIPE, cwd=folder, env=env) as process:
        try:
            worker.close()
            with pod:
                pod.settimeout(PATIENCE)
                assert pod.recv(1) == b"!"
            assert b"would overlap its next attempt" in process.communicate(timeout=PATIENCE)[1]
            assert process.returncode != 0
        finally:
            process.kill()
