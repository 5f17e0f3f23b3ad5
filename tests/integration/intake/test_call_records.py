"""A record of type `call` makes one call, by every way of sending it."""

import json
import re
import shlex
from pathlib import Path

import pytest

from tests.lib.stack import ROOT

CONFIG = """\
[source.requests]
topic = {p}requests
tool = pay
ordered = false
task_id = /id
task_id_prefix = request-
[tool.pay]
url = {url}/idem/pay
capability = idempotency_key
retention_ms = 24h
mask = /card
allow_private = true
[tool.refuse]
url = {url}/refuse?status=402
allow_private = true
capability = none
[tool.echo]
kind = exec
command = sh -c cat
capability = none
[tool.wire]
kind = exec
command = sh -c cat
capability = none
approval = required
"""
TOPICS = ("tasks", "intents", "wakeups", "dead-letters", "requests")


@pytest.fixture(scope="module")
def site(new_site, tmp_path_factory):
    with new_site(tmp_path_factory.mktemp("calls"), topic_names=TOPICS) as made:
        made.service = made.remote()
        config = CONFIG.format(p=made.prefix, url=made.service.url)
        made.start_pod(config)
        made.config = made.write_config(config, "operator", made.boss_dsn)
        yield made


def call(site, task, tool, **fields):
    site.produce("tasks", task, {"type": "call", "task_id": task, "tool": tool} | fields)


def events(site, task, last):
    """The task's events, once one has the type `last`."""
    for count in range(1, 1000):
        records = site.read("results", count, settle=True)
        found = [json.loads(record.value()) for record in records if json.loads(record.value())["task_id"] == task]
        if last in [event["type"] for event in found]:
            return found
    raise AssertionError(f"{task} has no {last}")


def test_a_call_that_is_sent_twice_is_made_once_and_answered_with_its_result(site):
    for _ in range(2):
        call(site, "twice", "pay", request={"amount": 5}, labels={"team": "a"})
    site.await_run("twice", "succeeded")
    site.until("(SELECT count(*) = 2 FROM @schema@.requests WHERE task_id = 'twice')")
    found = [event for event in events(site, "twice", "run.succeeded") if event["type"] != "submission.duplicate"]
    assert [event["type"] for event in found] == ["operation.succeeded", "run.succeeded"]
    operation = found[0]["operation"]
    assert found[1]["output"] == operation["result"]
    assert site.service.executions(operation["operation_id"]) == 1


@pytest.mark.parametrize("sent", [{"$ref": "/steps/a/result"}, [1, None], "text", 12.5, {"steps": [{"id": "a"}]}])
def test_the_request_is_opaque(site, sent):
    task = f"opaque-{json.dumps(sent)}"
    output = site.cli("submit", "--task", task, "--tool", "echo", "--request", json.dumps(sent), "--wait")
    assert json.loads(output) == sent


def test_a_queued_call_has_no_start_event_either(site):
    call(site, "queued", "echo", concurrency_key="k")
    found = events(site, "queued", "run.succeeded")
    assert [event["type"] for event in found] == ["operation.succeeded", "run.succeeded"]
    assert found[1]["output"] == {}


def test_another_tool_or_request_is_a_conflict(site):
    call(site, "changed", "echo", request={"n": 1})
    call(site, "changed", "pay", request={"n": 1})
    call(site, "changed", "echo", request={"n": 2})
    site.until(
        "(SELECT count(*) = 2 FROM @schema@.requests WHERE task_id = 'changed' AND outcome = 'request_conflict')"
    )


def test_a_refused_call_fails_with_the_response_and_a_retry_sends_it_again(site):
    call(site, "refused", "refuse")
    failure = events(site, "refused", "run.failed")[-1]["failure"]
    assert (failure["reason"], failure["tool"], failure["result"]["status"]) == ("call_failed", "refuse", 402)
    site.cli("retry", "refused")
    site.until("(SELECT count(*) = 2 FROM @schema@.tool_operations WHERE tool_name = 'refuse' AND attempts = 1)")


