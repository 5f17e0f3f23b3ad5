"""Released pods that know nothing of approval, or of budgets, cannot send a call past them."""

import json

import pytest
from release import released_binary
from rollout import NEW, Rollout, installation
from world import always


@pytest.mark.full
def test_a_released_pod_waits_for_approval(services, tmp_path):
    old = released_binary("0.2.0")
    with installation(services, "approval", tmp_path, old) as world:
        rollout = Rollout(world, old, NEW)

        def decide(verb, task, step):
            query = "SELECT FROM holdfast.pending_approvals WHERE task_id = %s AND operation_id LIKE %s"
            rollout.wait(f"the approval of {step}", lambda: rollout.sql(query, task, f"%/{step}/1"))
            item = json.loads(rollout.cli(NEW, "approval", "list", "--task", task, "--json").stdout)
            assert rollout.bank.executions(item["operation_id"]) == 0
            rollout.cli(
                NEW, "approval", verb, item["operation_id"], "--digest", item["request_digest"], "--reason", "checked"
            )
            return item["operation_id"]

        rollout.start("first", old, "dispatch.enabled=false")
        rollout.submit("queued")
        rollout.wait("the queued call", lambda: rollout.sql("SELECT FROM holdfast.tool_operations"))
        rollout.cli(NEW, "migrate", dsn=world.dsn)
        rollout.start(
            "new",
            NEW,
            "tool.pay.approval=required",
            "pool.enabled=false",
            "ingest.enabled=false",
            "sweep.enabled=false",
        )
        rollout.stop("new")
        rollout.start("second", old)
        rollout.submit("later")
        steps = [
            ("approve", "queued", "first"),
            ("approve", "queued", "second"),
            ("deny", "later", "first"),
            ("approve", "later", "second"),
        ]
        operations = [decide(*step) for step in steps]
        for task in ("queued", "later"):
            rollout.await_run(task)
        assert [rollout.bank.executions(operation) for operation in operations] == [1, 1, 0, 1]
        rollout.await_published()
        always(world)


@pytest.mark.full
def test_a_released_pod_keeps_to_a_budget(services, tmp_path):
    old = released_binary("0.7.0")
    with installation(services, "budget", tmp_path, old) as world:
        rollout = Rollout(world, old, NEW)
        rollout.cli(NEW, "migrate", dsn=world.dsn)
        rollout.start("new", NEW, "tool.pay.budget=1")
        rollout.stop("new")
        rollout.start("old", old)
        rollout.submit("two-calls")
        rollout.wait("the second call waits", lambda: rollout.sql("SELECT FROM holdfast.pending_approvals"))
        item = json.loads(rollout.cli(old, "approval", "list", "--json").stdout)
        operation = item["operation_id"]
        assert (item["step_id"], item["budget_reason"]) == ("second", "budget_exceeded")
        assert rollout.bank.executions(operation) == 0
        rollout.cli(old, "approval", "approve", operation, "--digest", item["request_digest"], "--reason", "checked")
        rollout.await_run("two-calls")
        assert rollout.bank.executions(operation) == 1


@pytest.mark.full
def test_a_released_pod_keeps_to_an_override(services, tmp_path):
    old = released_binary("0.8.0")
    with installation(services, "override", tmp_path, old) as world:
        rollout = Rollout(world, old, NEW)
        rollout.start("first", old, "tool.pay.budget=10")
        rollout.cli(NEW, "migrate", dsn=world.dsn)
        rollout.cli(NEW, "limit", "set", "1", "--tool", "pay", "--reason", "an incident")
        rollout.stop("first")
        rollout.start("second", old, "tool.pay.budget=20")
        rollout.submit("two-calls")
        rollout.wait("the second call waits", lambda: rollout.sql("SELECT FROM holdfast.pending_approvals"))
        item = json.loads(rollout.cli(old, "approval", "list", "--json").stdout)
        assert (item["step_id"], rollout.bank.executions(item["operation_id"])) == ("second", 0)
        assert "1 of 1" in rollout.cli(old, "tool", "list").stdout
        [limit] = json.loads(rollout.cli(NEW, "limit", "show", "--tool", "pay", "--json").stdout)["items"]
        assert (limit["declared"], limit["declared_by"], limit["limit"]) == (20, "pod second", 1)
