"""Limits by key at a tool, the list of queues and paused tenants, on real pods with encryption."""

import json

import pytest

from tests.lib.api_stack import VIEWER
from tests.lib.stack import wait_until

SETTINGS = ["tool.pay.key_by=/account", "tool.pay.key_rate_limit=1", "tool.pay.key_rate_period_ms=24h"]


def pay(console, task, account, tenant="default"):
    steps = [{"id": "call", "tool": "pay", "request": {"account": account}}]
    console.submit(task, {"steps": steps}, handler="plan", tenant_id=tenant)


def test_a_key_at_its_limit_is_listed_and_delays_no_other(console):
    pay(console, "first", "hot")
    console.await_run("first", "succeeded")
    for task in ("second", "third"):
        pay(console, task, "hot")
        console.await_run(task, "rate")
    pay(console, "other", 7)
    console.await_run("other", "succeeded")
    queue = json.loads(console.cli("queues", "pay", "--json").stdout)
    assert (queue["key"], queue["waiting"], queue["task_id"]) == ("hot", 2, "second")
    assert console.call("listQueues", name="pay", token=VIEWER)["items"] == [queue | {"key": None}]


@pytest.mark.full
def test_a_paused_tenant_waits_for_its_resume(console):
    console.cli("tenant", "pause", "acme", "-r", "flood", code=1)
    pay(console, "before", "a", "acme")
    console.await_run("before", "succeeded", "acme")
    console.cli("tenant", "pause", "acme", "-r", "flood", "--by", "oncall")
    pay(console, "during", "b", "acme")
    assert console.await_run("during", "paused", "acme")["status"] == "pending"
    assert "tenant acme is paused. cause paused by oncall: flood" in " ".join(console.cli("status").stdout.split())
    assert "during  (tenant paused)" in console.cli("queues").stdout
    pay(console, "beside", "b")
    console.await_run("beside", "succeeded")
    console.call("resumeTenant", "acme")
    console.await_run("during", "succeeded", "acme")
    console.call("pauseTenant", "acme")
    assert [row["name"] for row in console.call("getStatus")["paused_tenants"]] == ["acme"]
    wait_until(lambda: console.call("listOutages")["items"] == [], 60, "nothing fails")
