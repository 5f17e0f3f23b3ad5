"""Workers run from built packages that are installed outside the checkout."""

import shutil

import pytest

from tests.lib.fixtures import build, kafka, new_site, postgres  # noqa: F401
from tests.sdk.cluster import APPS, NODE_MODULES, TEST_MODULES, run
from tests.sdk.frameworks.node import express_example, node_example  # noqa: F401
from tests.sdk.go.fixtures import go_app  # noqa: F401
from tests.sdk.java.fixtures import java_app  # noqa: F401
from tests.sdk.local import project  # noqa: F401
from tests.sdk.packages import node_package, python_package


@pytest.fixture(scope="session")
def python_site(tmp_path_factory):
    return shutil.copytree(python_package(), tmp_path_factory.mktemp("python"), dirs_exist_ok=True) / "site"


@pytest.fixture(scope="session")
def node_project(tmp_path_factory):
    folder = tmp_path_factory.mktemp("node")
    root = shutil.copytree(APPS, folder / "project")
    (root / "package.json").write_text('{"type": "module"}')
    run("npm", "install", "--offline", "--no-audit", "--ignore-scripts", node_package(), cwd=root)
    for name in ("tsx", "typescript", "@types"):
        (root / "node_modules" / name).symlink_to(NODE_MODULES / name)
    for name in ("fast-check", "pg", "@sentry"):
        (root / "node_modules" / name).symlink_to(TEST_MODULES / name)
    (root / "node_modules/pg-declarations").symlink_to(TEST_MODULES / "@types/pg")
    return root


@pytest.fixture(autouse=True)
def no_earlier_app(monkeypatch):
    """The applications of other tests must not decide how this test's client encodes values."""
    monkeypatch.setattr("holdfast._values._sender.process_preserves", None)