def test_a_call_waits_for_its_approval_and_can_be_cancelled_unsent(site):
    call(site, "large", "wire", request={"amount": 10**6})
    site.until("EXISTS (SELECT FROM @schema@.tool_operations WHERE tool_name = 'wire')")
    site.cli("cancel", "large")
    site.until("EXISTS (SELECT FROM @schema@.tool_operations WHERE tool_name = 'wire' AND status = 'cancelled')")
    assert site.db.one("SELECT attempts FROM @schema@.tool_operations WHERE tool_name = 'wire'") == 0


def test_the_masks_of_tools_cover_its_input_and_output(site):
    call(site, "masked", "echo", request={"card": "4111-secret", "amount": 7})
    site.await_run("masked", "succeeded")
    shown = json.loads(site.cli("show", "masked", "--json"))["runs"][0]
    assert shown["output"] == {"card": "[masked]", "amount": 7}
    assert "4111-secret" not in site.cli("wait", "masked")


@pytest.mark.parametrize(
    ("fields", "detail"),
    [
        ({"tool": "ecko"}, 'no pod ever declared a tool "ecko"; did you mean "echo"?'),
        ({"tool": ""}, 'the field "tool" is missing or empty'),
        ({"input": {"a": 1}}, 'a call has no field "input"; did you mean "request"?'),
        ({"reqest": {"a": 1}}, 'a call has no field "reqest"; did you mean "request"?'),
        ({"type": None}, 'to call a tool, add "type": "call"'),
    ],
)
def test_a_bad_call_is_rejected_with_the_cause(site, fields, detail):
    task = f"bad-{json.dumps(fields)}"
    site.produce("tasks", task, {"type": "call", "task_id": task, "tool": "echo"} | fields)
    [event] = events(site, task, "submission.rejected")
    assert detail in event["failure"]["detail"]


def test_a_source_calls_a_tool_with_each_event(site):
    for _ in range(2):
        site.produce("requests", "7", {"id": 7, "amount": 3})
    site.await_run("request-7", "succeeded")
    [row] = site.db.sql("SELECT operation_id FROM @schema@.tool_operations WHERE request_body @> '{\"id\": 7}'")
    assert site.service.executions(row.operation_id) == 1


def test_enqueue_sends_the_same_call_as_a_record(site):
    site.db.one("SELECT @iface@.enqueue(tool => 'echo', request => '[1]', task_id => 'from-sql')")
    assert events(site, "from-sql", "run.succeeded")[-1]["output"] == [1]
    call(site, "from-sql", "echo", request=[1])
    events(site, "from-sql", "submission.duplicate")
    with pytest.raises(Exception, match='no pod has declared the tool "ecko"'):
        site.db.one("SELECT @iface@.enqueue(tool => 'ecko')")


def test_the_manual_shows_a_call_and_its_resolution(new_site, tmp_path):
    page = Path(ROOT, "docs/guides/calls.md").read_text(encoding="utf-8")
    with new_site(tmp_path) as site:
        service = site.remote()
        service.script("/messages", "close_after")
        section = re.search(r"```ini\n(.*?)```", page, re.S)[1].replace("https://sms.example", service.url)
        site.start_pod(section + "allow_private = true\n", SMS_TOKEN="secret")
        site.produce("tasks", "sms-7", json.loads(re.search(r"echo '(.*?)'", page)[1]))
        operation = events(site, "sms-7", "operation.needs_decision")[-1]["operation"]["operation_id"]
        revision = site.db.one("SELECT revision FROM @schema@.tool_operations")
        command = re.search(r"holdfast (op resolve .*--succeeded.*)", page)[1]
        command = command.replace("OPERATION", operation).replace("--revision N", f"--revision {revision}")
        site.cli(*shlex.split(command), config=site.write_config("", "operator", site.boss_dsn))
        answer = json.loads(re.search(r"```json\n(.*?)```", page, re.S)[1])
        assert answer.items() <= events(site, "sms-7", "run.succeeded")[-1].items()
        assert service.ledger()["requests"] == 1
