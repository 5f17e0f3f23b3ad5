"""The option `tenants` of tools and handlers, for senders on Kafka and in SQL."""

import json
import sys

import pytest

from tests.lib.stack import wait_until

# Calls the tool that its input names, and fails afterwards.
HANDLER = """\
import json, sys
for line in sys.stdin:
    if context := json.loads(line).get("context"):
        intent = {"id": "a", "tool": context["input"]["tool"], "request": {}}
        first = {"decision": "plan", "intents": [intent]}
        print(json.dumps({"decision": "fail"} if context["operations"] else first), flush=True)
"""
TEAMS = """\
[ingest]
tenants = {p}tasks.acme=acme
[source.requests]
topic = {p}requests
tool = unlisted
ordered = false
task_id = /id
tenant = acme
[handler.job]
kind = exec
command = {command}
rollback_on = failure
[handler.private]
kind = exec
command = {command}
tenants = network
"""
TOOLS = {
    "unlisted": "compensate_tool = release",
    "shared": "tenants = *",
    "ours": "tenants = billing, acme",
    "release": "tenants = network",
}
TOPICS = ("tasks", "intents", "wakeups", "dead-letters", "requests", "tasks.acme")


@pytest.fixture(scope="module")
def site(new_site, tmp_path_factory):
    folder = tmp_path_factory.mktemp("tenants")
    (folder / "handler.py").write_text(HANDLER)
    with new_site(folder, topic_names=TOPICS) as made:
        config = TEAMS.format(p=made.prefix, command=f"{sys.executable} {folder}/handler.py")
        for name, option in TOOLS.items():
            config += f"[tool.{name}]\nkind = exec\ncommand = sh -c cat\ncapability = safe_to_repeat\n{option}\n"
        made.start_pod(config)
        made.config = made.write_config(config, "operator", made.boss_dsn)
        yield made


def record_for(kind, tool):
    plan = {"handler": "plan", "input": {"steps": [{"id": "a", "tool": "shared"}, {"id": "b", "tool": tool}]}}
    signal = {"type": "signal_or_start", "name": "go"}
    return {"call": {"type": "call", "tool": tool}, "plan": plan, "signal_or_start": plan | signal}[kind]


def answer(site, task):
    def find():
        events = (json.loads(record.value()) for record in site.read("results", 1, settle=True))
        endings = ("run.succeeded", "run.failed", "submission.rejected")
        return next((event for event in events if event["task_id"] == task and event["type"] in endings), None)

    return wait_until(find, 60, f"an answer to {task}")


def send(site, topic, task, record):
    site.produce(topic, task, {"task_id": task, "tenant_id": "acme"} | record)
    return answer(site, task)


def letter_of(site, task):
    def find():
        return [record for record in site.read("dead-letters", 1, settle=True) if task.encode() in record.value()]

    return wait_until(find, 60, f"the dead letter of {task}")[0]


@pytest.mark.parametrize("kind", ["call", "plan", "signal_or_start"])
@pytest.mark.parametrize(
    ("topic", "tool", "allowed"),
    [
        ("tasks.acme", "ours", True),
        ("tasks.acme", "shared", True),
        ("tasks.acme", "unlisted", False),
        ("tasks.acme", "release", False),
        ("tasks", "unlisted", True),
        ("tasks", "release", False),
    ],
)
def test_a_direct_call_is_checked_when_it_arrives(site, kind, topic, tool, allowed):
    task = f"{kind}-{topic}-{tool}"
    site.produce(topic, task, {"task_id": task, "tenant_id": "acme"} | record_for(kind, tool))
    if allowed:
        site.await_run(task, "succeeded")
        return
    headers = dict(letter_of(site, task).headers())
    assert headers["reason"] == b"tenant_not_allowed"
    assert f"add it to tool.{tool}.tenants" in headers["detail"].decode()
    assert site.db.one("SELECT count(*) FROM @schema@.agent_runs WHERE task_id = %s", task) == 0


def test_naming_the_handler_of_calls_does_not_avoid_the_check(site):
    record = {"handler": "holdfast.call", "input": {"tool": "unlisted", "request": {}}}
    assert send(site, "tasks.acme", "by-handler", record)["type"] == "submission.rejected"


def test_a_replayed_dead_letter_is_still_bound(site):
    assert send(site, "tasks.acme", "replayed", record_for("call", "unlisted"))["type"] == "submission.rejected"
    letter = letter_of(site, "replayed")
    site.cli("dlq", "replay", f"{letter.partition()}:{letter.offset()}", "-r", "test", code=None)
    site.until("(SELECT count(*) = 2 FROM @schema@.requests WHERE task_id = 'replayed')")
    assert site.db.one("SELECT count(*) FROM @schema@.agent_runs WHERE task_id = 'replayed'") == 0


def test_a_source_may_call_a_tool_without_a_list(site):
    site.produce("requests", "1", {"id": "from-source"})
    assert answer(site, "from-source")["type"] == "run.succeeded"


def test_a_handler_is_started_only_by_its_tenants(site):
    record = {"handler": "private", "input": {"tool": "release"}}
    assert "handler.private.tenants" in send(site, "tasks", "intruder", record)["failure"]["detail"]
    [call] = send(site, "tasks", "owner", record | {"tenant_id": "network"})["calls"]
    assert call["outcome"] == "succeeded"
    with pytest.raises(Exception, match="handler.private.tenants"):
        site.db.one("SELECT @iface@.enqueue('private', tenant_id => 'acme')")


def test_a_tasks_call_to_the_tool_of_another_tenant_fails_unsent(site):
    [call] = send(site, "tasks.acme", "indirect", {"handler": "job", "input": {"tool": "release"}})["calls"]
    assert call["outcome"] == "not_sent"
    result = site.db.one("SELECT result FROM @schema@.tool_operations WHERE operation_id = %s", call["operation_id"])
    assert "tool.release.tenants" in result["refused"]


def test_an_enqueued_call_to_the_tool_of_another_tenant_fails_unsent(site):
    site.db.one("SELECT @iface@.enqueue(tool => 'release', tenant_id => 'acme', task_id => 'enqueued')")
    assert [call["outcome"] for call in answer(site, "enqueued")["calls"]] == ["not_sent"]


def test_a_task_may_call_a_tool_without_a_list_and_any_tool_may_undo_it(site):
    send(site, "tasks.acme", "undone", {"handler": "job", "input": {"tool": "unlisted"}})
    site.until(
        "EXISTS (SELECT FROM @schema@.tool_operations "
        "WHERE compensates IS NOT NULL AND tool_name = 'release' AND status = 'succeeded')"
    )


@pytest.mark.parametrize("value", ["acme/beta", "acme, *", ","])
def test_a_bad_list_is_refused(site, value):
    assert "tenants must be" in site.cli("config", "check", f"--set=tool.ours.tenants={value}", code=1)


def test_topics_apply_creates_the_topics_of_a_team(site):
    foreign = f"other-{site.prefix}beta"
    team = f"--set=ingest.tenants={site.prefix}tasks.beta=beta,{foreign}=beta", "--set=results.tenant_topics=beta"
    site.cli("topics", "apply", *team, "--set=topics.replication_factor=1", "--set=topics.partitions=2")
    topics = site.admin.list_topics(timeout=60).topics
    assert site.topic("tasks.beta") in topics and site.topic("results.tenant.beta") in topics
    assert foreign not in topics
