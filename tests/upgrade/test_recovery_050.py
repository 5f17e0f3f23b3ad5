"""The current release finishes a recovery that release 0.5.0 has stored."""

import pytest

from tests.integration.failover.lossy import KINDS, Shop
from tests.lib.deployment import execute
from tests.lib.fixtures import build, kafka  # noqa: F401
from tests.lib.replica import Copy
from tests.lib.stack import ROOT, wait_until
from tests.upgrade.release import released_binary, released_clients


@pytest.mark.full
@pytest.mark.parametrize("stage", ["recorded", "read again"])
def test_a_half_finished_recovery(build, kafka, tmp_path, stage):  # noqa: F811
    """`failover audit` records the loss and leaves the gate closed. A pod then reads the lost records, but executes nothing."""
    release = released_clients("0.5.0")
    with Shop(released_binary("0.5.0"), kafka, tmp_path, tree=release) as shop:
        shop.start_pod()
        shop.drain()
        backup = Copy(shop.pg)
        shop.callback(backup.close)
        backup.prepare()
        for kind in KINDS:
            shop.order(kind)
        shop.drain()
        shop.orders.append("open")
        shop.send({"task_id": "open", "handler": "checkout", "input": {"id": "open", "kind": "signal", "ms": 0}})
        wait_until(
            lambda: any(e["task_id"] == "open" and "operation" in e for e in shop.read("results")),
            60,
            "the charge",
            every=0.5,
        )
        shop.stop_pod()
        sent = len(shop.requests())
        shop.pg.close()
        shop.use(backup.start())
        shop.command("gate", "close", "--set-back", "-r", "restored")
        shop.command("failover", "audit", code=1)
        if stage == "read again":
            shop.start_pod()
            wait_until(lambda: len(shop.sql("TABLE holdfast.agent_tasks")) == len(shop.orders), 60, "the lost records")
            shop.stop_pod()
        assert shop.sql("SELECT task_id FROM holdfast.lost_runs WHERE rebuild ORDER BY 1") == [("link-4",), ("saga-5",)]

        shop.site.binary = f"{build}/cli/holdfast-test"
        shop.site.overrides["worker.app.command"] = shop.site.overrides["worker.app.command"].replace(
            str(release), str(ROOT)
        )
        owner = {"postgres.dsn": shop.pg.dsn, "topics.replication_factor": 1}
        # The backup still lists the first pod as live.
        wait_until(
            lambda: not shop.sql("SELECT 1 FROM holdfast.pod_reports WHERE expires_at > now()"), 120, "no live pod"
        )
        execute(shop.site.argv("migrate", "--accept-changes", settings=owner))
        execute(shop.site.argv("topics", "apply", settings=owner))
        shop.command("failover", "recover", "--pods-ended", "--yes")
        shop.start_pod()
        shop.send({"type": "signal", "task_id": "open", "name": "approved"})
        shop.drain()
        assert [(request["tool"], request["order"]) for request in shop.requests()[sent:]] == [("pay", "open")]
        shop.assert_paid_once()
        shop.assert_one_result()
        [(listed,)] = shop.sql("SELECT holdfast.list_losses(10)")
        # That release did not record whether a rollback had ended.
        assert [(entry["verdict"], entry["task_id"]) for entry in listed] == [("rollback_unfinished", "saga-5")]
        shop.stop_pod()
