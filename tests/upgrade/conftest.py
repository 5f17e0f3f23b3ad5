"""The upgrade test runs on the services and pods of the scenario tests."""

import shutil
import sys
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[2]
sys.path[:0] = [str(ROOT / "tests/scenario"), str(ROOT / "tests/lib"), str(ROOT)]

from release import compile_typescript  # noqa: E402
from services import Services  # noqa: E402
from stack import DEPS  # noqa: E402


@pytest.fixture(scope="session")
def services(tmp_path_factory):
    with Services(str(tmp_path_factory.mktemp("services")), None) as started:
        yield started


@pytest.fixture(scope="session")
def typescript(tmp_path_factory):
    """This tree's TypeScript SDK, compiled."""
    folder = tmp_path_factory.mktemp("typescript") / "package"
    shutil.copytree(ROOT / "sdk/typescript", folder, ignore=shutil.ignore_patterns("node_modules", "dist"))
    (folder / "node_modules").symlink_to(Path(DEPS, "typescript/node_modules").resolve())
    compile_typescript(folder)
    return folder
