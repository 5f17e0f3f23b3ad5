"""The test servers leave nothing behind that a later run could run out of."""

import re
import subprocess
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


def test_postgres_restarts_after_a_kill_that_races_with_a_new_connection(monkeypatch):
    run, clients = subprocess.run, []

    def connect_after_listing(command, **options):
        result = run(command, **options)
        if command[0] == "pgrep" and not clients:
            busy = "set client_connection_check_interval = 0; select count(*) from (select generate_series(1, 1e8)) n"
            clients.append(subprocess.Popen(["psql", "-Xd", server.dsn, "-c", busy], stderr=subprocess.DEVNULL))
            with pytest.raises(subprocess.TimeoutExpired):
                clients[0].wait(0.3)
        return result

    with Postgres() as server:
        monkeypatch.setattr(subprocess, "run", connect_after_listing)
        server.restart(kill=True)
        assert server.psql("select 1") == "1"
    assert clients[0].wait(10) != 0
