"""Switchover and loss of the primary under Patroni, in strict mode, under load and without an operator.

`pytest -s` prints the times from promotion to resumed work. HOLDFAST_RESUME_S=10 enforces the target on an idle machine.
"""

import concurrent.futures
import os
import threading

import pytest

from tests.integration.failover.unattended import Unattended
from tests.lib.patroni import Cluster

pytestmark = pytest.mark.timeout(600)
RESUME_S = float(os.environ.get("HOLDFAST_RESUME_S", "60"))
# Such a run was stored, leased, had its tool called and finished on the new primary.
FIRST_NEW_RUN = """SELECT extract(epoch FROM min(updated_at))::float8 FROM holdfast.agent_runs
                    WHERE status = 'succeeded' AND created_at > to_timestamp(%s)"""


@pytest.mark.full
def test_work_resumes_after_switchover_and_kill(build, kafka, tmp_path):
    stop = threading.Event()
    with (
        Cluster() as cluster,
        Unattended(build, kafka, tmp_path) as site,
        concurrent.futures.ThreadPoolExecutor() as threads,
    ):
        cluster.start()
        site.install(cluster.dsn("postgres"), "strict")
        pods = [site.pod(name) for name in ("p1", "p2")]

        def submit():
            while not stop.wait(0.05):
                site.submit()

        load = threads.submit(submit)
        try:
            for timeline, fault in ((2, cluster.switch_over), (3, cluster.kill_primary)):
                site.wait("SELECT count(*) = 2 FROM pg_stat_replication WHERE state = 'streaming'")
                site.wait(
                    "SELECT count(*) > %s FROM holdfast.agent_runs WHERE status = 'succeeded'", site.submitted + 40
                )
                fault()
                site.wait("SELECT open AND timeline = %s FROM holdfast_v1.gate_status()", timeline)
                promoted = cluster.with_role("leader").promoted_at()
                resumed = site.wait(FIRST_NEW_RUN, promoted) - promoted
                print(f"{fault.__name__}: the first new run finished {resumed:.1f} s after the promotion")
                assert resumed < RESUME_S
        finally:
            stop.set()
        load.result()
        site.assert_exactly_once()
        print(f"{site.submitted} tasks, each executed and reported once")
        assert site.value("SELECT array_agg(login || ' ' || act) FROM holdfast.gate_log") == ["pod open"] * 2
        assert all(pod.alive() for pod in pods)
