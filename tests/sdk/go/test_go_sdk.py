"""The Go SDK's own tests."""

import pytest

from tests.sdk.cluster import ROOT, run

pytestmark = [pytest.mark.go, pytest.mark.timeout(900)]


def test_unit_tests_and_examples():
    assert run("go", "test", "-count=1", "-vet=off", "./...", cwd=ROOT / "sdk/go").count("ok ") >= 3
