"""Limits how many synchronous functions execute at once."""

import asyncio
import contextlib
import heapq
import itertools
import logging
import threading
import time
from collections.abc import Callable
from concurrent.futures import Future

log = logging.getLogger("holdfast")
_STALL_SECONDS = 60
TOOL, STARTED_RUN, NEW_RUN = range(3)
"""Priorities. A tool has a deadline, and finishing runs before starting others keeps few threads waiting."""


class Slots:
    """A semaphore with priorities, for threads and coroutines. Thread-safe."""

    def __init__(self, count: int) -> None:
        if type(count) is not int or count < 1:
            raise ValueError(f"max_threads must be a positive integer, not {count!r}")
        self.count = self._free = count
        self._lock = threading.Lock()
        self._queue: list[tuple[int, int, Future[None]]] = []
        self._sequence = itertools.count()
        self._moved_at = 0.0

    def request(self, priority: int) -> Future[None]:
        """The caller has a slot once the future is done, or can no longer be cancelled."""
        future: Future[None] = Future()
        with self._lock:
            if self._free:
                self._free -= 1
                self._moved_at = time.monotonic()
                future.set_result(None)
            else:
                heapq.heappush(self._queue, (priority, next(self._sequence), future))
        return future

    def warn_if_stalled(self) -> None:
        if time.monotonic() - self._moved_at > _STALL_SECONDS:
            self._moved_at = time.monotonic()
            log.warning("work is waiting, and no thread has become free for %d s; see max_threads", _STALL_SECONDS)

    def release(self) -> None:
        self._moved_at = time.monotonic()
        with self._lock:
            while self._queue:
                if (future := heapq.heappop(self._queue)[2]).set_running_or_notify_cancel():
                    break
            else:
                self._free += 1
                return
        future.set_result(None)


class Slot:
    """One function's use of the slots. While it waits, `tick` is called on the event loop, and may raise to give up."""

    def __init__(self, slots: Slots, tick: Callable[[], object], interval: float) -> None:
        self._slots, self._tick, self._interval = slots, tick, interval
        self._held: list[None] = []  # pop() is atomic

    async def acquire(self, priority: int) -> None:
        request = self._slots.request(priority)
        try:
            if not request.done():
                granted, since = asyncio.wrap_future(request), time.monotonic()
                while not granted.done():
                    await asyncio.wait([granted], timeout=self._interval)
                    if time.monotonic() - since > self._interval / 10:
                        self._slots.warn_if_stalled()
                        self._tick()
        except BaseException:
            if not request.cancel():
                self._slots.release()
            raise
        self._held.append(None)

    def release(self) -> None:
        """Does nothing unless the slot is held. Any thread may call it."""
        with contextlib.suppress(IndexError):
            self._held.pop()
            self._slots.release()
