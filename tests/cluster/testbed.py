"""Starts the guest and the servers beside it.

As a program, it then runs a command, such as a shell, in which pytest reuses them:

    HOLDFAST_RELEASE=build/dist python -m tests.cluster.testbed bash
"""

import contextlib
import os
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

from tests.cluster import images
from tests.cluster.control_plane import PROGRAMS, control_plane, environment, write_credentials
from tests.cluster.guest import HOST, Guest, private_network
from tests.lib.stack import Kafka, Postgres
from tests.package.installation import DEPLOY, run, tool

KEPT = "HOLDFAST_TESTBED"


def postgres(folder):
    (folder / "pg_hba.conf").write_text("host all all all trust\n")
    settings = {"listen_addresses": f"127.0.0.1,{HOST}", "port": 5432, "hba_file": folder / "pg_hba.conf"}
    server = Postgres(folder, settings=settings)
    server.port = settings["port"]
    return server


def kafka(folder):
    """The second listener is for the Compose file's stand-in."""
    server = Kafka(folder)
    server.settings |= {
        "listeners": f"PLAINTEXT://{HOST}:9092,PODS://{HOST}:9094,CONTROLLER://127.0.0.1:{server.controller}",
        "advertised.listeners": f"PLAINTEXT://{HOST}:9092,PODS://kafka:9094",
        "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,PODS:PLAINTEXT,CONTROLLER:PLAINTEXT",
        # Kafka's defaults, which other tests shorten.
        "group.consumer.session.timeout.ms": 45000,
        "group.consumer.heartbeat.interval.ms": 5000,
    }
    return server


def gather_files(release, folder):
    files = shutil.copytree(DEPLOY, folder / "files/deploy").parent
    (deb,) = release.glob("holdfast_*.deb")
    for file in (
        deb,
        images.HERE / "node/kubelet.sh",
        PROGRAMS / "kubelet",
        PROGRAMS / "kube-proxy",
        tool("docker-compose"),
    ):
        shutil.copy(file, files)
    run("dpkg-deb", "--extract", deb, folder / "package")  # commands run outside the guest
    write_credentials(folder)


@contextlib.contextmanager
def started(release):
    """Yields the folder of the servers' files and logs."""
    with contextlib.ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="holdfast-cluster-", dir="/tmp")))
        folder.chmod(0o711)
        gather_files(release, folder)
        system, disks = images.build(release, folder)
        stack.enter_context(private_network())
        stack.enter_context(postgres(folder)).psql((DEPLOY / "logins.sql").read_text())
        stack.callback(kafka(folder).start().kill)
        stack.enter_context(Guest(folder).booted(system, disks))
        stack.enter_context(control_plane(folder))
        yield folder


if __name__ == "__main__":
    with started(Path(os.environ["HOLDFAST_RELEASE"])) as kept:
        path = f"{kept}/package/usr/bin:{os.environ['PATH']}:{PROGRAMS}:{Path(tool('helm')).parent}"
        sys.exit(subprocess.call(sys.argv[1:], env=os.environ | environment(kept) | {KEPT: str(kept), "PATH": path}))
