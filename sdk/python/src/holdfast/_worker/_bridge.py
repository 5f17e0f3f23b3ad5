"""A child process that relays its standard input and output to a pod's TCP address. It imports nothing of the SDK.

It is a process, because a thread would not notice a silent pod while native code holds the GIL.
"""

import asyncio
import contextlib
import json
import os
import signal
import ssl
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from typing import Any
from urllib.parse import urlsplit

_CONNECT_SECONDS, _CHUNK_BYTES = 10, 1 << 18
_REFUSED = "the pod did not accept the connection; check HOLDFAST_WORKER_TOKEN, and tcp:// or tls://"


async def _connect(address: str) -> tuple[asyncio.StreamReader, asyncio.StreamWriter, Any]:
    url, tls = urlsplit(address), None
    if not url.hostname or not url.port:
        raise ValueError("the address needs a host and a port")
    if url.scheme == "tls":
        tls = ssl.create_default_context(cafile=os.environ.get("HOLDFAST_WORKER_CA_FILE") or None)
    reader, writer = await asyncio.open_connection(url.hostname, url.port, ssl=tls)
    token = {"token": os.environ.get("HOLDFAST_WORKER_TOKEN", "").strip(), "now_ms": int(time.time() * 1000)}
    writer.write(f"0 token {json.dumps(token)}\n".encode())
    with contextlib.suppress(OSError):
        if (line := await reader.readline()).startswith(b"0 accepted "):
            return reader, writer, json.loads(line.split(b" ", 2)[2])
    raise ConnectionError(_REFUSED)


def _write(data: bytes) -> None:
    while data:
        data = data[os.write(1, data) :]


def _forward(loop: asyncio.AbstractEventLoop, writer: asyncio.StreamWriter) -> None:
    async def send(data: bytes) -> None:
        if not writer.is_closing():
            writer.write(data)
            await writer.drain()

    while data := os.read(0, _CHUNK_BYTES):
        asyncio.run_coroutine_threadsafe(send(data), loop).exception()
    os._exit(0)  # the parent has ended


async def _main(address: str) -> None:
    """The first line of output is a JSON object, with `error` on failure. A NUL byte ends the connection."""
    try:
        reader, writer, times = await asyncio.wait_for(_connect(address), _CONNECT_SECONDS)
    except (OSError, ValueError) as error:
        _write(f"{json.dumps({'error': str(error) or 'no response'})}\n".encode())
        return
    _write(b"{}\n")
    threading.Thread(target=_forward, args=(asyncio.get_running_loop(), writer), daemon=True).start()
    output = ThreadPoolExecutor(1)  # the parent may not be reading
    with contextlib.suppress(OSError):
        while data := await asyncio.wait_for(reader.read(_CHUNK_BYTES), times["silence_ms"] / 1000):
            output.submit(_write, data)
    writer.transport.abort()
    output.submit(_write, b"\0")
    await asyncio.Event().wait()


if __name__ == "__main__":
    for ignored in (signal.SIGINT, signal.SIGTERM):
        signal.signal(ignored, signal.SIG_IGN)
    asyncio.run(_main(sys.argv[1]))
