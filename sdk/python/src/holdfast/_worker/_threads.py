"""The threads that run synchronous tasks, steps and tools."""

import queue
import socket
import threading
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from typing import Any

from . import _django_connections, _lingering

_IDLE_SECONDS = 10.0


class Threads(ThreadPoolExecutor):  # asyncio accepts no other base class
    """A pool that grows without limit and ends idle threads.

    The pod and _jobs.py limit concurrency. A limit here could fill the pool with tasks that wait for their own steps.
    """

    def __init__(self, idle_seconds: float = _IDLE_SECONDS) -> None:
        super().__init__()
        self._idle_seconds = idle_seconds
        self._lock = threading.Lock()
        # A stack, so that a light load leaves most threads unused.
        self._idle: list[queue.SimpleQueue[Callable[[], None]]] = []

    def submit(self, fn: Callable[..., Any], /, *args: Any, **kwargs: Any) -> Future[Any]:
        future: Future[Any] = Future()
        if fn is not socket.getaddrinfo:  # a slow DNS server is no reason to replace the worker
            _lingering.track(future)

        connections = _django_connections.for_job()

        def job() -> None:
            if future.set_running_or_notify_cancel():
                try:
                    with connections:
                        result = fn(*args, **kwargs)
                    future.set_result(result)
                except BaseException as error:
                    future.set_exception(error)

        with self._lock:
            inbox = self._idle.pop() if self._idle else None
        if inbox is None:
            inbox = queue.SimpleQueue()
            threading.Thread(target=self._serve, args=(inbox,), name="holdfast", daemon=True).start()
        inbox.put(job)
        return future

    def _serve(self, inbox: queue.SimpleQueue[Callable[[], None]]) -> None:
        while True:
            try:
                job = inbox.get(timeout=self._idle_seconds)
            except queue.Empty:
                with self._lock:
                    if inbox in self._idle:
                        self._idle.remove(inbox)
                        return
                continue  # a job is on its way
            job()
            del job
            with self._lock:
                self._idle.append(inbox)
