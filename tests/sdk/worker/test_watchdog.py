"""A blocked process ends after its connection does, and not before, also as process 1 of a container."""

import os
import shutil
import socket
import subprocess
import sys
import tempfile

import pytest

from tests.sdk.cluster import PATIENCE, ROOT

CONTAINER = ["unshare", "--map-root-user", "--pid", "--kill-child"]
PYTHON = """
import ctypes, os, socket, sys, types
from holdfast._worker._watchdog import watch
pod = socket.socket(socket.AF_UNIX)
pod.connect(sys.argv[1])
watch(os.dup(pod.fileno()), 100, types.SimpleNamespace(closed=False, in_task=lambda: True), set())
holding_gil = ctypes.PyDLL(None)
holding_gil.sleep(2)
holding_gil.write(pod.fileno(), b"!", 1)
holding_gil.sleep(3600)"""
NODE = """
import { execSync } from "node:child_process";
const { WatchedSocket } = await import(new URL("worker/watchdog.js", import.meta.resolve("holdfast-sdk")));
const socket = new WatchedSocket().connect(process.argv[1], () => {
  socket.watch(100, () => true);
  socket.write("!");
  execSync("cat", { stdio: ["inherit", "ignore", "ignore"] });
});"""


@pytest.mark.parametrize("prefix", [[], CONTAINER], ids=["ordinary", "pid1"])
@pytest.mark.parametrize("language", ["python", "typescript"])
def test_a_blocked_process_ends(request, language, prefix):
    if prefix and (not shutil.which("unshare") or subprocess.call([*prefix, "true"])):
        pytest.skip("needs PID namespaces")
    command, folder = [sys.executable, "-c", PYTHON], ROOT
    if language == "typescript":
        command, folder = ["node", "--input-type=module", "-e", NODE], request.getfixturevalue("node_project")
    env = os.environ | {"PYTHONPATH": str(ROOT / "sdk/python/src")}
    pipes = {"stdin": subprocess.PIPE, "stderr": subprocess.PIPE}
    with tempfile.TemporaryDirectory(dir="/tmp") as short, socket.socket(socket.AF_UNIX) as listener:
        listener.bind(f"{short}/s")
        listener.listen()
        listener.settimeout(PATIENCE)
        process = subprocess.Popen([*prefix, *command, f"{short}/s"], cwd=folder, env=env, **pipes)
        try:
            with listener.accept()[0] as pod:
                pod.settimeout(PATIENCE)
                assert pod.recv(1) == b"!"
            assert process.wait(PATIENCE) != 0
            assert b"would overlap its next attempt" in process.communicate(timeout=PATIENCE)[1]
        finally:
            process.kill()
