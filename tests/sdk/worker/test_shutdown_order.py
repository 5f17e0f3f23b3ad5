"""A deploy does not cut off new calls, and no attempt or undo overtakes the code of an ending process."""

import signal
import time

import pytest

from tests.lib.stack import wait_until
from tests.sdk.cluster import APPS, PATIENCE, python_worker, with_worker
from tests.sdk.saga_shop import await_operation, await_task, begin, effects_of, rolled_back

NO_GRACE = {"pool.grace_ms": 100, "dispatch.grace_ms": 100}


@pytest.fixture
def shop(new_site, tmp_path, python_site):
    with new_site(tmp_path, with_worker, python_worker(python_site, APPS / "shutdown_order.py")) as made:
        yield made


def start_sagas(shop, tasks, settings=None):
    pod = shop.start(settings)
    for task in tasks:
        begin(shop, task, "saga")
    wait_until(lambda: all(effects_of(shop, task) for task in tasks), PATIENCE, "the first attempts")
    return pod


@pytest.mark.full
def test_a_stopping_pod_claims_no_call(shop):
    old = start_sagas(shop, ["step"], {"pool.grace_ms": 300000})
    old.signal(signal.SIGTERM)
    old.await_events("pod.signal", PATIENCE)
    shop.start({"dispatch.enabled": "false"})
    begin(shop, "payment", "payment")
    await_operation(shop, "payment", "true")
    time.sleep(1)  # ten dispatch intervals
    old.kill()
    assert await_operation(shop, "payment", "true").attempts == 0


@pytest.mark.full
def test_a_step_is_handed_over_after_its_process_has_ended_although_a_call_is_in_flight(shop):
    old = start_sagas(shop, ["step", "call"], NO_GRACE)
    shop.start().await_events("pod.running", PATIENCE)
    old.signal(signal.SIGTERM)
    for task in ("step", "call"):
        rolled_back(shop, task)
        assert effects_of(shop, task) == ["reserve", "reserve", "release"]


@pytest.mark.full
def test_an_undo_waits_for_a_call_that_a_shutdown_has_abandoned(shop):
    old = start_sagas(shop, ["call"], NO_GRACE)
    shop.start().await_events("pod.running", PATIENCE)
    old.signal(signal.SIGTERM)
    await_task(shop, "call", "r.status = 'failed'")
    assert old.wait(PATIENCE) == 0
    assert shop.db.sql(
        "UPDATE @schema@.lingering_calls SET expires_at = now() WHERE expires_at > now() RETURNING attempt"
    )
    rolled_back(shop, "call")
    assert effects_of(shop, "call")[-1] == "release"


@pytest.mark.full
def test_a_tool_function_that_never_returns_is_ended_before_its_undo(shop):
    start_sagas(shop, ["timeout"])
    await_task(shop, "timeout", "r.status = 'failed'")
    shop.db.sql("UPDATE @schema@.lingering_calls SET since = since - interval '10 min'")
    rolled_back(shop, "timeout")
    assert effects_of(shop, "timeout")[-2:] == ["reserve-overlaps", "release"]
