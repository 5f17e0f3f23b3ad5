"""One connection to a pod, over its pipes or its socket (sdk/worker-protocol.md, "Transport")."""

import asyncio
import contextlib
import os
import socket
import threading
from collections.abc import AsyncIterator, Callable
from typing import Any

from .._values import _json
from .._values._values import Object, dumps

INPUT_FD, OUTPUT_FD = 3, 4
MAX_LINE_BYTES = 1 << 30
_LARGE_BYTES = 1 << 20
_ENCODING_MS = 120_000
private_fds: set[int] = set()


def _close_inherited() -> None:
    """A copy in a forked child would hide the end of this process from the pod."""
    while private_fds:
        with open(os.devnull) as null:
            os.dup2(null.fileno(), private_fds.pop(), inheritable=False)


if hasattr(os, "fork"):
    os.register_at_fork(after_in_child=_close_inherited)


class Link:
    """Use it on the event loop."""

    def __init__(self, reader: asyncio.StreamReader, output: asyncio.WriteTransport) -> None:
        self._reader, self._output = reader, output
        self._loop = asyncio.get_running_loop()
        self._lines: list[str] = []
        self._writing = threading.Lock()

    def send(self, call_id: int, verb: str, body: Any) -> None:
        self.write(f"{call_id} {verb} {dumps(body)}\n")

    def write(self, line: str) -> None:
        if len(line) > _LARGE_BYTES:
            # Many runs may encode such values before the loop can answer a ping.
            self._lines += [f'0 pong {{"busy_ms":{_ENCODING_MS}}}\n', line]
            self._flush()
            return
        if not self._lines:
            self._loop.call_soon(self._flush)
        self._lines.append(line)

    def _flush(self) -> None:
        with self._writing:
            if not self._output.is_closing():
                self._output.write("".join(self._lines).encode())
        self._lines.clear()

    def interject(self, line: bytes) -> None:
        """Send a short line from another thread, unless part of a message is still unsent."""
        with self._writing, contextlib.suppress(OSError, ValueError):
            if self._output.is_closing():
                return
            file = self._output.get_extra_info("socket") or self._output.get_extra_info("pipe")
            if file is None:  # the bridge, which is thread-safe
                self._output.write(line)
            elif not self._output.get_write_buffer_size():
                os.write(file.fileno(), line)

    async def serve(
        self, receive: Callable[[int, str, Object], None], on_status: Callable[[str, Object], None]
    ) -> None:
        """Pass on the pod's messages until the connection ends."""
        with contextlib.suppress(ConnectionError):
            while (line := await self._reader.readline()).endswith(b"\n"):
                call_id, verb, body = line.split(b" ", 2)
                if call_id == b"0" and verb not in (b"ping", b"resume"):
                    on_status(verb.decode(), _json.parse(body.decode()))
                else:
                    receive(int(call_id), verb.decode(), _json.parse_message(body))


async def over_pipes() -> Link:
    loop, reader = asyncio.get_running_loop(), asyncio.StreamReader(MAX_LINE_BYTES)
    await loop.connect_read_pipe(lambda: asyncio.StreamReaderProtocol(reader), os.fdopen(INPUT_FD, "rb", 0))
    output, _ = await loop.connect_write_pipe(asyncio.Protocol, os.fdopen(OUTPUT_FD, "wb", 0))
    return Link(reader, output)


@contextlib.asynccontextmanager
async def over_socket(path: str) -> AsyncIterator[Link]:
    with socket.socket(socket.AF_UNIX) as sock:
        sock.setblocking(False)
        sock.connect(path)
        # The pod takes the end of the connection for the end of our code, so an exiting process leaves a copy open.
        copy, exiting = os.dup(sock.fileno()), False
        fds = {sock.fileno(), copy}
        private_fds.update(fds)
        reader, writer = await asyncio.open_unix_connection(sock=sock, limit=MAX_LINE_BYTES)
        try:
            yield Link(reader, writer.transport)
        except asyncio.CancelledError:
            exiting = True
            raise
        finally:
            private_fds.difference_update(fds)
            writer.transport.abort()
            if not exiting:
                os.close(copy)
