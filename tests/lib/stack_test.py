"""The test servers leave nothing behind that a later run could run out of."""

import re
from pathlib import Path

import pytest

from tests.lib.stack import Postgres


@pytest.mark.parametrize("paused", [False, True])
def test_postgres_removes_its_shared_memory(paused):
    with Postgres() as server:
        segments = re.findall(r"/dev/shm/PostgreSQL\.\d+", Path(f"/proc/{server.process.pid}/maps").read_text())
        if paused:
            server.pause()
    assert segments
    assert not [segment for segment in segments if Path(segment).exists()]
