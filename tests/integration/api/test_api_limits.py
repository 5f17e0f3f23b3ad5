"""Overrides and actual costs on real pods, with encryption: the commands, the API, tenants and the audit log."""

import json
import urllib.request

import psycopg
import pytest

from tests.lib.api_stack import OPERATOR, VIEWER
from tests.lib.stack import wait_until

ACME, ADMIN_TOKEN = "acme-0123456789abcdef", "admin-0123456789abcdef"
SETTINGS = [
    f"api.operator_tokens=ops:{OPERATOR} shop[acme]:{ACME}",
    f"admin.token={ADMIN_TOKEN}",
    "handler.job.key_by=/account",
    "handler.job.key_concurrency=2",
    *(
        f"tool.{tool}.{setting}"
        for tool in ("spend", "model", "render")
        for setting in ("kind=exec", "timeout_ms=60000", "total_budget=100", "budget_of=/cents")
    ),
    "tool.spend.command=echo 1 #",
    "tool.spend.key_budget=30",
    "tool.spend.key_by=/card",
    "tool.spend.budget_default=7",
    """tool.model.command=echo '{"card": "2.5"}' #""",
    "tool.model.budget_of_result=/card",
    "tool.render.command=exit 1 #",
    "tool.render.budget_of_result=/cost",
]


def call(console, task, state, tool="spend", tenant="default", **request):
    console.submit(
        task, {"steps": [{"id": "call", "tool": tool, "request": request}]}, handler="plan", tenant_id=tenant
    )
    return console.await_run(task, state, tenant)


def remaining(console, **query):
    return [one["remaining"] for one in console.call("getLimits", **query)["items"]]


def test_an_operator_raises_the_budget_of_one_key(console):
    call(console, "first", "succeeded", card="CANARY", cents="19.99")
    call(console, "second", "approval", card="CANARY", cents={"$holdfast": "$bigint", "value": "20"})
    call(console, "foreign", "approval", card="other", cents=31)
    target = "--tool", "spend", "--key", "CANARY"
    assert "key_budget: 30, 19.99 used, 10.01 left" in console.cli("limit", "show", *target).stdout
    done = console.cli("limit", "set", "60", *target, "--until", "2h", "--reason", "CANARY plan")
    assert "key_budget of spend is 60 for one key of tenant default, until" in done.stdout
    call(console, "third", "succeeded", card="CANARY")
    assert remaining(console, tool="spend", key="CANARY", token=VIEWER) == [73.01, 33.01]
    review = console.cli("bulk", "approve", *target, "--dry-run")
    assert "total for spend: 20 in 1 calls" in review.stderr and "warning" not in review.stderr
    assert "(total, declared by pod" in (listed := console.cli("tool", "list").stdout)
    assert "(for each key, an override of 30, declared by pod" in listed

    [override] = console.lines("limit", "list", *target)
    assert override["reason"] == "CANARY plan" and "CANARY plan" in console.cli("limit", "list").stdout
    with psycopg.connect(console.dsn) as db:
        for table in ("limit_overrides", "operator_actions", "budget_accounts", "tool_operations"):
            assert "CANARY" not in str(db.execute(f"SELECT t::text FROM holdfast.{table} t").fetchall()), table
    console.cli("limit", "remove", "--id", override["id"], "--reason", "ended")
    console.cli("limit", "remove", *target, "--reason", "again", code=1)
    entries = [e for e in console.pages("listActions") if e["action"].endswith("Override")]
    assert [(e["action"], e["outcome"], e["target"].get("value")) for e in entries] == [
        ("removeOverride", "missing", None),
        ("removeOverride", "ok", 60),
        ("setOverride", "ok", 60),
    ]
    removed, added = (entry["target"] for entry in entries[1:])
    assert (removed["tool"], removed["tenant"], removed["key_id"]) == (
        "spend",
        override["tenant_id"],
        override["key_id"],
    )
    assert added["replaced"].startswith("the declared value")


def test_an_override_of_zero_holds_one_key_and_a_tenant_only_reads_its_own(console):
    target = {"handler": "job", "tenant": "acme", "key": "4111"}
    own = console.call("setOverride", body=target | {"value": 0})["override"]
    for more in {"tenant": "other"}, {}:
        console.call("setOverride", body={"handler": "job", "value": 5} | more)
    for task, account in ("held", "4111"), ("free", "4242"):
        console.submit(task, {"account": account}, tenant_id="acme")
    console.await_run("free", "succeeded", "acme")
    assert "An override admits no run" in str(console.call("getTask", "held", tenant="acme"))
    assert console.pages("listOverrides", token=ACME) == [own]
    assert remaining(console, handler="job", key="4111", token=ACME) == [0]
    console.call("setOverride", body=target | {"value": 9}, token=ACME, expect=403)
    console.call("removeOverride", body={"id": own["id"]}, token=ACME, expect=403)
    console.call("removeOverride", body=target)
    console.await_run("held", "succeeded", "acme")


@pytest.mark.parametrize(
    ("body", "status"),
    [
        ({"tool": "pay"}, 404),
        ({"tool": "model", "key": "a"}, 409),
        ({"tool": "spend", "handler": "job"}, 400),
        ({"handler": "job", "value": 1001}, 400),
        *(({"tool": "spend", "until": until}, 400) for until in ("soon", "5", "2001-01-01T00:00:00Z", "99999d")),
    ],
)
def test_an_override_that_makes_no_sense_is_refused(console, body, status):
    console.call("setOverride", body={"value": 1} | body, expect=status)


def test_an_encrypted_and_masked_result_replaces_the_reservation(console):
    for n in range(3):
        call(console, f"model-{n}", "succeeded", "model", cents=90)
    wait_until(lambda: remaining(console, tool="model") == [92.5], 60, "the actual costs")


def test_so_does_a_completion(console):
    run = call(console, "render", "unknown_operation", "render", cents=10)
    operation = console.call("getOperation", run["operations"][0]["operation_id"])
    completion = {name: operation[name] for name in ("operation_id", "run_id", "request_digest")}
    request = urllib.request.Request(
        f"http://127.0.0.1:{console.facts['pods'][0]['admin_port']}/v1/completions",
        json.dumps(completion | {"verdict": "succeeded", "result": {"cost": 95}}).encode(),
        {"Authorization": f"Bearer {ADMIN_TOKEN}", "Content-Type": "application/json"},
    )
    urllib.request.urlopen(request, timeout=60).close()
    call(console, "beyond", "approval", "render", cents=10)
