"""A connection to a pod's TCP address, through the process of _bridge.py."""

import asyncio
import contextlib
import inspect
import json
import os
import queue
import subprocess
import threading
from collections.abc import AsyncIterator, Callable
from typing import Any

from ..app import App
from . import _bridge, _link, _watchdog

SCHEMES = ("tcp://", "tls://")
_CHUNK_BYTES = 1 << 18


class _Bridge(asyncio.WriteTransport):
    """Uses threads, because an event loop on Windows cannot wait for these pipes."""

    def __init__(self, app: App, address: str) -> None:
        super().__init__()
        self._loop, self._reader = asyncio.get_running_loop(), asyncio.StreamReader(_link.MAX_LINE_BYTES)
        self._output: queue.SimpleQueue[bytes | None] = queue.SimpleQueue()
        self.link = _link.Link(app, self._reader, self)
        self.errors: asyncio.Queue[str | None] = asyncio.Queue()
        number = 0 if app.hooks.has("survive_disconnect") else _watchdog.fatal_signal()
        parent = [str(os.getpid()), f"{number:d}", _watchdog.WHY, _watchdog.END_SUBPROCESSES]
        command = [*_watchdog.python(), inspect.getsource(_bridge), address, *parent]
        self._child: Any = subprocess.Popen(
            command, bufsize=0, stdin=subprocess.PIPE, stdout=subprocess.PIPE, start_new_session=True
        )
        assert self._child.stdin is not None
        _link.private_fds.add(self._child.stdin.fileno())
        for job in (self._send, self._receive):
            threading.Thread(target=job, name="holdfast-bridge", daemon=True).start()

    def is_closing(self) -> bool:
        return self._reader.at_eof()

    def write(self, data: Any) -> None:
        self._output.put(data)

    def close(self) -> None:
        self._output.put(None)

    def _send(self) -> None:
        with self._child.stdin as pipe:
            with contextlib.suppress(OSError):
                for data in iter(self._output.get, None):
                    rest = memoryview(data)
                    while rest:
                        rest = rest[pipe.write(rest) :]
            _link.private_fds.discard(pipe.fileno())

    def _post(self, callback: Callable[..., None], *args: object) -> None:
        with contextlib.suppress(RuntimeError):  # the worker has stopped
            self._loop.call_soon_threadsafe(callback, *args)

    def _receive(self) -> None:
        with self._child.stdout as pipe:
            status = json.loads(pipe.readline() or '{"error": "the bridge process has failed"}')
            self._post(self.errors.put_nowait, status.get("error"))
            while data := pipe.read(_CHUNK_BYTES):
                self._post(self._reader.feed_data, data)
                if data.endswith(b"\0"):
                    break
        self._post(self._reader.feed_eof)
        if status.get("exit_ms"):
            _watchdog.exit_if_stuck(self.link, status["exit_ms"])
        _watchdog.kill_group(self._child.pid)
        self.close()
        self._child.wait()


@contextlib.asynccontextmanager
async def over_network(app: App, address: str) -> AsyncIterator[_link.Link]:
    """Raises OSError unless the pod accepts the token."""
    with contextlib.closing(_Bridge(app, address)) as bridge:
        if error := await bridge.errors.get():
            raise ConnectionError(error)
        yield bridge.link
