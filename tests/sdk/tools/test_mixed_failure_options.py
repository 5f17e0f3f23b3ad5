"""While a deploy replaces cleanup code with rollback_on or an undo, each failed order is refunded once."""

import collections

import pytest

from tests.sdk.cluster import PATIENCE, with_worker
from tests.sdk.languages import worker

pytestmark = [pytest.mark.full, pytest.mark.timeout(900)]


@pytest.mark.parametrize("handler", ["order", "saga"])
def test_two_live_builds_refund_each_order_once(new_site, handler, request, tmp_path):
    with new_site(tmp_path, with_worker, worker(request, "python", "refunds")) as site:
        orders = []
        for name in ("old", "new"):
            command = f"BUILD={name} {site.settings['worker.app.command']}"
            # Every wait parks, so runs move between the pods.
            settings = {"worker.app.command": command, "worker.app.build": name, "pool.live_ms": 0}
            site.start(settings).await_events("worker.started", PATIENCE)
        site.until("count(*) = 2 FROM @schema@.pod_handlers WHERE handler = 'order'")
        for _ in range(20):
            for _ in range(10):
                orders.append(site.client.submit(handler, {}).task_id)
            site.until(
                f"count(*) = {len(orders)} FROM @schema@.agent_runs WHERE handler = '{handler}' AND status = 'failed'"
            )
            site.until("NOT EXISTS (SELECT FROM @schema@.rollbacks WHERE ended_at IS NULL)")
            effects = collections.Counter((tmp_path / f"{task}.effects").read_text() for task in orders)
            if len(effects) > 1 and len(orders) >= 30:
                break
        assert set(effects) == {"pay\nrefund\n", "pay\nrepay\n"}, effects
        hooks = effects["pay\nrepay\n"] if handler == "order" else 0
        site.until(f"count(*) = {hooks} FROM @schema@.agent_runs WHERE handler = 'alert'")
