"""Approval on real pods, with encryption: every kind of tool, the API's roles and tenants, and the commands."""

import sys
import urllib.request

import psycopg
import pytest

from tests.lib.api_stack import OPERATOR, VIEWER
from tests.lib.stack import ROOT, wait_until

ACME, READER = (f"{name}-0123456789abcdef" for name in ("acme", "reader"))
REQUEST = {"card": "4111", "cents": 2**63 - 1, "note": "CANARY-REQUEST"}
SETTINGS = [
    f"api.operator_tokens=ops:{OPERATOR} shop[acme]:{ACME}",
    f"api.reader_tokens=support:{READER}",
    "tool.pay.approval=required",
    "tool.script.kind=exec",
    "tool.script.command=echo 1 #",
    "tool.script.timeout_ms=60000",
    "tool.script.approval=required",
    "tool.hasty.kind=exec",
    "tool.hasty.command=echo 1 #",
    "tool.hasty.approval=required",
    "tool.hasty.approval_timeout_ms=50ms",
    "tool.spend.kind=exec",
    "tool.spend.command=echo 1 #",
    "tool.spend.timeout_ms=60000",
    "tool.spend.budget=100",
    "tool.spend.budget_of=/cents",
    "tool.spend.key_by=/card",
    "tool.server.kind=mcp",
    f"tool.server.command={sys.executable} {ROOT}/tests/lib/mcp/hostile.py /dev/null --stdio",
    "tool.server.mcp_tool=pay",
    "tool.server.mcp_revision=2025-06-18",
    "tool.server.timeout_ms=60000",
    "tool.pay.timeout_ms=60000",
    "tool.server.approval=required",
]


def pending(console, task, tool="pay", tenant="default", request=REQUEST):
    console.submit(
        task, {"steps": [{"id": "call", "tool": tool, "request": request}]}, handler="plan", tenant_id=tenant
    )
    console.await_run(task, "approval", tenant)
    [approval] = console.call("listApprovals", task=task, tenant=tenant)["items"]
    return approval


def decide(console, verb, approval, expect=200, **options):
    body = {"request_digest": approval["request_digest"]} | options.pop("body", {})
    return console.call(f"{verb}Operation", approval["operation_id"], body, expect=expect, **options)


@pytest.mark.parametrize("tool", ["pay", "script", "server"])
def test_a_call_is_sent_once_its_digest_is_approved(console, tool):
    approval = pending(console, tool, tool, request={"step": "chatter"})
    wrong = decide(console, "approve", approval, 409, body={"request_digest": "sha256:" + "0" * 64})
    assert wrong["code"] == "digest_mismatch"
    operation = console.call("getOperation", approval["operation_id"])
    assert (operation["approval"], operation["attempts"]) == ("pending", 0)
    assert [decide(console, "approve", approval)["approval"] for _ in range(2)] == ["approved"] * 2
    assert console.await_run(tool, "succeeded")["operations"][0]["approval"] == "approved"
    assert console.remote.executions(approval["operation_id"]) == (tool == "pay")
    entries = [e for e in console.pages("listActions") if e["target"].get("operation_id") == approval["operation_id"]]
    assert [(e["action"], e["by"], e["outcome"]) for e in entries] == [
        ("approveOperation", "ops", outcome) for outcome in ("ok", "ok", "digest_mismatch")
    ]
    assert entries[0]["target"]["request_digest"] == approval["request_digest"]


def test_a_denial_reaches_the_task_and_is_stored_encrypted(console):
    approval = pending(console, "denied")
    decide(console, "deny", approval, body={"reason": "CANARY-REASON"})
    run = console.await_run("denied", "failed")
    assert run["operations"][0]["result"] == {"reason": "approval_denied", "detail": "CANARY-REASON"}
    assert decide(console, "approve", approval, 409)["code"] == "terminal"
    assert console.remote.executions(approval["operation_id"]) == 0
    with psycopg.connect(console.dsn) as db:
        for table in ("tool_operations", "operation_evidence", "operator_actions", "outbox_events", "run_data"):
            assert "CANARY" not in str(db.execute(f"SELECT t::text FROM holdfast.{table} t").fetchall()), table


@pytest.mark.full
def test_a_timeout_fails_the_call(console):
    console.submit("late", {"steps": [{"id": "call", "tool": "hasty"}]}, handler="plan")
    [operation] = console.await_run("late", "failed")["operations"]
    assert (operation["result"]["reason"], operation["attempts"]) == ("approval_timeout", 0)


