"""The upgrade test runs on the services and pods of the scenario tests."""

import sys
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[2]
sys.path[:0] = [str(ROOT / "tests/scenario"), str(ROOT / "tests/lib"), str(ROOT)]

from services import Services  # noqa: E402

from tests.sdk.packages import node_package  # noqa: E402


@pytest.fixture(scope="session")
def services(tmp_path_factory):
    with Services(str(tmp_path_factory.mktemp("services")), None) as started:
        yield started


@pytest.fixture(scope="session")
def typescript():
    """This tree's TypeScript SDK, as it is installed."""
    return node_package().with_name("package")
