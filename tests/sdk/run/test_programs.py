"""Generated programs must behave as the model says, in each SDK's test runner and against real pods.

A new SDK adds itself to languages.py. PROGRAM_SEEDS=FIRST:LAST replaces the seeds of every test.
"""

import collections
import contextlib
import copy
import json
import os
import random
import shlex
import signal
import sys
import time
from datetime import datetime
from pathlib import Path

import jsonschema
import pytest
from referencing import Registry, Resource

from tests.lib.stack import wait_until
from tests.sdk.cluster import PATIENCE, ROOT, replace_worker, run, with_worker
from tests.sdk.languages import LANGUAGES, command
from tests.sdk.programs import generate, model

pytestmark = pytest.mark.timeout(1800)
SCHEMAS = ROOT / "schemas/json"
REGISTRY = Registry().with_resources(
    (path.as_uri(), Resource.from_contents(json.loads(path.read_text()))) for path in SCHEMAS.rglob("*.schema.json")
)
Interpreter = collections.namedtuple("Interpreter", "worker runner")


@pytest.fixture(params=LANGUAGES)
def interpreter(request):
    worker = command(request, request.param, "interpreter")
    if request.param == "python":
        return Interpreter(worker, [word for word in worker if word not in ("-m", "holdfast")])
    return Interpreter(worker, [*worker, "runner"])


def cases(seeds):
    if chosen := os.environ.get("PROGRAM_SEEDS"):
        first, last = map(int, chosen.split(":"))
        seeds = range(first, last + 1)
    return [generate.with_unused(generate.case(seed)) | {"id": f"seed-{seed}"} for seed in seeds]


def log_of(folder, case):
    return [json.loads(line) for line in Path(folder, f"{case['id']}.log").read_text().splitlines()]


def check(folder, case, outcome, events, **options):
    try:
        return model.check(case, log_of(folder, case), outcome, events, **options)
    except (AssertionError, FileNotFoundError) as error:
        raise AssertionError(f"{case['id']} ended with {outcome}: {error}\n{json.dumps(case)}") from error


def in_runner(runner, folder, batch):
    lines = "".join(json.dumps(case) + "\n" for case in batch)
    return map(json.loads, run(*runner, input=lines, timeout=1500, env=os.environ | {"D": str(folder)}).splitlines())


@pytest.mark.full_except("python")
@pytest.mark.parametrize(
    "seeds", [range(16), pytest.param(range(16, 300), marks=pytest.mark.full)], ids=["few", "many"]
)
def test_the_runner_matches_the_model(interpreter, tmp_path, seeds):
    batch = [
        case | {"crash_at": random.Random(case["seed"]).randrange(30) if case["seed"] % 2 else None}
        for case in cases(seeds)
    ]
    for case, result in zip(batch, in_runner(interpreter.runner, tmp_path, batch), strict=True):
        check(tmp_path, case, **result, virtual_time=True, crashes=case["crash_at"] is not None)


def test_the_model_notices_each_kind_of_fault():
    wait = {"op": "signal", "id": "wait", "name": "a", "timeout_ms": None}
    ship = {"op": "seq", "items": [wait, {"op": "call", "id": "ship", "outcome": "ok"}]}
    program = {"op": "race", "items": [ship, {"op": "sleep", "id": "timer", "ms": 20}]}
    case = {"program": program, "rounds": [[["a", 0]]]}
    report, won = {"report": "", "trace": ["timer"], "left": {"a": [0], "b": []}}, ["ok", [1, None]]
    model.check(case, [report], won, [], virtual_time=True, crashes=False)
    for log, outcome in [
        ([report], ["ok", [0, None]]),
        ([report | {"trace": ["timer", "wait"]}], won),
        ([report | {"left": {"a": [], "b": []}}], won),
        ([report, {"call": "ship", "after": "wait", "key": "k"}], won),
        ([report, {"step": "extra"}], won),
    ]:
        with pytest.raises(AssertionError):
            model.check(copy.deepcopy(case), log, outcome, [], virtual_time=True, crashes=False)


def await_calm(cluster):
    """Wait until the runs have stopped writing, so that the next signals find their waits pending or lost."""
    before, deadline = None, time.monotonic() + PATIENCE
    while (now := cluster.db.one("SELECT sum(revision) FROM @schema@.agent_runs")) != before or not now:
        assert time.monotonic() < deadline, "the runs did not come to rest"
        before = now
        time.sleep(0.3)


