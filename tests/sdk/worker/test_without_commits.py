"""A pod that can renew leases, but cannot store anything, leaves its work to other pods."""

import pytest
from psycopg.conninfo import make_conninfo

from tests.sdk.cluster import PATIENCE, with_worker
from tests.sdk.connecting import begin, unblock
from tests.sdk.languages import worker

pytestmark = [pytest.mark.full, pytest.mark.timeout(600)]
LEASE = {"lease.ttl_ms": 15000, "lease.heartbeat_timeout_ms": 6900}


def test_a_pod_that_cannot_commit_gives_up_its_runs_and_partitions(request, new_site, tmp_path):
    with new_site(tmp_path, with_worker, "PREFIX=a " + worker(request, "python", "fleet")) as site:
        site.db.sql("CREATE ROLE limited LOGIN IN ROLE holdfast_worker")
        pod = site.start(LEASE | {"postgres.dsn": make_conninfo(site.pod_dsn, user="limited")})
        held = begin(site, "a_step", "held", {})
        functions = "FUNCTION holdfast_v1.commit_step, holdfast_v1.submit"
        site.db.sql(f"GRANT EXECUTE ON {functions} TO pod; REVOKE EXECUTE ON {functions} FROM holdfast_worker")
        unblock(site, "held")
        later = [site.client.submit("a_nap", {}) for _ in range(20)]
        other = site.start(LEASE)
        for submission in held, *later:
            submission.result(PATIENCE)
        assert pod.events("lease.given_up") and pod.events("ingest.left_group")
        site.db.sql(f"GRANT EXECUTE ON {functions} TO limited")
        other.process.terminate()
        assert other.wait(PATIENCE) == 0
        site.client.submit("a_nap", {}).result(PATIENCE)
