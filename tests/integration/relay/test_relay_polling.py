"""Which events of other processes make the only relay poll faster."""

import re
import time

import pytest

from tests.integration.relay.relay_events import drained
from tests.lib.stack import wait_until

IDLE_INTERVAL = 0.4  # eight times relay.interval_ms
POLLS_PER_EVENT = 4


def polls(house):
    series = r'^holdfast_db_calls_total\{function="events_(?:read|waiting)".* (\d+)$'
    return sum(map(int, re.findall(series, house.get("/metrics"), re.M)))


def polls_faster_after(house, event_type):
    """Whether the relay exceeds its idle rate. A slow machine can only lower the count."""
    start, before = time.monotonic(), polls(house)
    house.db.sql(
        "SELECT @schema@.emit_events(now(), ARRAY[ROW(run_id, tenant_id, task_id, %s::text, 1, revision, '{}')"
        "::@schema@.new_event]) FROM @schema@.agent_runs",
        event_type,
    )
    drained(house)
    time.sleep(1)  # the period in which polls are counted
    return polls(house) - before > POLLS_PER_EVENT + (time.monotonic() - start) / IDLE_INTERVAL


@pytest.mark.full
def test_a_successful_call_is_published_without_faster_polling(new_site, tmp_path):
    with new_site(tmp_path) as house:
        house.run_of("task")
        house.start_pod(house.admin_section() + "[relay]\nlanes = 1\ninterval_ms = 50\n")
        drained(house)
        wait_until(lambda: polls_faster_after(house, "operation.failed"), 60, "the relay polls faster")
        # These events follow each other closely enough to keep the higher rate, if they counted.
        wait_until(lambda: not polls_faster_after(house, "operation.succeeded"), 60, "the relay is at its idle rate")
