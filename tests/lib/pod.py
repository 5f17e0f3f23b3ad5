"""A holdfast process under test. Each suite supplies its own configuration and command line."""

import asyncio
import contextlib
import json
import os
import shutil
import subprocess
import time
from pathlib import Path

from tests.lib.stack import freeze, wait_until


class Pod:
    """A restartable process with a log file and, optionally, a folder of failpoints (base/stop_point.h)."""

    def __init__(self, name, log, stops=None):
        self.name, self.log, self.stops = name, log, stops
        self.process = None
        if stops:
            os.makedirs(stops, exist_ok=True)

    def launch(self, command, environment=None, **options):
        """Starts the process without waiting for readiness. `options` go to subprocess.Popen."""
        stops = {"HOLDFAST_STOP_DIR": self.stops} if self.stops else {}
        with open(self.log, "ab") as log:
            options = {"stdin": subprocess.DEVNULL, "stdout": log, "stderr": log} | options
            self.process = subprocess.Popen(command, env=os.environ | stops | (environment or {}), **options)
        return self

    def alive(self):
        return self.process is not None and self.process.poll() is None

    def signal(self, number):
        if self.alive():
            self.process.send_signal(number)

    def freeze(self):
        freeze(self.process.pid)

    def kill(self):
        if self.alive():
            self.process.kill()
            self.wait()

    def wait(self, timeout=60):
        return self.process.wait(timeout)

    async def exited(self, timeout=60):
        """Like wait(), for an event loop. Raises asyncio.TimeoutError after `timeout` seconds."""
        process, end = self.process, time.monotonic() + timeout
        while process.poll() is None:
            if time.monotonic() > end:
                raise TimeoutError(f"{self.name} did not exit within {timeout} s")
            await asyncio.sleep(0.02)
        return process.returncode

    def threads(self):
        """Returns the names of the live threads."""
        names = set()
        for task in Path(f"/proc/{self.process.pid}/task").iterdir():
            with contextlib.suppress(OSError):  # the thread has exited
                names.add((task / "comm").read_text().strip())
        return names

    def dump_stacks(self):
        """Writes a backtrace of every thread to LOG.stacks, if gdb is installed."""
        if shutil.which("gdb"):
            command = ["gdb", "-p", str(self.process.pid), "-batch", "-ex", "thread apply all bt"]
            with open(f"{self.log}.stacks", "wb") as out:
                subprocess.run(command, stdin=subprocess.DEVNULL, stdout=out, stderr=out, timeout=60, check=False)

    def _raw_lines(self):
        with contextlib.suppress(FileNotFoundError), open(self.log, encoding="utf-8", errors="replace") as log:
            return log.readlines()
        return []

    def tail(self):
        return "".join(self._raw_lines()[-20:])

    def lines(self):
        """Returns the parsed log. A line that is not JSON, such as a sanitizer report, becomes {"text": line}."""
        return [_parse(line) for line in self._raw_lines()]

    def events(self, name=None):
        rows = (_parse(line) for line in self._raw_lines() if name is None or name in line)
        return [row for row in rows if "event" in row and name in (None, row["event"])]

    def await_events(self, name, timeout=60):
        return wait_until(lambda: self.events(name), timeout, f"{name} in {self.log}")

    def admin_address(self):
        """Returns HOST:PORT of the most recent admin listener, or None before there is one."""
        events = self.events("console.listening")
        return events[-1]["address"] if events else None

    def hold(self, point):
        Path(self.stops, f"{point}.hold").touch()

    def reached(self, point):
        return any(Path(self.stops).glob(f"{point}.*.reached"))

    def let_go(self, point):
        Path(self.stops, f"{point}.hold").unlink()


def _parse(line):
    with contextlib.suppress(ValueError):
        if line.startswith("{"):
            return json.loads(line)
    return {"text": line.rstrip("\n")}
