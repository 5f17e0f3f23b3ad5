"""A tool's mask hides its arguments, dependencies and results in everything that shows an agent's run."""

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.agents.local_stack import local_stack
from tests.lib.stack import wait_until
from tests.sdk.cluster import PATIENCE

pytestmark = [pytest.mark.timeout(1200), pytest.mark.full]
SETTINGS = ["tool.bot-pay.kind=worker", "tool.bot-pay.mask=/arguments/card, /deps/key, /token"]
TURNS = [
    {"calls": [["c0", "read", {"card": "SECRET-card"}], ["c1", "pay", {"Card": "SECRET-card"}]]},
    {"calls": [["c2", "pay", {"card": "SECRET-card", "cents": 5}]]},
    {"text": "done"},
]


@pytest.mark.parametrize("language", ["py", "mjs"])
def test_no_view_shows_a_masked_value(build, python_site, ai_project, model, language):
    binary, app = f"{build}/cli/holdfast", ai_project / f"masked.{language}"
    model.script("go", *TURNS)
    environment = {"PYTHONPATH": str(python_site), "MODEL_URL": model.url}
    with local_stack(binary, app, *SETTINGS, **environment) as stack:
        environment["HOLDFAST_CONFIG"] = f"{stack.folder}/.holdfast/holdfast.conf"
        environment["PATH"] = os.path.dirname(sys.executable) + os.pathsep + os.environ["PATH"]
        options = {"cwd": stack.folder, "env": os.environ | environment, "timeout": PATIENCE}

        def cli(*words):
            done = subprocess.run([binary, *words], capture_output=True, text=True, **options)
            assert done.returncode == 0, done.stderr
            return done.stdout

        task = stack.client.submit("ask", task_id="t")
        [call] = wait_until(lambda: stack.client.approvals(task_id="t"), PATIENCE, "the request for approval")
        assert call.request["arguments"] == {"card": "[masked]", "cents": 5, "unit": "EUR"}
        assert (call.request["deps"]["user"], call.request["deps"]["key"]) == ("ada", "[masked]")
        views = [json.dumps(call.request), cli("approval", "list"), cli("replay", str(app), "--export", "histories")]
        [history] = Path(stack.folder, "histories").iterdir()
        stack.client.approve(call.operation_id, call.request_digest)
        assert task.result(PATIENCE) == '{"token":"secret-21","id":"R-1"}', "the tool and the model get the values"

        steps = cli("show", "t", "--json")
        assert "bot:model#2" in steps and '"open"' in steps
        views += [steps, history.read_text(), cli("show", "t"), cli("op", "show", call.operation_id, "--json")]
        views += [cli("steps", "t"), cli("stream", "t")]
        assert [view for view in views if "SECRET" in view] == []
