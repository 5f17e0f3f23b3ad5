"""Ends the process if task code outlives its connection to the pod (worker.NAME.on_stuck)."""

import contextlib
import logging
import os
import select
import signal
import socket
import subprocess
import sys
import threading
import time
from collections.abc import Iterator
from typing import Protocol

log = logging.getLogger("holdfast")
_WHY = (
    "holdfast: exiting, because task code did not stop after the connection to the pod ended"
    " and would overlap its next attempt; see worker.NAME.on_stuck"
)

# No thread runs while native code holds the GIL. A timer of faulthandler would, but it cannot see the connection,
# and would also end a long computation whose lease is valid. Standard input closes when the parent ends.
_CHILD = """
import os, select, signal, sys
signal.signal(signal.SIGTERM, signal.SIG_IGN)
fd, parent, number, delay_ms = map(int, sys.argv[1:5])
hangup = select.poll()
hangup.register(0, select.POLLHUP)
hangup.register(fd, select.POLLRDHUP)
hangup.poll()
hangup.unregister(fd)
if not hangup.poll(delay_ms) and os.getppid() == parent:
    try:
        if select.select([], [2], [], 0)[1]:
            print(sys.argv[5], file=sys.stderr)
    finally:
        os.kill(parent, number)
"""


class Watched(Protocol):
    """A connection, as the watchdog's thread uses it."""

    closed: bool
    """No more tasks can start."""

    def in_task(self) -> bool: ...

    def shut_down(self) -> None:
        """Ask the application to stop gracefully."""


def _fatal_signal() -> int:
    """Process 1 of a container receives only the signals that it handles, and a handler in Python needs the GIL."""
    if os.getpid() != 1:
        return signal.SIGKILL
    import ctypes

    libc = ctypes.CDLL(None)
    libc.signal(signal.SIGRTMAX, libc._exit)
    return signal.SIGRTMAX


@contextlib.contextmanager
def _child(fd: int, delay_ms: int, private: set[int]) -> Iterator[None]:
    with contextlib.ExitStack() as stack:
        try:
            python = sys.executable or ""
            if not os.path.basename(python).startswith(("python", "pypy")):  # embedded, as in uWSGI
                python = os.path.join(sys.base_exec_prefix, "bin", "python3")
            numbers = [f"{number:d}" for number in (fd, os.getpid(), _fatal_signal(), delay_ms)]
            command = [python, "-I", "-S", "-c", _CHILD, *numbers, _WHY]
            child = subprocess.Popen(command, stdin=subprocess.PIPE, pass_fds=[fd], start_new_session=True)
        except Exception as error:
            log.warning("holdfast: on_stuck cannot end code that holds the GIL; its watchdog did not start: %s", error)
        else:
            stack.enter_context(child)
            stack.callback(child.kill)
            assert child.stdin is not None
            private.add(child.stdin.fileno())
            stack.callback(private.discard, child.stdin.fileno())
        yield


def watch(fd: int, exit_ms: int, link: Watched, private: set[int]) -> None:
    """Start watching, on a thread because a step may block the loop. Takes ownership of the socket `fd`.

    `private` has the descriptors that a forked child must close.
    """
    cleanup = contextlib.ExitStack()
    private.add(fd)
    cleanup.callback(os.close, fd)
    cleanup.callback(private.discard, fd)
    cleanup.enter_context(_child(fd, exit_ms + 1000, private))  # before a step can take the GIL
    threading.Thread(target=_wait, args=(fd, exit_ms, link, cleanup), name="holdfast-watchdog", daemon=True).start()


def _goes_on(link: Watched, until: float) -> bool:
    while (not link.closed or link.in_task()) and time.monotonic() < until:
        time.sleep(0.05)
    link.closed = True  # a loop that is still blocked must not start what it has received
    return link.in_task()


def _wait(fd: int, exit_ms: int, link: Watched, cleanup: contextlib.ExitStack) -> None:
    with cleanup:
        hangup = select.poll()
        hangup.register(fd, select.POLLRDHUP)
        hangup.poll()
        start = time.monotonic()
        if _goes_on(link, start + exit_ms / 2000):
            log.critical(_WHY)
            link.shut_down()
            if _goes_on(link, start + exit_ms / 1000):
                os._exit(os.EX_TEMPFAIL)
        with contextlib.suppress(OSError), socket.socket(fileno=os.dup(fd)) as copy:
            copy.shutdown(socket.SHUT_RDWR)  # the pod may now start the next attempts
