"""Runs the HTTP service of remote.py in its own process, scripts its faults and reads its ledger."""

import json
import subprocess
import sys
import urllib.request
from pathlib import Path


class Remote:
    """The service exits when its input closes, so it cannot outlive the test. `options` go to subprocess.Popen."""

    def __init__(self, port=0, name="remote", **options):
        self.name = name
        command = [sys.executable, Path(__file__).with_name("remote.py"), "--port", str(port)]
        self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, **options)
        self.port = json.loads(self.process.stdout.readline())["port"]
        self.url = f"http://127.0.0.1:{self.port}"

    def ask(self, path, body=None):
        data = None if body is None else json.dumps(body).encode()
        with urllib.request.urlopen(self.url + path, data, timeout=60) as response:
            return json.loads(response.read() or b"{}")

    def ledger(self):
        return self.ask("/_ledger")

    def executions(self, key):
        return self.ledger()["by_key"].get(key, 0)

    def script(self, path, *faults):
        self.ask("/_script", {"path": path, "faults": list(faults)})

    def release(self):
        self.ask("/_release", {})

    def close(self):
        with self.process:
            self.process.kill()
