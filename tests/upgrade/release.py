"""Builds the released holdfast from git history and caches the binary under .deps/releases."""

import fcntl
import os
import shutil
import subprocess
import tempfile
from pathlib import Path

from tests.lib.stack import DEPS, ROOT

COMMIT = "d87e2cc2bba63514b82b722675c31c01e4939502"  # 0.1.0


def build(binary: Path) -> None:
    archive = subprocess.run(["git", "-C", ROOT, "archive", COMMIT], capture_output=True, check=False)
    if archive.returncode:
        raise RuntimeError(
            f"the upgrade test needs commit {COMMIT}; in a shallow clone, run git fetch --unshallow: "
            + archive.stderr.decode(errors="replace")
        )
    with tempfile.TemporaryDirectory(prefix="holdfast-release-") as source:
        subprocess.run(["tar", "-xm"], input=archive.stdout, cwd=source, check=True)
        Path(source, ".deps").symlink_to(Path(DEPS).resolve())
        subprocess.run(["cmake", "--preset", "debug", "-DHOLDFAST_TESTS=OFF"], cwd=source, check=True)
        subprocess.run(
            ["cmake", "--build", "--preset", "debug", "--target", "holdfast", "-j", str(os.cpu_count() or 2)],
            cwd=source,
            check=True,
        )
        partial = binary.with_suffix(".partial")
        shutil.copy(Path(source, "build/debug/cli/holdfast"), partial)
        partial.rename(binary)


def released_binary() -> str:
    """Returns the binary's path. Concurrent callers wait for a single build."""
    binary = Path(DEPS, "releases", COMMIT[:7], "holdfast")
    binary.parent.mkdir(parents=True, exist_ok=True)
    with binary.with_suffix(".lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not binary.exists():
            build(binary)
    return str(binary)
