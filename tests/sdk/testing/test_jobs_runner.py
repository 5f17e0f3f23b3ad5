"""The applications "jobs" in each SDK's test runner."""

import os

import pytest

from tests.sdk.cluster import run
from tests.sdk.jobs import EXPECTED
from tests.sdk.languages import LANGUAGES, command

pytestmark = pytest.mark.timeout(600)


@pytest.mark.parametrize("language", LANGUAGES)
def test_jobs_in_the_runner(request, tmp_path, language):
    words = [word for word in command(request, language, "jobs") if word not in ("-m", "holdfast")]
    outcomes = run(*words, *EXPECTED, env=os.environ | {"D": str(tmp_path)}).splitlines()
    notes = {path.stem: path.read_text().splitlines() for path in tmp_path.glob("*.notes")}
    assert {task: (end, notes.get(task, [])) for task, end in zip(EXPECTED, outcomes, strict=True)} == EXPECTED
