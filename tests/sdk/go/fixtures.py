"""Builds the Go applications of the tests."""

import functools
from pathlib import Path

import pytest

from tests.sdk.cluster import ROOT, run

MODULE = Path(__file__).parent


@pytest.fixture(scope="session")
def go_app(tmp_path_factory):
    folder = tmp_path_factory.mktemp("go")

    @functools.cache
    def built(name):
        source = ROOT / f"examples/{name}/go" if name in ("orders", "guides") else MODULE / name
        run("go", "build", "-buildvcs=false", "-o", folder / name, cwd=source)
        return [folder / name]

    return built