def test_a_budget_reads_encrypted_and_masked_requests(console):
    for card in ("1", "2"):
        step = {"id": "call", "tool": "spend", "request": {"card": card, "cents": 90}}
        console.submit(f"card-{card}", {"steps": [step]}, handler="plan")
        console.await_run(f"card-{card}", "succeeded")
    waiting = [pending(console, f"over-{n}", "spend", request={"card": "1", "cents": n}) for n in (10.5, 20, "one")]
    assert [(one["budget_reason"], one["amount"]) for one in waiting] == [
        ("budget_exceeded", 10.5),
        ("budget_exceeded", 20),
        ("budget_amount_invalid", None),
    ]
    assert "budget: 90 of 100 used, 3 waiting" in console.cli("status").stdout
    assert [tool["budget"]["used"] for tool in console.call("getStatus")["tools"] if "budget" in tool] == [90]
    assert "3  90 of 100, by tenant default, as in task " in console.cli("tool", "list").stdout
    assert [tool["budget"]["waiting"] for tool in console.lines("tool", "list") if "budget" in tool] == [3]
    metrics = f"http://127.0.0.1:{console.facts['pods'][0]['admin_port']}/metrics"

    def has_gauges():
        with urllib.request.urlopen(metrics, timeout=60) as response:
            lines = set(response.read().decode().splitlines())
        return {'holdfast_budget_used_ratio{tool="spend"} 0.9', 'holdfast_budget_calls_waiting{tool="spend"} 3'} < lines

    wait_until(has_gauges, 60, "the gauges")
    review = console.cli("bulk", "approve", "--tool", "spend", "--dry-run")
    assert "exceeded the budget" in review.stdout
    assert "total for spend: 30.5 in 2 calls, and 1 calls whose amount is unknown" in review.stderr
    console.cli("bulk", "approve", "--tool", "spend", "--expect", review.stderr.split()[-1], "--reason", "checked")
    for one in waiting:
        console.await_run(one["task_id"], "succeeded")
    assert "budget: 120.5 of 100 used, 0 waiting" in console.cli("status").stdout


def test_the_api_decides_exactly_the_calls_whose_total_it_has_shown(console):
    def wait(task, cents, tenant="acme"):
        return pending(console, f"bulk-{task}", "spend", tenant, {"card": "9", "cents": cents})

    def bulk(verb, expect=200, code=None, **fields):
        body = {"filter": {"tool": "spend"}} | ({"expect": code} if code else {}) | fields
        return console.call(f"bulk{verb}", body=body, expect=expect, token=ACME)

    foreign, *shown = wait("foreign", 500, "other"), wait("a", 100.1), wait("b", 100.2), wait("c", "many")
    preview = bulk("Approve", dry_run=True)
    assert preview["items"] == shown
    assert preview["totals"] == [{"tool": "spend", "amount": 200.3, "calls": 3, "without_amount": 1}]
    late = wait("late", 700)
    for code in None, "1001-x", "-1":
        bulk("Approve", 400, code)
    done = bulk("Approve", code=preview["expect"])
    assert (done["applied"], done["refusals"], done["more"]) == (3, [], True)
    for one in shown:
        console.await_run(one["task_id"], "succeeded", "acme")
    bulk("Deny", 409, preview["expect"])
    assert console.pages("listApprovals", tool="spend") == [foreign, late]
    assert bulk("Deny", code=bulk("Deny", dry_run=True)["expect"])["applied"] == 1
    console.await_run(late["task_id"], "failed", "acme")
    decide(console, "deny", foreign)
    entries = [e for e in console.pages("listActions") if e["action"].startswith("bulk") and e["outcome"] == "ok"]
    assert [(e["action"], e["by"]) for e in entries] == [("bulkDeny", "shop"), ("bulkApprove", "shop")]


@pytest.mark.parametrize(
    ("settings", "message"),
    [
        (["budget=1", "budget_of=cents"], "must be a JSON pointer"),
        (["budget_of=/cents"], "require budget"),
        (["key_budget=1"], "requires key_by"),
        (["budget=1", "total_budget=1"], "cannot be combined"),
        (["budget=1", "budget_default=1,5"], "must be a number"),
        (["budget_of_result=/cost"], "require budget"),
        (["total_budget=1", "approval=required"], "remove one of them"),
        (["budget=1", "approval=required"], "remove one of them"),
    ],
)
def test_a_budget_that_makes_no_sense_is_refused(console, settings, message):
    flags = [f"--set=tool.bad.{setting}" for setting in ("kind=exec", "command=true", *settings)]
    assert message in console.cli("config", "check", *flags, code=1).stderr


