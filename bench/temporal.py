"""Temporal's development server on an SQLite file, and a driver with its Python SDK.

Both run in a network namespace that has only a loopback interface, where this file is the main program.
"""

import contextlib
import os
import subprocess
import sys
from pathlib import Path

import stack as servers
import systems

VERSION = "1.7.0"  # of the CLI, which contains the server
SDK = "temporalio==1.38.0"
INSTALLED = Path(servers.DEPS, f"temporal-{VERSION}").resolve()
PORT = 7233
# With the defaults, rate-limited polling of internal queues dominates the time of an activity.
TUNING = {
    "history.transferProcessorMaxPollRPS": 5000,
    "history.transferProcessorMaxPollHostRPS": 5000,
    "matching.numTaskqueueReadPartitions": 1,
    "matching.numTaskqueueWritePartitions": 1,
}


def install() -> None:
    if (INSTALLED / "installed").exists():
        return
    conda = ["micromamba", "create", "-qy", "-p", f"{INSTALLED}/server", "--override-channels", "-c", "conda-forge"]
    pip = [sys.executable, "-m", "pip", "install", "--quiet", "--target", f"{INSTALLED}/python"]
    for command in ([*conda, f"temporalio-cli={VERSION}"], [*pip, SDK]):
        subprocess.run(command, check=True, stdout=sys.stderr)
    (INSTALLED / "installed").touch()


def start() -> contextlib.AbstractContextManager[subprocess.Popen[str]]:
    """Yields the driver. Needs micromamba."""
    install()
    return systems.isolated(__file__)


def main(folder: str) -> None:
    program, address = f"{INSTALLED}/server/bin/temporal", f"{servers.HOST}:{PORT}"
    server = [program, "server", "start-dev", "--headless", f"--ip={servers.HOST}", f"--port={PORT}"]
    server += [f"--db-filename={folder}/temporal.db", "--log-level=error"]
    server += [f"--dynamic-config-value={name}={value}" for name, value in TUNING.items()]
    subprocess.Popen(server, stdin=subprocess.DEVNULL, stdout=sys.stderr, preexec_fn=servers.die_with_parent)

    def ready() -> bool:
        probe = [program, "workflow", "count", f"--address={address}"]
        return subprocess.run(probe, stdin=subprocess.DEVNULL, capture_output=True, check=False).returncode == 0

    servers.wait_until(ready, 60, "Temporal serves its namespace", 0.5)
    subprocess.run(
        [sys.executable, systems.DRIVERS / "temporal_driver.py", address],
        env=os.environ | {"PYTHONPATH": f"{INSTALLED}/python"},
        check=True,
        preexec_fn=servers.die_with_parent,
    )


if __name__ == "__main__":
    main(sys.argv[1])
