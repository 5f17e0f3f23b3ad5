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
_STUCK_STATUS = 75  # EX_TEMPFAIL
WHY = (
    "holdfast: exiting, because task code did not stop after the connection to the pod ended"
    " and would overlap its next attempt; see worker.NAME.on_stuck"
)

# Kills the descendants of a process once that has ended. Every SDK has this script.
END_SUBPROCESSES = """
trap '' HUP INT TERM
children() { cat /proc/"$1"/task/*/children; }
end() {
    [ "$1" != $$ ] && kill -STOP "$1" || return
    for pid in $(children "$1"); do end "$pid"; done
    kill -KILL "$1"
}
while now=$(children "$1"); [ -n "$(head -c1 /proc/"$1"/cmdline)" ]; do
    before=$last last=$now
    sleep 0.02
done
for pid in $before $last; do end "$pid"; done
"""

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
if not hangup.poll(delay_ms // 4) and parent != 1 and os.fork() == 0:
    try:
        os.close(fd)
        os.dup2(os.open(os.devnull, os.O_WRONLY), 2)
        os.execv("/bin/sh", ["sh", "-c", sys.argv[6], "holdfast", str(parent)])
    finally:
        os._exit(1)
if not hangup.poll(delay_ms - delay_ms // 4) and os.getppid() == parent:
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


def fatal_signal() -> int:
    """Process 1 of a container receives only the signals that it handles, and a handler in Python needs the GIL."""
    if os.getpid() != 1:
        return getattr(signal, "SIGKILL", _STUCK_STATUS)  # Windows takes an exit status
    import ctypes

    libc = ctypes.CDLL(None)
    libc.signal(signal.SIGRTMAX, libc._exit)
    return signal.SIGRTMAX


def kill_group(leader: int) -> None:
    with contextlib.suppress(OSError):  # it has ended
        if hasattr(os, "killpg"):
            os.killpg(leader, signal.SIGKILL)
        else:
            os.kill(leader, signal.SIGTERM)


def python() -> list[str]:
    """Return the command that executes its next argument."""
    program = sys.executable or ""
    if not os.path.basename(program).lower().startswith(("python", "pypy")):  # embedded, as in uWSGI
        program = os.path.join(sys.base_exec_prefix, "bin", "python3")
    return [program, "-I", "-S", "-c"]


@contextlib.contextmanager
def _child(fd: int, delay_ms: int, private: set[int]) -> Iterator[None]:
    with contextlib.ExitStack() as stack:
        try:
            numbers = [f"{number:d}" for number in (fd, os.getpid(), fatal_signal(), delay_ms)]
            command = [*python(), _CHILD, *numbers, WHY, END_SUBPROCESSES]
            child = subprocess.Popen(command, stdin=subprocess.PIPE, pass_fds=[fd], start_new_session=True)
        except Exception as error:
            log.warning("holdfast: on_stuck cannot end code that holds the GIL; its watchdog did not start: %s", error)
        else:
            stack.enter_context(child)
            stack.callback(kill_group, child.pid)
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


def exit_within(seconds: float) -> None:
    """End the process after that time at the latest, and its subprocesses with it. Any thread may call it."""
    with contextlib.suppress(OSError):
        subprocess.Popen(["/bin/sh", "-c", END_SUBPROCESSES, "holdfast", str(os.getpid())], stderr=subprocess.DEVNULL)
    threading.Timer(seconds, os._exit, [_STUCK_STATUS]).start()


def exit_now() -> None:
    """An ordinary exit would wait for the stuck code."""
    for stream in (sys.stdout, sys.stderr):
        with contextlib.suppress(Exception):
            stream.flush()
    os._exit(_STUCK_STATUS)


def _goes_on(link: Watched, until: float) -> bool:
    while (not link.closed or link.in_task()) and time.monotonic() < until:
        time.sleep(0.05)
    link.closed = True  # a loop that is still blocked must not start what it has received
    return link.in_task()


def exit_if_stuck(link: Watched, exit_ms: int) -> None:
    """Call it when the connection has ended. Returns once no task code is running."""
    start = time.monotonic()
    if _goes_on(link, start + exit_ms / 2000):
        log.critical(WHY)
        link.shut_down()
        if _goes_on(link, start + exit_ms / 1000):
            os._exit(_STUCK_STATUS)


def _wait(fd: int, exit_ms: int, link: Watched, cleanup: contextlib.ExitStack) -> None:
    with cleanup:
        hangup = select.poll()
        hangup.register(fd, select.POLLRDHUP)
        hangup.poll()
        exit_if_stuck(link, exit_ms)
        with contextlib.suppress(OSError), socket.socket(fileno=os.dup(fd)) as copy:
            copy.shutdown(socket.SHUT_RDWR)  # the pod may now start the next attempts
