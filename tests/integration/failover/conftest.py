"""Fixtures of the failover tests."""

import pytest

from tests.integration.failover.standby_pair import with_standby
from tests.lib.installation import Installation
from tests.lib.stack import Postgres


@pytest.fixture
def pair(build, kafka, tmp_path):
    with (
        Postgres(settings={"log_connections": "on"}) as primary,
        Installation(build, primary, kafka, tmp_path, with_standby) as site,
    ):
        yield site
