"""A pod before release 0.10.0 stops the migration, and is reported if it starts afterwards."""

import pytest
from rollout import NEW, Rollout, installation

LIVE = "SELECT FROM holdfast.pod_reports WHERE expires_at > now()"


@pytest.mark.full
def test_a_live_pod_stops_the_migration_and_cannot_return_unnoticed(services, tmp_path):
    with installation(services, "old pods", tmp_path, "0.9.0") as world:
        site = Rollout(world, "0.9.0")
        site.start("straggler", site.old)
        site.wait("the pod's report", lambda: site.sql(LIVE))
        for flags in ((), ("--accept-changes",)):
            refusal = site.try_to_migrate(*flags)
            assert "straggler" in refusal and "0.9.0" in refusal
        assert site.stop("straggler") == 0
        site.migrate_schema()

        site.start("returning", site.old)
        site.wait("the pod's report", lambda: site.sql(LIVE))
        status, doctor = site.cli(NEW, "status").stdout, site.cli(NEW, "doctor", check=False)
        assert "too old for the schema" in status and "returning (0.9.0)" in status
        assert doctor.returncode == 1
        assert any(line.lower().startswith("fail") and "returning" in line for line in doctor.stdout.splitlines())
        assert site.stop("returning") == 0
        assert "too old" not in site.cli(NEW, "status").stdout
