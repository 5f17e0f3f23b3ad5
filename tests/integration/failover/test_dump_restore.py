"""The manual's commands for a dump and its restore on another server, as written."""

import os
import re

import pytest

from tests.integration.failover.lossy import ROOT
from tests.lib.deployment import Deployment, execute
from tests.lib.stack import Postgres, wait_until


@pytest.mark.timeout(300)
@pytest.mark.full_cases("SUPERUSER")
@pytest.mark.parametrize("attribute", ["CREATEROLE", "SUPERUSER"])
def test_a_dump_is_restored_with_its_logins(build, kafka, tmp_path, attribute):
    blocks = re.findall(r"```sh\n(.*?)```", (ROOT / "docs/operations/failover.md").read_text(), re.S)
    (tmp_path / "deploy").symlink_to(ROOT / "deploy")
    binary = tmp_path / "holdfast"
    binary.symlink_to(os.path.abspath(f"{build}/cli/holdfast-test"))

    def follow(program, server):
        [block] = [block for block in blocks if program in block]
        path = f"{tmp_path}:{server.bindir()}:{os.environ['PATH']}"
        execute(["sh", "-ec", block], cwd=tmp_path, env={"PATH": path, "ADMIN_DSN": server.url("app", "admin")})

    with Postgres() as old, Postgres() as new:
        for server in old, new:
            server.psql(f"CREATE ROLE admin LOGIN {attribute}")
            server.psql("CREATE DATABASE app OWNER admin")
        site = Deployment(binary, old.url("app", "admin"), kafka.bootstrap, {"topics.partitions": 1})
        site.install()
        old.psql("INSERT INTO holdfast.registry (kind, name, digest, pod) VALUES ('handler', 'plan', '', '')", "app")
        old.psql("""SELECT holdfast_v1.enqueue('plan', '{"steps": []}', 'kept')""", "app")
        follow("pg_dump", old)
        follow("pg_restore", new)

        site.pod_dsn = new.url("app", "holdfast_oncall")
        execute(site.argv("failover", "recover", "--restored", "--pods-ended", "--yes"))
        with site.running(tmp_path / "pod.log", {"postgres.dsn": new.url("app", "holdfast_pod")}):
            wait_until(lambda: new.psql("SELECT status FROM holdfast.agent_runs", "app") == "succeeded", 120, "the run")
        assert new.psql("SELECT has_table_privilege('holdfast_pod', 'holdfast.agent_runs', 'UPDATE')", "app") == "f"
