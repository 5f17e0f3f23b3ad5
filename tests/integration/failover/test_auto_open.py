"""Whole pods across promotions, a rotated login and pg_upgrade."""

import subprocess
import urllib.request

import pytest

from tests.integration.failover.unattended import Unattended
from tests.lib.replica import Pair
from tests.lib.stack import Postgres, wait_until

pytestmark = pytest.mark.timeout(300)
SHORT_CLAIMS = "timeout_ms = 7000\n[dispatch]\nclaim_ttl_ms = 8000\n"


@pytest.fixture
def site(build, kafka, tmp_path):
    with Unattended(build, kafka, tmp_path) as made:
        yield made


@pytest.mark.full
def test_async_promotion_with_a_frozen_primary(site):
    pair = site.enter_context(Pair())
    site.install(pair.dsn, "async", SHORT_CLAIMS)
    pod = site.pod("p1")
    site.submit()
    site.drain()
    pair.cut()
    pair.old.pause()
    pair.promote()
    site.dsn = pair.standby.dsn
    site.submit()
    site.assert_exactly_once()
    assert len(pod.await_events("failover.opened", 60)) == 1
    assert site.value("SELECT lost_claim_ms = 8000 AND gate_changed_at >= lost_claims_until FROM holdfast.control")

    # A rotated secret takes effect at the next connect.
    site.value("CREATE ROLE rotated LOGIN IN ROLE holdfast_worker; ALTER ROLE pod NOLOGIN")
    (site.folder / "dsn").write_text(pair.standby.url(user="rotated") + "\n")
    site.value("SELECT count(pg_terminate_backend(pid)) FROM pg_stat_activity WHERE usename = 'pod'")
    site.submit()
    site.drain()
    pod.process.terminate()
    assert pod.wait() == 0


@pytest.mark.full
def test_lost_writes_are_recovered_without_an_operator(site):
    pair = site.enter_context(Pair())
    site.install(pair.dsn, "async", SHORT_CLAIMS)
    pod = site.pod("p1")
    pair.cut()
    site.submit()
    site.drain()
    pair.fence()
    pair.promote()

    def ready_but_closed():
        with urllib.request.urlopen(f"http://{pod.admin_address()}/readyz?verbose", timeout=30) as response:
            return b"the gate is closed" in response.read()

    wait_until(ready_but_closed, 60, "/readyz is 200 and mentions the gate")
    site.submit()
    assert pod.await_events("failover.recovered", 120)[0]["finished_runs"] == 1
    site.assert_exactly_once()


@pytest.mark.full
def test_the_pg_upgrade_runbook(site):
    """Upgrading to the same major version changes the system identifier too."""
    old, new = site.enter_context(Postgres()), Postgres()
    site.callback(new.close)
    site.install(old.dsn, "async")
    pod = site.pod("p1")
    site.submit()
    site.drain()
    site.command("gate", "close", "--reason", "pg_upgrade")
    site.submit()
    site.wait("SELECT count(*) = 2 FROM holdfast.agent_runs")
    pod.process.terminate()
    assert pod.wait() == 0
    old.stop()
    new.prepare()
    new.prepared = True
    upgrade = [
        f"{new.bindir()}/pg_upgrade",
        "-b",
        old.bindir(),
        "-d",
        old.data,
        "-D",
        new.data,
        "-U",
        "postgres",
        "--no-sync",
    ]
    subprocess.run(upgrade, cwd=new.data, user=new.user, timeout=200, check=True)
    site.dsn = new.start().dsn
    site.command("failover", "audit", "--keep-closed")
    site.command("gate", "open", "--nothing-lost", "--reason", "pg_upgrade")
    site.pod("p2")
    site.assert_exactly_once()
