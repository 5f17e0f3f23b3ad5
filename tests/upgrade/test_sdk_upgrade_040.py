"""Held calls, rollbacks, continuations, flow queues, chats and tool results of 0.4.0 and later can be finished."""

import json

import pytest
from rollout import installation, releases_since
from rollout_030 import LANGUAGES
from rollout_040 import PARKS, QUEUED, Rollout040, chats
from world import always

EFFECTS = dict.fromkeys(PARKS, "pay ship") | {
    "approved": "pay pay ship",
    "continued": "pay pay ship",
    "undoing": "reserve pay refund release reserve pay ship",
}


@pytest.fixture(scope="module", params=releases_since("0.4.0"))
def rollout(request, services, typescript, tmp_path_factory):
    with installation(services, "repairs", tmp_path_factory.mktemp("repairs"), request.param) as world:
        made = Rollout040(world, request.param, typescript)
        made.populate()
        made.migrate()
        made.finish()
        yield made


@pytest.fixture(scope="module")
def outputs(rollout):
    found = {}
    for event in (json.loads(record["value"]) for record in rollout.world.whole("results")):
        if event["type"] == "run.succeeded":
            found.setdefault(event["task_id"], []).append(event.get("output"))
    return found


def effects(rollout, task):
    return " ".join(effect for _, effect in rollout.effects_of(task))


@pytest.mark.parametrize("park", PARKS)
def test_a_run_succeeds_once_with_the_right_effects(rollout, outputs, park):
    tasks = rollout.tasks(parks=[park])
    found = {task: (effects(rollout, task), outputs[task]) for task in tasks}
    assert found == dict.fromkeys(tasks, (EFFECTS[park], ["ship"]))


def test_queues_keep_their_order_and_batches_their_items(rollout, outputs):
    for cohort in rollout.cohorts:
        for language in LANGUAGES:
            tasks = [f"{cohort}-{language}-{park}" for park in QUEUED]
            assert rollout.effects_of(*tasks) == [(task, effect) for task in tasks for effect in ("pay", "ship")]
        assert [outputs[f"{cohort}-batch{n}"] for n in (1, 2)] == [["1 of 2"], ["2 of 2"]]


def test_a_chat_finishes_its_open_turn_and_keeps_its_history(rollout):
    tasks = chats(rollout.cohorts)
    assert {chat: effects(rollout, chat) for chat in tasks} == dict.fromkeys(tasks, "a aAb aAbBc")


def test_stored_tool_results_are_used_without_another_execution(rollout, outputs):
    assert (effects(rollout, "booking"), outputs["booking"]) == ("book", ["booked"])
    for task in (f"{cohort}-large" for cohort in rollout.cohorts):
        assert (effects(rollout, task), outputs[task]) == ("x", [1_000_000])


def test_nothing_is_stranded_or_dead_lettered(rollout):
    always(rollout.world)
    assert rollout.world.whole("dead-letters") == []
