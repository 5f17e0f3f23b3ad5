"""A connection to a pod's TCP address, through the process of _bridge.py."""

import asyncio
import contextlib
import inspect
import json
import os
import queue
import signal
import subprocess
import sys
import threading
from collections.abc import AsyncIterator, Callable
from typing import Any

from . import _bridge, _link

SCHEMES = ("tcp://", "tls://")
_CHUNK_BYTES = 1 << 18


def _python() -> list[str]:
    """Return the command that executes its next argument."""
    program = sys.executable or ""
    if not os.path.basename(program).lower().startswith(("python", "pypy")):  # embedded, as in uWSGI
        program = os.path.join(sys.base_exec_prefix, "bin", "python3")
    return [program, "-I", "-S", "-c"]


def _kill_group(leader: int) -> None:
    with contextlib.suppress(OSError):  # it has ended
        if hasattr(os, "killpg"):
            os.killpg(leader, signal.SIGKILL)
        else:
            os.kill(leader, signal.SIGTERM)


class _Bridge(asyncio.WriteTransport):
    """Uses threads, because an event loop on Windows cannot wait for these pipes."""

    def __init__(self, address: str) -> None:
        super().__init__()
        self._loop, self._reader = asyncio.get_running_loop(), asyncio.StreamReader(_link.MAX_LINE_BYTES)
        self._output: queue.SimpleQueue[bytes | None] = queue.SimpleQueue()
        self.link = _link.Link(self._reader, self)
        self.errors: asyncio.Queue[str | None] = asyncio.Queue()
        command = [*_python(), inspect.getsource(_bridge), address]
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
        _kill_group(self._child.pid)
        self.close()
        self._child.wait()


@contextlib.asynccontextmanager
async def over_network(address: str) -> AsyncIterator[_link.Link]:
    """Raises OSError unless the pod accepts the token."""
    with contextlib.closing(_Bridge(address)) as bridge:
        if error := await bridge.errors.get():
            raise ConnectionError(error)
        yield bridge.link
