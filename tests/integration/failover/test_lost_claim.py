"""A pod loses its database between the claim of a call and the record of its result."""

import psycopg
import pytest

from tests.integration.failover.unattended import Unattended
from tests.lib.proxy import Wire
from tests.lib.stack import Postgres, wait_until

pytestmark = pytest.mark.timeout(300)
SHORT_CLAIMS = "timeout_ms = 4000\n[dispatch]\nclaim_ttl_ms = 5000\n"
SEPARATE_CLAIMS = "[pool]\nlive_ms = 0\n"


class Outage(Wire):
    """Resets every connection from the moment that a claim is visible, until `end`."""

    def __init__(self, port, observer):
        self.observer, self.began = observer, False
        super().__init__(port)

    @property
    def forwards_down(self):
        claimed = "SELECT FROM holdfast.tool_operations WHERE status = 'dispatching'"
        if self.began or not self.observer.execute(claimed).rowcount:
            return True
        self.watch = lambda _: "before"
        for link in list(self.links):
            link.cut()
        self.began = True
        return False

    @forwards_down.setter
    def forwards_down(self, _):
        pass

    def end(self):
        self.watch = None


@pytest.fixture
def site(build, kafka, tmp_path):
    with Unattended(build, kafka, tmp_path) as made:
        yield made


def lose_claim(site, options):
    server = site.enter_context(Postgres())
    site.install(server.dsn, "async", options)
    observer = site.enter_context(psycopg.connect(server.dsn, autocommit=True))
    outage = site.enter_context(Outage(server.port, observer))
    site.pod("p1", server.dsn.replace(f":{server.port}", f":{outage.port}"))
    site.submit()
    wait_until(lambda: outage.began, 120, "a claim")
    return outage


@pytest.mark.full
def test_a_closed_gate_only_delays_the_call(site):
    """Every promotion and restart closes the gate for a moment."""
    outage = lose_claim(site, "[dispatch]\nclaim_ttl_ms = 300000\n")
    site.command("gate", "close", "--reason", "failover")
    outage.end()
    site.wait("SELECT status <> 'dispatching' FROM holdfast.tool_operations")
    site.command("gate", "open", "--reason", "failover")
    site.assert_exactly_once()


@pytest.mark.full
@pytest.mark.parametrize("options", [SHORT_CLAIMS, SHORT_CLAIMS + SEPARATE_CLAIMS], ids=["commit", "separate"])
def test_a_claim_that_expires_during_the_outage_needs_no_operator(site, options):
    outage = lose_claim(site, options)
    site.wait("SELECT dispatch_until < now() - interval '2 s' FROM holdfast.tool_operations")
    assert site.value("SELECT expired FROM holdfast_v1.expire_claims(1)") == 1
    outage.end()
    site.assert_exactly_once()


@pytest.mark.full
def test_a_response_that_outlives_its_claim_needs_no_operator(site):
    server = site.enter_context(Postgres())
    site.install(server.dsn, "async", SHORT_CLAIMS)
    wire = site.enter_context(Wire(server.port))
    wire.protocol, wire.watch = "pg", lambda message: "before" if message.kind == "record_result" else None
    site.pod("p1", server.dsn.replace(f":{server.port}", f":{wire.port}"))
    site.submit()
    site.wait("SELECT status = 'unknown' AND attempts > attempts_not_sent FROM holdfast.tool_operations")
    wire.watch = None
    site.assert_exactly_once()
