"""An entity and a client of each SDK on an encrypting pod, with the source of examples/entities."""

import asyncio
import configparser
import os
import runpy

import pytest

import holdfast
from holdfast.testing import Runner
from tests.lib import stack
from tests.sdk import languages
from tests.sdk.apps.accounts import Entry, account, use_client
from tests.sdk.cluster import PATIENCE, ROOT, run
from tests.sdk.streaming import OPERATOR, connect, operate, serve, with_streams

pytestmark = pytest.mark.timeout(600)
EXAMPLE = ROOT / "examples/entities"


@pytest.fixture
def site(new_site, request, language, tmp_path):
    worker, example = languages.worker(request, language, "accounts"), configparser.ConfigParser()
    example.read(EXAMPLE / "holdfast.conf")
    with stack.Redis() as redis, new_site(tmp_path, with_streams, worker, redis) as made:
        made.create_topics("entries")
        made.settings |= {f"source.entries.{name}": value for name, value in example["source.entries"].items()}
        made.settings["source.entries.topic"] = made.topic("entries")
        made.start().await_events("worker.started", PATIENCE)
        serve(made)
        made.until("count(*) = 1 FROM @schema@.flow_policies")
        yield made


def reason(submission):
    with pytest.raises(holdfast.TaskFailed) as failed:
        submission.result(PATIENCE)
    return failed.value.failure["reason"]


@pytest.mark.parametrize("language", languages.PYTHON_BY_DEFAULT)
def test_an_account_keeps_its_balance_through_a_failure(site, request, language, tmp_path):
    client, key = site.client, "a &+é"
    site.produce("entries", key, {"account": key, "cents": 1})
    stack.wait_until(lambda: client.entity_state(account, key) == 101, PATIENCE, "the source's event")
    assert reason(client.submit("account", {"account": key, "cents": "many"}, ordered=True)) == "invalid_input"
    assert client.submit(account, Entry(key, 2)).result(PATIENCE) == 103

    (outage := tmp_path / f"{key}.down").touch()
    failing, behind = (client.submit(account, Entry(key, cents)) for cents in (10, 20))
    assert reason(failing) == "step_failed"
    outage.unlink()
    assert client.submit(account, Entry("other", 7)).result(PATIENCE) == 107
    assert (client.status(behind.task_id).status, client.entity_state(account, key)) == ("pending", 103)
    with pytest.raises(holdfast.ApiError) as refused:
        client.delete_entity(account, key)
    assert refused.value.status == 409
    assert [client.retry(failing.task_id).result(PATIENCE), behind.result(PATIENCE)] == [113, 133]

    if language == "python":
        printed = asyncio.run(use_client(connect(site, holdfast.AsyncClient), key))
    else:
        kafka = {"HOLDFAST_KAFKA_BOOTSTRAP_SERVERS": site.kafka.bootstrap, "HOLDFAST_TOPICS_PREFIX": site.prefix}
        api = {"HOLDFAST_CLIENT_API": f"http://{site.address}", "HOLDFAST_CLIENT_TOKEN": OPERATOR}
        printed = run(*languages.command(request, language, "accounts"), key, env=os.environ | kafka | api)
        long_key = run(*languages.command(request, language, "accounts"), "é" * 5000, env=os.environ | kafka | api)
        assert "105 105 100" in long_key
    assert "138 138 100" in printed
    assert client.entity_state("account", key) is None
    assert client.submit(account, Entry(key, 1)).result(PATIENCE) == 101
    operate(site, "entity", "set", "account", key, "--state", '"text"', "--reason", "test")
    assert "states checked: 2. Incompatible: 1" in operate(site, "replay", code=1).stdout


def test_the_guide_shows_the_example():
    guide = (ROOT / "docs/guides/entities.md").read_text()
    assert all(part in guide for part in (EXAMPLE / "app.py").read_text().split("\n\n\n")[1:])
    assert (EXAMPLE / "holdfast.conf").read_text() in guide


def test_the_example_books_later_and_undoes_half_a_transfer():
    example = runpy.run_path(str(EXAMPLE / "app.py"))
    runner = Runner(example["app"])
    runner.start("book_later", {"account": "a", "cents": 50}).result()
    runner.start("transfer", {"from": "a", "to": "b", "cents": 20}).result()
    assert runner.start("transfer", {"from": "a", "to": "b", "cents": -25}).rolled_back
    assert [runner.entity_state(example["account"], key).balance for key in "ab"] == [30, 20]