def test_roles_and_tenants(console):
    own, other = pending(console, "own", tenant="acme"), pending(console, "other", tenant="other")
    assert console.pages("listApprovals", token=ACME) == [own]
    assert own["request"] == REQUEST | {"card": "[masked]"}
    for token, request in ((READER, own["request"]), (VIEWER, None)):
        assert console.pages("listApprovals", token=token, tenant="acme")[0]["request"] == request
        decide(console, "approve", own, 403, token=token)
    decide(console, "approve", other, 404, token=ACME)
    decide(console, "approve", other, 404, tenant="acme")
    console.call("approveOperation", own["operation_id"], expect=400, token=ACME)
    console.call("liftApproval", "pay", expect=403, token=ACME)
    assert console.call("liftApproval", "pay", expect=409)["code"] == "not_allowed"
    decide(console, "approve", own, token=ACME, tenant="acme")
    console.await_run("own", "succeeded", "acme")
    console.call("cancelTask", "other", tenant="other")
    assert console.pages("listApprovals", tenant="other") == []


@pytest.mark.full
def test_commands_events_and_metrics(console):
    first, second = pending(console, "first", "script"), pending(console, "second", "script")
    assert console.lines("approval", "list", "--tool", "script") == [first, second]
    listed = console.cli("approval", "list", "--tool", "script", "--limit", "1")
    assert first["request_digest"] in listed.stdout and str(REQUEST["cents"]) in listed.stdout
    assert "4111" not in listed.stdout and "the oldest 1" in listed.stderr
    assert "needs approval: 2 pending" in console.cli("status").stdout
    assert "approval pending" in console.cli("show", "first").stdout

    def metrics():
        with urllib.request.urlopen(
            f"http://127.0.0.1:{console.facts['pods'][0]['admin_port']}/metrics", timeout=60
        ) as response:
            return response.read().decode()

    wait_until(lambda: 'holdfast_approvals_pending{tool="script"} 2' in metrics(), 60, "the gauge")
    assert 'holdfast_tool_oldest_queued_seconds{tool="script"} 0\n' in metrics()

    def command(verb, approval, *flags, code=0):
        done = console.cli("approval", verb, approval["operation_id"], "--reason", "checked", *flags, code=code)
        return done.stdout + done.stderr

    assert "--digest is missing" in command("approve", first, code=2)
    assert "digest_mismatch" in command("approve", first, "--digest", "sha256:0", code=1)
    command("approve", first, "--digest", first["request_digest"], "--by", "ann")
    command("deny", second, "--digest", second["request_digest"])
    assert "deploy without the setting" in console.cli("approval", "lift", "script", "--reason", "x", code=1).stdout
    console.await_run("first", "succeeded")
    console.await_run("second", "failed")
    assert [e["action"] for e in console.lines("audit", "--limit", "3")] == [
        "liftApproval",
        "denyOperation",
        "approveOperation",
    ]
    events = console.lines("tail", "--from-beginning", "--task", "first", "--until-terminal", "1", "--timeout", "60")
    types = list(dict.fromkeys(event["type"] for event in events))  # the embedded broker may repeat events
    assert types[1:4] == ["operation.approval_requested", "operation.approved", "operation.succeeded"]


@pytest.mark.full
def test_the_approver_sees_invisible_characters(console):
    request = {"to": "a\u200bb\U000e0041\ufe0f\u3164\xa0é"}
    approval = pending(console, "invisible", request=request)
    for command in (("approval", "list", "--task", "invisible"), ("op", "show", approval["operation_id"])):
        assert not set(console.cli(*command).stdout) & set(request["to"][3:-1] + "\u200b")
    assert r"a\u200bb\udb40\udc41\ufe0f\u3164\u00a0é" in console.cli("approval", "list", "--task", "invisible").stdout
    assert console.lines("approval", "list", "--task", "invisible")[0]["request"] == request
    console.cli("cancel", "invisible")


@pytest.mark.full
@pytest.mark.parametrize(("verb", "status"), [("approve", "succeeded"), ("deny", "failed")])
def test_a_bulk_decision_covers_exactly_the_calls_of_its_dry_run(console, verb, status):
    bulk = ("bulk", verb, "--tenant", verb, "-r", "checked")
    listed = [pending(console, task, tenant=verb) for task in "ab"]
    console.cli(*bulk, code=2)
    preview = console.cli(*bulk, "--dry-run")
    assert all(one["operation_id"] in preview.stdout for one in listed)
    later = [pending(console, task, tenant=verb) for task in "cd"]
    for code in (0, 1):
        console.cli(*bulk, "--expect", preview.stderr.split()[-1], code=code)
    assert console.pages("listApprovals", tenant=verb) == later
    for task in "ab":
        console.await_run(task, status, verb)
