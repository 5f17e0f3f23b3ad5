"""With `Prefer: return=minimal`, a task or run has only its outcome, under the usual rules of access."""

import json

import jsonschema

from tests.lib.api_stack import OPERATOR, SPEC, VIEWER

ACME = "acme-0123456789abcdef"
SETTINGS = [f"api.operator_tokens=ops:{OPERATOR} ann[acme]:{ACME}"]
SCHEMA = {"$ref": "#/components/schemas/TaskResult", "components": SPEC["components"]}


def minimal(console, path, token=OPERATOR, expect=200):
    response = console.send("GET", f"/api/v1/{path}", token=token, Prefer="wait=1, return=minimal")
    assert response.status == expect, response.text
    value = json.loads(response.text)
    if expect != 200:
        return value
    jsonschema.validate(value, SCHEMA)
    assert len(response.text) < 1000
    return value["runs"][0]


def test_an_outcome_is_decrypted_and_masked_like_the_whole_run(console):
    decisions = {
        "succeeded": {"decision": "succeed", "output": {"card": "4111", "n": 1}},
        "failed": {"decision": "fail", "failure": {"reason": "declined", "card": "4111"}},
    }
    for status, decision in decisions.items():
        console.submit(status, {"decide": decision, "text": "x" * 100_000})
        whole = console.await_run(status, status)
        for path in f"tasks/{status}", f"runs/{whole['run_id']}", f"tasks/{whole['run_id']}":
            run = minimal(console, path)
            assert run == {name: whole[name] for name in run}
            assert (run["output"] or run["failure"])["card"] == "[masked]"
            assert minimal(console, path, VIEWER) == run | {"output": None, "failure": None}
    assert console.lines("wait", "succeeded")[0]["output"] == {"card": "[masked]", "n": 1}


def test_an_open_run_says_why_it_waits(console):
    console.submit("later", not_before="2099-01-01T00:00:00Z")
    whole = console.await_run("later", "timer")
    assert minimal(console, "tasks/later")["waiting"] == whole["waiting"]


def test_an_outcome_stays_in_its_tenant(console):
    console.submit("private", tenant_id="other")
    run_id = console.await_run("private", "succeeded", "other")["run_id"]
    assert minimal(console, "tasks/private?tenant=other")["run_id"] == run_id
    assert "there is one in tenant other" in minimal(console, "tasks/private", expect=404)["detail"]
    minimal(console, "tasks/private?tenant=other", ACME, expect=403)
    for path in "tasks/private", f"runs/{run_id}", f"tasks/{run_id}", f"tasks/{run_id.replace('-', '')}":
        minimal(console, path, ACME, expect=404)


def test_the_preference_is_no_query_parameter(console):
    assert "unknown parameter" in console.call("getTask", "t", expect=400, Prefer="return=minimal")["detail"]
