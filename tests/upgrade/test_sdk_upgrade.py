"""SDK runs, schedules and clients of release 0.2.0 and of the latest keep working."""

import json
from collections import Counter

import jsonschema
import pytest
from intended_breaks import BREAKS
from release import LATEST
from rollout import fields, installation
from sdk_rollout import PARKS, SdkRollout
from world import always

pytestmark = pytest.mark.full


@pytest.fixture(scope="module", params=["0.2.0", LATEST])
def rollout(request, services, typescript, tmp_path_factory):
    with installation(services, "sdk", tmp_path_factory.mktemp("sdk"), request.param) as world:
        made = SdkRollout(world, request.param, typescript)
        made.populate()
        made.migrate()
        made.finish()
        yield made


@pytest.fixture(scope="module")
def ends(rollout):
    found = {}
    for record in rollout.world.whole("results"):
        event = json.loads(record["value"])
        if event["type"] in ("run.succeeded", "run.failed", "run.cancelled"):
            found.setdefault(event["task_id"], []).append(event.get("output") or event["type"])
    return found


def test_parked_runs_end_once_with_their_recorded_values(rollout, ends):
    tasks = list(rollout.inputs)
    assert len(tasks) == 2 * len(PARKS) * len(rollout.cohorts)
    assert {task: ends[task] for task in tasks} == {task: [["paid", True, PARKS[task.split("-")[2]]]] for task in tasks}


def test_schedules_keep_firing(rollout, ends):
    assert len(rollout.scheduled()) >= (6 if rollout.rolling else 2)
    assert all(ends[task] == [["paid", True, None]] for task in rollout.scheduled())


def test_no_step_or_effect_happens_twice(rollout):
    expected = [
        f"{task} {what}" for task in [*rollout.inputs, *rollout.scheduled()] for what in ("draw", "pay", "close")
    ]
    expected += [f"{task} doubtful" for task in rollout.inputs if task.endswith("unknown")]
    expected += [f"{child} ship" for child in rollout.children().values()]
    assert Counter(rollout.effects.read_text().splitlines()) == Counter(expected)
    always(rollout.world)


def test_a_concurrency_key_stays_held(rollout):
    effects = rollout.effects.read_text().splitlines()
    for holder in (task for task in rollout.inputs if task.endswith("key_holder")):
        assert effects.index(f"{holder} close") < effects.index(f"{holder.replace('holder', 'waiter')} draw")


def test_encrypted_values_stay_encrypted(rollout):
    stored = json.dumps(rollout.rows())
    assert "in the clear" in stored
    assert "a secret" not in stored


def test_released_kafka_clients_read_new_results(rollout):
    assert list(rollout.results.values()) == [["paid", True, "timer"]] * 2


@pytest.mark.only(LATEST)
def test_api_responses_match_the_released_openapi_document(rollout):
    document = json.loads((rollout.release / "console/api/openapi.json").read_text())
    for method, route, status, answer in rollout.responses:
        schema = document["paths"][route][method]["responses"][status]["content"]["application/json"]["schema"]
        jsonschema.Draft202012Validator(schema | {"components": document["components"]}).validate(answer)


@pytest.mark.only(LATEST)
def test_api_fields_keep_their_names_and_types(rollout):
    lost = {
        f"{route}: {path}"
        for route, answer in rollout.old_api.items()
        for path, _ in fields(answer) - fields(rollout.new_api[route])
    }
    assert lost == BREAKS["api fields"].keys()
