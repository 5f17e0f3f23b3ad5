"""What the database call runtime makes of standbys, promotions, lost histories and waits for a synchronous standby.

Real servers: a primary, a streaming standby, and a third one that has nothing to do with them.
"""
import re

import pytest

from tests.lib import stack
from tests.lib.replica import Standby
from tests.lib.pooler import Pooler
from tests.integration.failover.db_probe import NOTE, Probe


@pytest.fixture(scope="module")
def primary():
    with stack.Postgres() as server:
        server.psql(NOTE, server.database)
        yield server


@pytest.fixture(scope="module")
def standby(primary):
    with Standby(primary, settings={"cluster_name": "s1", "synchronous_standby_names": ""}) as server:
        yield server


@pytest.fixture
def probe(build, primary):
    opened = []

    def open_one(**options):
        opened.append(Probe(build, primary.dsn, **options))
        assert opened[-1].ask("connect")["outcome"] == "ok"
        return opened[-1]

    yield open_one
    for one in opened:
        one.close()


@pytest.fixture
def synchronous(primary, standby):
    """Commits wait for the standby, and it does not answer."""
    stack.wait_until(lambda: primary.psql("select state from pg_stat_replication") == "streaming", 60, "streaming")
    primary.psql("alter system set synchronous_standby_names = 's1'")
    primary.psql("select pg_reload_conf()")
    stack.wait_until(lambda: primary.psql("select sync_state from pg_stat_replication") == "sync", 60, "synchronous")
    primary.psql("checkpoint")  # commits wait only once the checkpointer has read the setting
    standby.pause()
    yield standby
    standby.resume()
    primary.psql("set synchronous_commit = local; alter system reset synchronous_standby_names")
    primary.psql("select pg_reload_conf()")
    stack.wait_until(lambda: not waiting(primary), 60, "no waiting commit is left for the next test")


def waiting(primary):
    return primary.psql("select pid from pg_stat_activity where wait_event = 'SyncRep'")


@pytest.mark.full
def test_a_statement_that_waits_for_a_standby_keeps_its_connection(primary, probe, synchronous):
    lane = probe(timeout_ms=2000, wait_for_standby=True)
    lane.say("write")
    stack.wait_until(lambda: waiting(primary), 60, "a commit that waits")
    pid = waiting(primary)

    def says_so():
        return lane.ask("waits") == {"waits": True}

    stack.wait_until(says_so, 60, "the process to know that it waits")
    synchronous.resume()
    answer = lane.hear()
    assert answer["outcome"] == "ok" and str(answer["pid"]) == pid
    assert lane.ask("waits") == {"waits": False}


@pytest.mark.full
def test_a_heartbeat_does_not_wait(primary, probe, synchronous):
    lane = probe(timeout_ms=2000, wait_for_standby=False)
    answer = lane.ask("write")
    assert answer["outcome"] == "db_unknown" and not answer["connected"]


@pytest.mark.full
@pytest.mark.parametrize("end", ["pg_cancel_backend", "pg_terminate_backend"])
def test_a_cancelled_wait_is_unknown_and_not_success(primary, probe, synchronous, end):
    lane = probe()
    lane.say("write")
    stack.wait_until(lambda: waiting(primary), 60, "a commit that waits")
    primary.psql(f"select {end}({waiting(primary)})")
    answer = lane.hear()
    assert answer["outcome"] == "db_unknown" and not answer["connected"]


@pytest.mark.full
def test_several_hosts_lead_to_the_primary(build, primary, standby):
    lane = Probe(build, re.sub(r"@[^/]*/", f"@{stack.HOST}:{standby.port},{stack.HOST}:{primary.port}/", primary.dsn))
    assert lane.ask("connect")["outcome"] == "ok"
    assert lane.ask("write")["outcome"] == "ok"
    lane.close()


def test_lanes_share_a_poolers_connection(build, primary):
    with Pooler(primary) as pooler:
        lanes = [Probe(build, f"postgresql://postgres@{stack.HOST}:{pooler.port}/{primary.database}", pooler=True)
                 for _ in range(3)]
        for lane in lanes:
            assert lane.ask("connect")["outcome"] == "ok"
        for _ in range(5):
            for lane in lanes:
                assert lane.ask("write")["outcome"] == "ok"
        stack.wait_until(lambda: primary.psql("select count(*) from pg_stat_activity where application_name = 'schemas probe'") == "1",
                         60, "one connection for all")
        for lane in lanes:
            lane.close()


@pytest.mark.full
def test_another_system_stops_the_pod_until_it_is_confirmed(probe):
    lane = probe()
    with stack.Postgres() as other:
        lane.ask(f"dsn {other.dsn}")
        answer = lane.ask("connect")
        assert answer["outcome"] == "other_system" and not answer["connected"]
        assert "restart this process, which confirms the change" in answer["message"]
        lane.ask("restart")
        assert lane.ask("connect")["outcome"] == "ok"


@pytest.mark.full
def test_after_a_promotion_the_old_primary_is_refused(primary, standby, probe):
    lane = probe()
    lane.ask(f"dsn {standby.dsn}")
    answer = lane.ask("connect")
    assert answer["outcome"] == "not_primary" and "in recovery" in answer["message"]
    standby.psql("select pg_promote()")
    answer = lane.ask("connect")
    assert answer["outcome"] == "ok" and answer["timeline"] == 2
    lane.ask(f"dsn {primary.dsn}")
    answer = lane.ask("connect")
    assert answer["outcome"] == "not_primary" and not answer["connected"]
    assert "timeline 2 was seen" in answer["message"]
