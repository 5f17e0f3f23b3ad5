"""On two pods, an undo neither overtakes its work nor is overtaken by later work."""

import os
import time

import pytest

from tests.lib.deployment import execute
from tests.lib.stack import wait_until
from tests.sdk.cluster import PATIENCE, ROOT, python_worker, with_worker
from tests.sdk.saga_shop import await_operation, await_task, begin, effects_of, rolled_back, task_file
from tests.sdk.services import CONNECTED, with_services

pytestmark = pytest.mark.full
APP = ROOT / "tests/sdk/apps/undo_order.py"


@pytest.fixture(scope="module", params=["started", CONNECTED])
def shop(request, new_site, tmp_path_factory, python_site):
    setup = (with_services, APP) if request.param == "connected" else (with_worker, python_worker(python_site, APP))
    folder = tmp_path_factory.mktemp("order")
    with new_site(folder, *setup) as made:
        (folder / "key").write_text(os.urandom(32).hex())
        made.settings |= {"key.k1.file": folder / "key", "encryption.write_key": "k1"}
        made.settings["worker.app.stop_timeout_ms"] = 120000
        for pod in (made.start(), made.start()):
            pod.await_events("pod.running", PATIENCE)
        yield made


def unblock(shop, task, what):
    time.sleep(1)  # lets work that does not wait overtake
    task_file(shop, task, f"hold-{what}").unlink()


def test_a_fallback_follows_the_undos_of_the_failed_child(shop):
    begin(shop, "parent", "fallback", "hold-release")
    await_operation(
        shop,
        "parent",
        "o.run_id IN (SELECT parent_run_id FROM @schema@.child_runs JOIN @schema@.rollbacks USING (run_id))",
    )
    unblock(shop, "parent", "release")
    await_task(shop, "parent", "r.status = 'succeeded'")
    assert effects_of(shop, "parent") == ["reserve", "release", "reserve"]


def test_a_resubmitted_order_keeps_its_stock(shop):
    begin(shop, "again", "reserve", "hold-release")
    await_task(shop, "again", "r.status = 'failed'")
    shop.client.submit("reserve", {"fine": True}, task_id="again", dedup="none")
    await_task(shop, "again", "r.status <> 'failed'")
    unblock(shop, "again", "release")
    await_task(shop, "again", "r.status = 'succeeded'")
    assert effects_of(shop, "again") == ["reserve", "release", "reserve"]


def test_an_undo_follows_a_tool_function_that_has_timed_out(shop):
    begin(shop, "slow", "slow", "hold-late")
    await_task(shop, "slow", "r.status = 'failed'")
    unblock(shop, "slow", "late")
    rolled_back(shop, "slow")
    assert effects_of(shop, "slow")[-3:] == ["insert", "late", "release"]


def test_an_undo_follows_the_threads_processes_and_gathered_tasks_of_its_step(shop):
    tasks = ["anyio", "process", "gather"]
    for task in tasks:
        begin(shop, task, "offloaded", "hold-late")
    for task in tasks:
        await_operation(shop, task, "o.created_at < now() - interval '3 s'")
    for task in tasks:
        task_file(shop, task, "hold-late").unlink()
    for task in tasks:
        rolled_back(shop, task)
    assert {task: effects_of(shop, task) for task in tasks} == {task: ["late", "release"] for task in tasks}


def test_an_undo_outlasts_an_outage_and_is_resent_after_a_refusal(shop):
    begin(shop, "locked", "locked", "refuse")
    assert await_operation(shop, "locked", "o.status = 'failed_final'").attempts == 3
    task_file(shop, "locked", "refuse").unlink()
    words = ("rollback", "locked", "--resend", "--reason", "allowed again")
    wait_until(lambda: execute(shop.command(*words, settings={"postgres.dsn": shop.boss_dsn})), PATIENCE, "the resend")
    rolled_back(shop, "locked")
    assert effects_of(shop, "locked") == ["reserve", "lock", "unlock", "release"]


def test_an_operator_can_register_a_resent_undo(shop):
    begin(shop, "by-hand", "locked", "refuse")
    failed = await_operation(shop, "by-hand", "o.status = 'failed_final'")
    task_file(shop, "by-hand", "refuse").unlink()
    # The state after a pod has left the resend to an operator.
    shop.db.sql(
        f"UPDATE @schema@.tool_operations SET undo_state = 'refused' WHERE operation_id = '{failed.compensates}'"
    )
    execute(
        shop.command("op", "compensate", failed.compensates, "--reason", "x", settings={"postgres.dsn": shop.boss_dsn})
    )
    rolled_back(shop, "by-hand")
    assert effects_of(shop, "by-hand") == ["reserve", "lock", "unlock", "release"]


def test_an_undo_waits_for_the_request_of_an_interrupted_step(new_site, tmp_path, python_site):
    with new_site(tmp_path, with_worker, python_worker(python_site, APP)) as shop:
        tasks = ["timeout", "error", "cancel", "sibling", "repeated"]
        shop.start({"pool.undo_delay_ms": 3600000})
        for task in tasks:
            begin(shop, task, "requested")
        wait_until(lambda: "request" in effects_of(shop, "cancel"), PATIENCE, "the request")
        shop.client.cancel("cancel")
        for task in tasks:
            await_task(shop, task, "@schema@.rollback_report(r.run_id) #>> '{waiting,message}' ~ 'was interrupted'")
        assert [effects_of(shop, task) for task in tasks] == [["first", "request"]] * len(tasks)
        begin(shop, "refused", "requested")
        rolled_back(shop, "refused")
        shop.db.sql("UPDATE @schema@.registry SET declaration['undo_delay_ms'] = '0' WHERE name = 'requested'")
        for task in [*tasks, "refused"]:
            rolled_back(shop, task)
            assert effects_of(shop, task) == ["first", "request", "release", "release"]
            shown = execute(shop.command("show", task, settings={"postgres.dsn": shop.boss_dsn})).stdout
            flagged = [
                line.split(".")[0].strip() for line in shown.splitlines() if line.endswith("undone, unconfirmed")
            ]
            assert flagged == {"refused": [], "repeated": ["work_2"]}.get(task, ["work"]), shown
