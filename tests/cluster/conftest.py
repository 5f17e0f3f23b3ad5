"""The guest, which all tests share. Needs root and scripts/deps --full."""

import os
from pathlib import Path

import pytest

from tests.cluster import testbed
from tests.cluster.control_plane import PROGRAMS, kubectl
from tests.cluster.guest import Guest, wait
from tests.package import rootfs
from tests.package.conftest import outside, release  # noqa: F401


@pytest.fixture(scope="session")
def guest(request):
    if testbed.KEPT in os.environ:
        yield Guest(Path(os.environ[testbed.KEPT]))
        return
    rootfs.require("buildah", "micromamba", "qemu-system-x86_64", "ssh", PROGRAMS / "kubelet")
    with testbed.started(request.getfixturevalue("release")) as folder:
        yield Guest(folder)


@pytest.fixture(scope="session")
def node(guest):
    """The guest as a node of the cluster."""
    if not kubectl(guest.folder, "get", "nodes", "-o", "name"):
        guest("/mnt/kubelet.sh")
        guest.load_images("ctr -n k8s.io --connect-timeout 5m images import -", "/var/lib/containerd/*/snapshots/*/fs")
    wait(lambda: kubectl(guest.folder, "wait", "--for=condition=Ready", "node/node"), "the node")
    return guest
