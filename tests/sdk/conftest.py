"""Workers run from built packages that are installed outside the checkout."""

import shutil
import sys

import pytest

from tests.lib.fixtures import build, kafka, postgres  # noqa: F401
from tests.sdk.cluster import APPS, NODE_MODULES, PIP_OFFLINE, ROOT, TEST_MODULES, run
from tests.sdk.go.fixtures import go_app  # noqa: F401
from tests.sdk.java.fixtures import java_app  # noqa: F401


@pytest.fixture(scope="session")
def python_site(tmp_path_factory):
    folder = tmp_path_factory.mktemp("python")
    run(sys.executable, "-m", "pip", "wheel", *PIP_OFFLINE, ROOT / "sdk/python", cwd=folder)
    run(sys.executable, "-m", "pip", "install", *PIP_OFFLINE, "--target", "site", *folder.glob("*.whl"), cwd=folder)
    return folder / "site"


@pytest.fixture(scope="session")
def node_project(tmp_path_factory):
    folder = tmp_path_factory.mktemp("node")
    source = shutil.copytree(
        ROOT / "sdk/typescript", folder / "source", ignore=shutil.ignore_patterns("node_modules", "dist", "*.tgz")
    )
    (source / "node_modules").symlink_to(NODE_MODULES)
    run("npm", "pack", "--offline", cwd=source)
    project = shutil.copytree(APPS, folder / "project")
    (project / "package.json").write_text('{"type": "module"}')
    run("npm", "install", "--offline", "--no-audit", "--ignore-scripts", *source.glob("*.tgz"), cwd=project)
    for name in ("tsx", "typescript", "@types"):
        (project / "node_modules" / name).symlink_to(NODE_MODULES / name)
    (project / "node_modules/fast-check").symlink_to(TEST_MODULES / "fast-check")
    return project
