"""Builds the packages of the Python and TypeScript SDKs."""

import shutil
import sys
from pathlib import Path

from tests.lib.artifacts import built_once
from tests.sdk.cluster import NODE_MODULES, PIP_OFFLINE, ROOT, run


def python_package() -> Path:
    """Returns a folder with the wheel, and with its installation in `site`."""

    def build(folder: Path) -> None:
        run(sys.executable, "-m", "pip", "wheel", *PIP_OFFLINE, ROOT / "sdk/python", cwd=folder)
        run(sys.executable, "-m", "pip", "install", *PIP_OFFLINE, "--target", "site", *folder.glob("*.whl"), cwd=folder)

    return built_once(sys.implementation.cache_tag, ["sdk/python"], build)


def node_package() -> Path:
    """Returns the tarball. The folder `package` beside it has its contents."""

    def build(folder: Path) -> None:
        generated = shutil.ignore_patterns("node_modules", "dist", "*.tgz")
        source = shutil.copytree(ROOT / "sdk/typescript", folder / "source", ignore=generated)
        (source / "node_modules").symlink_to(NODE_MODULES)
        run("npm", "pack", "--offline", cwd=source)
        [packed] = source.glob("*.tgz")
        run("tar", "-xf", packed.rename(folder / "holdfast-sdk.tgz"), cwd=folder)

    return built_once("npm", ["sdk/typescript"], build) / "holdfast-sdk.tgz"
