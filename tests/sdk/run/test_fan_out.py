"""A parent with many calls and children is shown only their new results, and its races and replays keep their outcomes."""

import json
import os
import shlex
import sys
from pathlib import Path

import pytest

from tests.sdk.cluster import PATIENCE, with_worker
from tests.sdk.languages import PYTHON_BY_DEFAULT, command
from tests.sdk.programs import model

COUNT = 24
CALLS = [{"op": "call", "id": f"call{n}", "outcome": "ok"} for n in range(COUNT)]
CHILDREN = [
    {"op": "child", "id": f"child{n}", "body": {"op": "sleep", "id": "nap", "ms": 80 * n}} for n in range(COUNT)
]
NEVER = {"op": "signal", "id": "never", "name": "a", "timeout_ms": None}
PROGRAM = {"op": "race", "style": 1, "items": [NEVER, {"op": "all", "items": CALLS + CHILDREN}]}


@pytest.mark.parametrize("language", PYTHON_BY_DEFAULT)
def test_a_wide_wait_live_parked_and_replayed(request, new_site, tmp_path, language):
    relay = [sys.executable, Path(model.__file__).with_name("relay.py"), *command(request, language, "interpreter")]
    (tmp_path / "key").write_text(os.urandom(32).hex())
    with new_site(tmp_path, with_worker, f"exec {shlex.join(map(str, relay))}") as site:
        site.start({"pool.live_ms": 80, "key.k.file": tmp_path / "key", "encryption.write_key": "k"})
        run = site.client.submit("program", {"case": "wide", "path": "", "program": PROGRAM}, task_id="wide")
        site.client.signal("wide", "end")
        outcome = ["ok", run.result(PATIENCE)]
        assert site.db.one("SELECT results_seen FROM @schema@.agent_runs WHERE task_id = 'wide'") is not None
    log = [json.loads(line) for line in (tmp_path / "wide.log").read_text().splitlines()]
    model.check({"program": PROGRAM, "rounds": []}, log, outcome, [], virtual_time=False, crashes=True)

    [traffic] = tmp_path.glob("*.traffic")
    seen, calls, wide = set(), set(), False
    for _, call, verb, text in (line.split(" ", 3) for line in traffic.read_text().splitlines()):
        body = json.loads(text)
        if verb == "start" and (context := body["context"])["task_id"] == "wide":
            calls.add(call)
            numbers = {operation.get("result_number") for operation in context["operations"]}
            if wide and context.get("since_epoch") == context["epoch"]:
                assert None not in numbers and not numbers & seen, context
            seen |= numbers
        elif verb == "decide" and call in calls:
            listed = len(body.get("operations", ()))
            assert listed <= context["wide_wait"]
            wide = listed == context["wide_wait"]
