"""What a person does about effects, by the commands alone: look, decide, take back, raise, undo; and ask a tool."""
import json

import pytest
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource, ResourceType

from tests.lib.stack import wait_until
from tests.sql.effects.verbs import answered, claim, sent

TOOLS = """\
[tool.pay]
url = {url}/pay
allow_private = true
capability = idempotency_key
retention_ms = 3600000
on_cancel = compensate
compensate_tool = refund
[tool.refund]
url = {url}/refund
allow_private = true
"""


@pytest.fixture
def house(house):
    house.config = house.write_config(TOOLS.format(url=house.remote().url), "boss", house.boss_dsn)
    house.command = house.cli
    return house


def shown(house, operation):
    return json.loads(house.command("op", "show", operation, "--json"))


def act(house, verb, operation, *more, code=0, revision=None):
    seen = shown(house, operation)["revision"] if revision is None else revision
    return house.command("op", verb, operation, "--revision", str(seen), "--reason", "asked them", "--by", "ann", *more, code=code)


@pytest.mark.full
def test_what_a_person_does_about_operations(house):
    got = house.run_of("t1")
    policy = {"on_cancel": "compensate", "compensate_tool": "refund"}
    doubt, waits, raised = house.register(got, ["doubt", "waits", "raised"], declaration=policy)
    sent(house.db, doubt), sent(house.db, raised)
    listed = house.command("op", "list")
    assert doubt in listed and raised in listed and waits not in listed, "what was not sent is in no doubt"
    assert [e["kind"] for e in shown(house, doubt)["evidence"]] == ["claimed", "unknown"]

    letter = ("--evidence", "their letter")
    act(house, "cancel", doubt, *letter, code=1)
    act(house, "cancel", waits, *letter)
    [kept] = [e["detail"] for e in shown(house, waits)["evidence"] if e["kind"] == "manual"]
    assert kept["evidence"] == {"seen": "their letter"}
    assert shown(house, waits)["status"] == "cancelled"

    act(house, "raise", raised)
    assert house.db.operation(raised).capability == "idempotency_key"
    act(house, "resolve", raised, "--failed", "--evidence", "no such payment")

    saw = ("--succeeded", "--evidence", "ledger line 7", "--remote-id", "p-7", "--result", '{"paid": 7}')
    act(house, "resolve", doubt, *saw, revision=0, code=1)
    act(house, "resolve", doubt, *saw)
    story = shown(house, doubt)
    assert (story["status"], story["remote_id"], story["result"]) == ("succeeded", "p-7", {"paid": 7})
    [kept] = [e["detail"] for e in story["evidence"] if e["kind"] == "manual"]
    assert (kept["who"], kept["why"], kept["evidence"]) == ("ann", "asked them", {"seen": "ledger line 7"})
    assert "no operation has an unknown outcome" in house.command("op", "list")

    # Undone once its run has ended, as an operation of its own; the remote refuses, and a person closes it.
    house.command("op", "compensate", doubt, code=1)
    house.command("cancel", "t1", "--reason", "not wanted")
    for _ in range(2):
        house.command("op", "compensate", doubt)
    [undoing] = house.db.sql("SELECT operation_id, tool_name FROM @schema@.tool_operations WHERE compensates = %s", doubt)
    assert undoing.tool_name == "refund"
    answered(house.db, claim(house.db, undoing.operation_id)[0], verdict="failed_final")
    assert "NOT UNDONE" in house.command("op", "list")
    # Nobody guesses what became of the effect: the command asks, and the next run does what was said.
    house.command("retry", "t1", code=1)
    for word in ((), ("--gone", "--stands", "--evidence", "line 9"), ("--gone",)):
        act(house, "undone", doubt, *word, code=2)
    assert "NOT UNDONE" in house.command("op", "list")
    act(house, "undone", doubt, "--gone", "--evidence", "ledger line 9")
    assert "no operation has an unknown outcome" in house.command("op", "list")
    story = shown(house, doubt)
    assert story["undo_state"] == "gone"
    assert [(e["detail"]["who"], e["detail"]["evidence"]) for e in story["evidence"] if e["detail"].get("verb") == "close_undo"] == [
        ("ann", {"seen": "ledger line 9"})]
    house.command("retry", "t1")
    [again] = house.register(house.db.claim("test/1")[0], ["doubt"])
    assert house.db.operation(again).adopted_from is None


def test_a_tool_is_asked_before_it_is_used(house):
    said = json.loads(house.command("tool", "check", "pay", "--json"))
    assert said["good"] and "the same key is repeated" in said["promise"] and said["declaration"]["retention_ms"] == 3600000
    house.remotes[0].close()
    house.remotes.clear()
    assert not json.loads(house.command("tool", "check", "pay", "--json", code=1))["good"]


@pytest.mark.full
def test_doctor_names_a_topic_that_may_elect_an_unclean_leader(house, kafka):
    """Such a leader lacks records that were acknowledged."""
    prefix = house.prefix + "own."
    house.command("topics", "apply", "--set", f"topics.prefix={prefix}", "--set", "topics.replication_factor=1")

    def complaints():
        answer = house.command("doctor", "--set", f"topics.prefix={prefix}", "--set", "pod.development=false", code=1)
        return [line for line in answer.splitlines() if "unclean" in line]
    assert not complaints()
    topic = ConfigResource(ResourceType.TOPIC, prefix + "results", incremental_configs=[
        ConfigEntry("unclean.leader.election.enable", "true", incremental_operation=AlterConfigOpType.SET)])
    admin = AdminClient({"bootstrap.servers": kafka.bootstrap})
    admin.incremental_alter_configs([topic])[topic].result(60)
    found = wait_until(complaints, 60, "Kafka has the setting")
    assert topic.name in found[0] and "unclean.leader.election.enable=false" in found[1], found


@pytest.mark.full
def test_more_replicas_than_brokers_names_the_option(house):
    """Three is the default, and a first broker is one."""
    done = house.command("topics", "apply", code=2)
    assert "topics.replication_factor" in done