def outcomes(cluster, batch):
    """Return the outcome and the events of each case."""
    found, events = {}, collections.defaultdict(dict)
    ended = (
        "SELECT count(*) FROM @schema@.agent_runs WHERE task_id LIKE 'seed-%%' AND status IN ('succeeded', 'failed')"
    )
    waiting = "SELECT r.task_id, w.detail FROM @schema@.build_waits w JOIN @schema@.agent_runs r USING (run_id)"
    wait_until(
        lambda: cluster.db.one(ended) + len(cluster.db.sql(waiting)) == len(batch),
        PATIENCE * 3,
        "every program has ended or waits for a deploy",
    )
    found |= {row.task_id: ["waits", row.detail] for row in cluster.db.sql(waiting)}
    with contextlib.closing(cluster.client.events()) as stream:
        while len(found) < len(batch):
            event = next(stream)
            if event.type == "mark":
                events[event.task_id][event.event_id] = event.data["name"]
            elif event.task_id.startswith("seed-") and event.type == "run.succeeded":
                found[event.task_id] = ["ok", event.output]
            elif event.task_id.startswith("seed-") and event.type == "run.failed":
                found[event.task_id] = ["error", event.failure["detail"]]
    return [(found[case["id"]], list(events[case["id"]].values())) for case in batch]


def traffic(folder):
    for path in Path(folder).glob("*.traffic"):
        for line in path.read_text().split("\n")[:-1]:
            sender, call, verb, body = line.split(" ", 3)
            yield sender, (path.stem, call), verb, json.loads(body)


def check_traffic(messages):
    validators = {
        sender: jsonschema.Draft202012Validator(
            {"$ref": (SCHEMAS / f"worker/{sender}.schema.json").as_uri()}, registry=REGISTRY
        )
        for sender in ("pod", "worker")
    }
    by_verb = collections.defaultdict(list)
    for sender, _, verb, body in messages:
        by_verb[sender, verb, body.get("decision") if isinstance(body, dict) else None].append(body)
    for (sender, verb, _), bodies in by_verb.items():
        for body in random.Random(0).sample(bodies, min(len(bodies), 40)):  # validation is slow
            validators[sender].validate({verb: body})
    assert {"hello", "start", "save", "saved", "deliver", "decide", "invoke"} <= {verb for _, verb, _ in by_verb}
    assert by_verb["worker", "decide", "reload"], "no run was evicted"


def check_back_off(messages):
    """The worker leaves the delay to the pod, which takes at least half of the task's retry_ms."""
    starts = {call: body["context"] for _, call, verb, body in messages if verb == "start"}
    failures = [
        (datetime.fromisoformat(starts[call]["now"]), body)
        for _, call, verb, body in messages
        if verb == "decide" and starts[call]["handler"] == "broken"
    ]
    assert all(body["retry"] and "retry_after_ms" not in body for _, body in failures)
    times = sorted(at for at, _ in failures)
    assert len(times) == 2 and (times[1] - times[0]).total_seconds() >= 1


@pytest.mark.full
@pytest.mark.parametrize(
    ("seeds", "harsh"),
    [(range(1000, 1010), False), pytest.param(range(1010, 1070), True, marks=pytest.mark.full)],
    ids=["few", "many-encrypted-on-two-pods"],
)
def test_pods_match_the_model(new_site, interpreter, tmp_path, seeds, harsh):
    relay = [sys.executable, Path(generate.__file__).with_name("relay.py"), *interpreter.worker]
    cluster, batch = new_site(tmp_path, with_worker, f"exec {shlex.join(map(str, relay))}"), cases(seeds)
    cluster.settings |= {"dispatch.retry_max_ms": 200}
    if harsh:
        (tmp_path / "key").write_text(os.urandom(32).hex())
        cluster.settings |= {"key.k.file": tmp_path / "key", "encryption.write_key": "k"}
        cluster.settings |= {"lease.ttl_ms": 33000, "lease.heartbeat_timeout_ms": 15000}
    try:
        pod = cluster.start()
        pod.await_events("pod.running", PATIENCE)
        if harsh:
            cluster.start({"pool.live_ms": 0}).await_events("pod.running", PATIENCE)
        for case in batch:
            input = {"case": case["id"], "path": "", "program": case["program"]}
            cluster.client.submit("program", input, task_id=case["id"], max_attempts=100)
        for turn in range(generate.ROUNDS):
            await_calm(cluster)
            for index, case in enumerate(batch):
                for name, payload in case["rounds"][turn]:
                    cluster.client.signal(case["id"], name, payload)
                if index == len(batch) // 2 and harsh and turn == 1:
                    pod.signal(signal.SIGKILL)
                    pod = cluster.start()
                elif index == len(batch) // 2 and (harsh or turn == generate.ROUNDS - 1):
                    replace_worker(pod)
        cluster.client.submit("broken", task_id="broken", max_attempts=2)
        for case, (outcome, events) in zip(batch, outcomes(cluster, batch), strict=True):
            check(tmp_path, case, outcome, events, virtual_time=False, crashes=True)
        cluster.await_run("broken", "failed", PATIENCE)
    finally:
        cluster.finish()
    messages = list(traffic(tmp_path))
    check_traffic(messages)
    check_back_off(messages)
