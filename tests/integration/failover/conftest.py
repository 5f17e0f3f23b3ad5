"""Fixtures of the failover tests."""

import pytest

from tests.integration.failover.standby_pair import Pair


@pytest.fixture
def pair(build, kafka, tmp_path):
    made = Pair(build, kafka, tmp_path)
    yield made
    made.close()
