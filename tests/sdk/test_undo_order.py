"""On two pods, an undo neither overtakes its work nor is overtaken by later work."""

import time

import pytest

from tests.sdk.cluster import PATIENCE, ROOT, python_worker
from tests.sdk.saga_shop import Shop


@pytest.fixture(scope="module")
def shop(build, postgres, kafka, tmp_path_factory, python_site):
    worker = python_worker(python_site, ROOT / "tests/sdk/apps/undo_order.py")
    made = Shop(build, postgres, kafka, tmp_path_factory.mktemp("order"), worker)
    made.settings["worker.app.stop_timeout_ms"] = 120000
    for pod in (made.start(), made.start()):
        pod.await_events("worker.started", PATIENCE)
    yield made
    made.finish()


def unblock(shop, task, what):
    time.sleep(1)  # lets work that does not wait overtake
    shop.file(task, f"hold-{what}").unlink()


def test_a_fallback_follows_the_undos_of_the_failed_child(shop):
    shop.begin("parent", "fallback", "hold-release")
    shop.operation(
        "parent", "o.run_id IN (SELECT parent_run_id FROM @schema@.child_runs JOIN @schema@.rollbacks USING (run_id))"
    )
    unblock(shop, "parent", "release")
    shop.until("parent", "r.status = 'succeeded'")
    assert shop.effects("parent") == ["reserve", "release", "reserve"]


def test_a_resubmitted_order_keeps_its_stock(shop):
    shop.begin("again", "reserve", "hold-release")
    shop.until("again", "r.status = 'failed'")
    shop.client.submit("reserve", {"fine": True}, task_id="again", on_active="reject")
    shop.until("again", "r.status <> 'failed'")
    unblock(shop, "again", "release")
    shop.until("again", "r.status = 'succeeded'")
    assert shop.effects("again") == ["reserve", "release", "reserve"]


def test_an_undo_follows_a_tool_function_that_has_timed_out(shop):
    shop.begin("slow", "slow", "hold-late")
    shop.until("slow", "r.status = 'failed'")
    unblock(shop, "slow", "late")
    shop.rolled_back("slow")
    assert shop.effects("slow")[-3:] == ["insert", "late", "release"]


def test_an_undo_follows_the_threads_processes_and_gathered_tasks_of_its_step(shop):
    tasks = ["anyio", "process", "gather"]
    for task in tasks:
        shop.begin(task, "offloaded", "hold-late")
    for task in tasks:
        shop.operation(task, "o.created_at < now() - interval '3 s'")
    for task in tasks:
        shop.file(task, "hold-late").unlink()
    for task in tasks:
        shop.rolled_back(task)
    assert {task: shop.effects(task) for task in tasks} == {task: ["late", "release"] for task in tasks}
