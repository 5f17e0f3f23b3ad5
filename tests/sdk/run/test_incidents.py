"""A short version of `bench/run incidents`. Each outage lasts until it would have failed a run with three attempts."""

import contextlib

import pytest

from bench.shop.incident import DAMAGE, INCIDENTS, UNKEYED_INCIDENTS, Shop

pytestmark = pytest.mark.timeout(900)
ENOUGH = {
    "bug": "agent_runs WHERE status = 'running' AND failures >= 3",
    "database": "failing_work f WHERE holdfast.is_failing(f) AND since < now() - interval '4 s'",
    "killed": "agent_runs",
}


@pytest.fixture(scope="module")
def shop(new_site, tmp_path_factory):
    folder = tmp_path_factory.mktemp("shop")
    with new_site(folder) as site, contextlib.ExitStack() as cleanup:
        site.pod_dsn = site.postgres.url(site.database)
        yield Shop(site, folder, cleanup)


@pytest.mark.full_except("503", "database", "bug", "mail 503")
@pytest.mark.parametrize("incident", [*INCIDENTS, *UNKEYED_INCIDENTS])
def test_an_incident_only_delays_orders(shop, incident):
    enough = ENOUGH.get(incident, "tool_pauses WHERE failing_since IS NOT NULL")
    # With seven orders, none is in progress when the outage begins, so that no late success can end the hold.
    figures = shop.go_through(incident, 16 if incident == "killed" else 7, lambda _: not shop.count(enough))
    assert {name: figures[name] for name in DAMAGE} == dict.fromkeys(DAMAGE, 0)
    assert figures["commands"] == (incident in UNKEYED_INCIDENTS)
