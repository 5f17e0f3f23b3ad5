"""Ends a process whose task code does not stop (worker.NAME.on_stuck)."""

import contextlib
import os
import subprocess
import sys
import threading

_STUCK_STATUS = 75  # EX_TEMPFAIL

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
