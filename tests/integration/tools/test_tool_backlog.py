"""Calls that wait for a busy tool: their order, and pods that join later."""

import pytest

from tests.lib.stack import wait_until
from tests.lib.tool_config import ONLY_DISPATCH, section


@pytest.mark.full
def test_free_slots_go_to_the_highest_priority_and_new_pods_add_slots(house):
    remote = house.remote()
    tool = section("pay", remote.url + "/pay?fault=hang", max_in_flight=1, timeout_ms=120000)

    def start_pod():
        house.pod(ONLY_DISPATCH, "[dispatch]\nclaim_ttl_ms = 240000", tool)

    def in_flight(requests):
        wait_until(lambda: remote.ledger()["requests"] == requests, 60, f"request {requests} arrives")
        return house.db.sql(
            "SELECT operation_id, @schema@.pod_of(dispatch_owner) AS pod FROM @schema@.tool_operations"
            " WHERE status = 'dispatching' ORDER BY pod"
        )

    house.register(house.run_of("bulk"), [f"s{n}" for n in range(200)])
    start_pod()
    in_flight(1)
    [run] = house.db.acquire("test/1", house.db.submit(task="urgent", priority=1000)[0].run_id)
    urgent = house.register(run, ["call"])
    remote.release()
    assert [row.operation_id for row in in_flight(2)] == urgent
    start_pod()
    start_pod()
    assert [row.pod for row in in_flight(4)] == ["pod-1", "pod-2", "pod-3"]
