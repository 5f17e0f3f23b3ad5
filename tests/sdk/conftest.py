"""Workers run from built packages that are installed outside the checkout."""

import fcntl
import hashlib
import shutil
import sys

import pytest

from tests.lib.fixtures import build, kafka, postgres  # noqa: F401
from tests.sdk.cluster import APPS, NODE_MODULES, PIP_OFFLINE, ROOT, TEST_MODULES, run
from tests.sdk.go.fixtures import go_app  # noqa: F401
from tests.sdk.java.fixtures import java_app  # noqa: F401
from tests.sdk.local import project  # noqa: F401


@pytest.fixture(scope="session")
def python_site(tmp_path_factory):
    folder = tmp_path_factory.mktemp("python")
    run(sys.executable, "-m", "pip", "wheel", *PIP_OFFLINE, ROOT / "sdk/python", cwd=folder)
    run(sys.executable, "-m", "pip", "install", *PIP_OFFLINE, "--target", "site", *folder.glob("*.whl"), cwd=folder)
    return folder / "site"


def node_package(folder):
    """Returns the SDK's tarball. Packing is slow, so test processes share one for each state of the source."""
    source = shutil.copytree(
        ROOT / "sdk/typescript", folder / "source", ignore=shutil.ignore_patterns("node_modules", "dist", "*.tgz")
    )
    files = [(path.relative_to(source), path.read_bytes()) for path in sorted(source.rglob("*")) if path.is_file()]
    tarball = ROOT / "build/npm" / f"{hashlib.sha256(repr(files).encode()).hexdigest()[:16]}.tgz"
    tarball.parent.mkdir(parents=True, exist_ok=True)
    with tarball.with_name("lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not tarball.exists():
            (source / "node_modules").symlink_to(NODE_MODULES)
            run("npm", "pack", "--offline", cwd=source)
            [packed] = source.glob("*.tgz")
            shutil.copy(packed, tarball.with_suffix(".part")).replace(tarball)
    return shutil.copy(tarball, source / "holdfast-sdk.tgz")


@pytest.fixture(scope="session")
def node_project(tmp_path_factory):
    folder = tmp_path_factory.mktemp("node")
    root = shutil.copytree(APPS, folder / "project")
    (root / "package.json").write_text('{"type": "module"}')
    run("npm", "install", "--offline", "--no-audit", "--ignore-scripts", node_package(folder), cwd=root)
    for name in ("tsx", "typescript", "@types"):
        (root / "node_modules" / name).symlink_to(NODE_MODULES / name)
    for name in ("fast-check", "pg", "@sentry"):
        (root / "node_modules" / name).symlink_to(TEST_MODULES / name)
    (root / "node_modules/pg-declarations").symlink_to(TEST_MODULES / "@types/pg")
    return root


@pytest.fixture(autouse=True)
def no_earlier_app(monkeypatch):
    """The applications of other tests must not decide how this test's client encodes values."""
    monkeypatch.setattr("holdfast._sender.process_preserves", False)
