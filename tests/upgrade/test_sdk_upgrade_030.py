"""Open runs, signals, keyed events, approvals and streams of 0.3.0 and later keep working, in all four SDKs."""

import json

import pytest
from rollout import installation, releases_since
from rollout_030 import Rollout030, call
from world import always

pytestmark = pytest.mark.full
ITEMS = ["pay", "secret 0", "go", "secret 1", "secret 2", "secret 3", "close"]
ENDS = {
    "signals": [ITEMS],
    "backlog": [ITEMS],
    "event": [["pay", "secret late", "secret early", "close"]],
    "approval": [["pay", "wire", "close"]],
    "stream": [["pay", "close"]],
    "failed": ["run.failed", ["pay", "close"]],
    "rollback": ["run.failed", "submission.rolled_back"],
}
EFFECTS = dict.fromkeys(ENDS, ("open", "pay", "finish", "close")) | {
    "approval": ("open", "pay", "wire", "finish", "close"),
    "rollback": ("open", "pay", "ship", "refund ship", "refund pay"),
}


@pytest.fixture(scope="module", params=releases_since("0.3.0"))
def rollout(request, services, typescript, tmp_path_factory):
    with installation(services, "sdks", tmp_path_factory.mktemp("sdks"), request.param) as world:
        made = Rollout030(world, request.param, typescript)
        made.populate()
        made.migrate()
        made.finish()
        yield made


def assert_by_task(pairs, tasks, expected):
    """Each task has the values that `expected` lists for its park, in order."""
    found = {task: [value for owner, value in pairs if owner == task] for task in tasks}
    assert found == {task: list(expected[task.split("-")[2]]) for task in tasks}


def test_runs_end_once_with_every_signal_and_event_in_order(rollout):
    events = [json.loads(record["value"]) for record in rollout.world.whole("results")]
    types = ("run.succeeded", "run.failed", "run.cancelled", "submission.rolled_back")
    ends = [(event["task_id"], event.get("output") or event["type"]) for event in events if event["type"] in types]
    assert_by_task(ends, rollout.tasks(), ENDS)


def test_each_step_effect_and_compensation_happens_once(rollout):
    effects = [line.split(" ", 1) for line in rollout.effects.read_text().splitlines()]
    assert_by_task(effects, rollout.tasks(), EFFECTS)


def test_streams_states_and_replies_continue(rollout):
    tasks = rollout.tasks(parks=["stream"])
    assert rollout.replies == {task: f"{task}!" for task in tasks}
    results = rollout.client([call(method, task) for task in tasks for method in ("stream", "state")])
    assert results == [[["chunk", "open"], ["chunk", "finish"]], "paid"] * len(tasks)


def test_nothing_is_stranded_dead_lettered_or_decrypted(rollout):
    always(rollout.world)
    assert rollout.world.whole("dead-letters") == []
    assert "secret" not in json.dumps(rollout.rows())
