"""A child process that relays its standard input and output to a pod's TCP address. It imports nothing of the SDK.

It is a process, because a thread would not notice a silent pod while native code holds the GIL.
"""

import asyncio
import contextlib
import json
import os
import signal
import ssl
import subprocess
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


async def _end_parent(parent: int, number: int, seconds: float, why: str, script: str) -> None:
    await asyncio.sleep(seconds / 4)
    if parent != 1 and sys.platform == "linux":
        with contextlib.suppress(OSError):
            command = ["/bin/sh", "-c", script, "holdfast", str(parent)]
            await asyncio.to_thread(subprocess.Popen, command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    await asyncio.sleep(seconds * 3 / 4)
    with contextlib.suppress(OSError):
        await asyncio.wait_for(asyncio.to_thread(print, why, file=sys.stderr), 0.1)
    os.kill(parent, number)


async def _main(address: str, parent: str, number: str, why: str, script: str) -> None:
    """The first line of output is JSON with `exit_ms` or `error`. A NUL byte marks the end of the connection."""
    try:
        reader, writer, times = await asyncio.wait_for(_connect(address), _CONNECT_SECONDS)
    except (OSError, ValueError) as error:
        _write(f"{json.dumps({'error': str(error) or 'no response'})}\n".encode())
        return
    if number == "0":  # its work outlives the connection
        times["exit_ms"] = 0
    _write(f"{json.dumps(times)}\n".encode())
    threading.Thread(target=_forward, args=(asyncio.get_running_loop(), writer), daemon=True).start()
    output = ThreadPoolExecutor(1)  # the parent may not be reading
    with contextlib.suppress(OSError):
        while data := await asyncio.wait_for(reader.read(_CHUNK_BYTES), times["silence_ms"] / 1000):
            output.submit(_write, data)
    writer.transport.abort()
    output.submit(_write, b"\0")
    if times["exit_ms"]:  # the parent kills this process once its task code has stopped
        await _end_parent(int(parent), int(number), times["exit_ms"] / 1000 + 1, why, script)
    await asyncio.Event().wait()


if __name__ == "__main__":
    for ignored in (signal.SIGINT, signal.SIGTERM):
        signal.signal(ignored, signal.SIG_IGN)
    asyncio.run(_main(*sys.argv[1:]))
