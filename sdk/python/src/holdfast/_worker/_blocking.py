"""Speaks for a worker while a step blocks its event loop."""

import asyncio
import threading
import time
from collections.abc import Callable

_TICK_SECONDS = 0.5
_BUSY_SECONDS = 5


def watch(
    deadline: Callable[[], float],
    send: Callable[[bytes], None],
    on_overdue: Callable[[float, asyncio.Task[object] | None], None],
) -> None:
    """Watch the running loop until it closes. While it is blocked, another thread calls the functions.

    `deadline` returns the monotonic time until which it may be blocked. `on_overdue` gets the seconds beyond that,
    and the task that has the loop.
    """
    loop, turned = asyncio.get_running_loop(), threading.Event()

    def run() -> None:
        while True:
            time.sleep(_TICK_SECONDS)
            turned.clear()
            try:
                loop.call_soon_threadsafe(turned.set)
            except RuntimeError:
                return
            overdue = 0.0  # counted in ticks, because the whole process may be paused
            while not turned.wait(_TICK_SECONDS) and not loop.is_closed():
                if (left := deadline() - time.monotonic()) > 0:
                    send(b'0 alive {"busy_ms":%d}\n' % (1000 * min(left, _BUSY_SECONDS)))
                else:
                    on_overdue(overdue := overdue + _TICK_SECONDS, asyncio.current_task(loop))

    threading.Thread(target=run, name="holdfast-blocking", daemon=True).start()
