"""What a person sees of a scene that fails."""
import os
import subprocess
import sys

import pytest

from tests.lib.stack import ROOT


@pytest.mark.full
def test_a_scene_ends_at_its_limit_and_shows_what_all_said_by_time(build, tmp_path):
    scene = tmp_path / "fails.scn"
    scene.write_text('limit 20s\npod p1 start\nready p1\nsubmit {"task_id": "t", "handler": "plan", "input": {"steps": []}}\n'
                     'expect event {"type": "run.failed"} count == 1 within 60s\n')
    done = subprocess.run([sys.executable, os.path.join(ROOT, "tests", "scenario", "run.py"), "--binary",
                           os.path.join(build, "cli", "holdfast-test"), scene],
                          capture_output=True, text=True, timeout=120, check=False)
    assert done.returncode == 1 and done.stdout.splitlines()[-1] == "0 passed, 1 failed", done.stdout + done.stderr
    assert "the scene's own limit" in done.stdout
    starts, succeeds = done.stdout.index("pod.running"), done.stdout.rindex("run.succeeded")
    assert starts < succeeds, "the pod's log and the result topic, in one order"
