"""continue_as_new through a pod with encryption, the API and the command line. test_conformance.py has each SDK."""

import json
import shlex
import sys

import pytest

from tests.lib import stack
from tests.lib.stack import wait_until
from tests.sdk.cluster import APPS, PATIENCE, python_worker
from tests.sdk.streaming import operate, serve, with_streams

pytestmark = pytest.mark.timeout(600)
COUNTDOWN = """
import json, sys
for line in sys.stdin:
    context = json.loads(line)["context"]
    left = context["input"]["left"]
    again = {"decision": "continue_as_new", "input": {"left": left - 1}, "checkpoint": {"a": 1}}
    print(json.dumps(again if left else {"decision": "succeed", "output": context["checkpoint"]}), flush=True)
"""


@pytest.fixture(scope="module")
def site(new_site, tmp_path_factory, python_site):
    folder, command = tmp_path_factory.mktemp("site"), python_worker(python_site, APPS / "continuation.py")
    (folder / "countdown.py").write_text(COUNTDOWN)
    with stack.Redis() as redis:
        with new_site(folder, with_streams, command, redis) as site:
            site.settings |= {
                "handler.countdown.kind": "exec",
                "handler.countdown.command": shlex.join([sys.executable, f"{folder}/countdown.py"]),
            }
            site.start()
            serve(site)
            yield site


@pytest.mark.full
def test_replies_state_streams_and_waits_follow_the_links(site):
    client = site.client
    submission = client.submit("talk", {}, task_id="talk")
    wait_until(
        lambda: site.db.one("SELECT count(*) FROM @schema@.agent_tasks WHERE task_id = 'talk'"), PATIENCE, "the task"
    )
    first = client.status("talk").run_id
    assert client.request("talk", "ask", "one") == 1
    stream = client.stream("talk")
    assert next(stream).data == {"turn": 1}
    assert client.request("talk", "ask", "two") == 2
    assert client.state("talk") == {"turn": 2}
    assert client.status("talk").status in ("pending", "running")
    operate(site, "signal", first, "ask")
    assert submission.result(PATIENCE) == client.task("talk").result(PATIENCE) == 2
    last = client.status("talk").run_id
    assert [event.data for event in stream if event.type == "end"] == [{"run_id": last, "status": "succeeded"}]

    lines = [json.loads(line) for line in operate(site, "stream", first, "--json").stdout.splitlines()]
    chunks = [line for line in lines if line["type"] == "chunk"]
    assert [(chunk["step"], chunk["data"]) for chunk in chunks] == [("say", "one"), ("say@2", "two")]
    resumed = operate(site, "stream", first, "--json", "--after", chunks[1]["position"]).stdout
    assert "chunk" not in resumed
    assert last in resumed
    assert json.loads(operate(site, "wait", first, "--json").stdout)["run_id"] == last
    assert f"as run {last}" in operate(site, "show", "talk").stdout


@pytest.mark.full
def test_a_parent_and_a_replacing_submission_get_the_last_result(site):
    assert site.client.submit("parent").result(PATIENCE) == {"left": 0, "secret": "s-e-c-r-e-t"}
    assert not site.db.one("SELECT count(*) FROM @schema@.run_data WHERE input::text LIKE '%%s-e-c-r-e-t%%'")
    replacing = site.client.submit("count", {"left": 3}, task_id="count", on_active="cancel_previous")
    assert replacing.result(PATIENCE) == {"left": 0}


@pytest.mark.full
def test_a_handler_without_an_sdk_starts_again_with_an_empty_checkpoint(site):
    assert site.client.submit("countdown", {"left": 2}, task_id="countdown").result(PATIENCE) == {}
    assert site.db.one("SELECT count(*) FROM @schema@.agent_runs WHERE task_id = 'countdown'") == 3


@pytest.mark.full
def test_a_large_history_is_reported_once(site):
    submission = site.client.submit("hoard", task_id="hoard")
    parked = "SELECT count(*) FROM @schema@.runs_view WHERE task_id = 'hoard' AND condition = 'parked'"
    wait_until(lambda: site.db.one(parked), PATIENCE, "the run waits")
    assert "use continue_as_new" in operate(site, "show", "hoard").stdout
    site.client.signal("hoard", "go")
    submission.result(PATIENCE)
    assert [event["task_id"] for event in site.pods[0].events("run.history_large")] == ["hoard"]
