"""The SDKs that the shared suites run. Each has the applications "conformance" and "interpreter".

A language with its own marker runs in its own stage of scripts/check, and has a fixture LANGUAGE_app that returns
the command of an application.
"""

import shlex
import sys

import pytest

from tests.sdk.cluster import APPS

LANGUAGES = [
    "python",
    "typescript",
    pytest.param("go", marks=pytest.mark.go),
    pytest.param("java", marks=pytest.mark.java),
]
# For features beyond the conformance suite, CI starts pods with one SDK, and --full with all.
PYTHON_BY_DEFAULT = [
    "python",
    pytest.param("typescript", marks=pytest.mark.full),
    pytest.param("go", marks=[pytest.mark.go, pytest.mark.full]),
    pytest.param("java", marks=[pytest.mark.java, pytest.mark.full]),
]


def command(request, language, app):
    """Returns the words that start an application as a worker."""
    if language == "python":
        site = request.getfixturevalue("python_site")
        return ["env", f"PYTHONPATH={site}", sys.executable, "-m", "holdfast", APPS / f"{app}.py"]
    if language == "typescript":
        return ["node", request.getfixturevalue("node_project") / f"{app}.mjs"]
    return request.getfixturevalue(f"{language}_app")(app)


def worker(request, language, app):
    """Returns the command of a [worker.NAME] section."""
    return "exec " + shlex.join(map(str, command(request, language, app)))
