"""Finds the `holdfast up` of the working directory."""

import json
import os
import sys
import traceback
from pathlib import Path

FILE = Path(".holdfast/stack.json")
_TEST_RUNNERS = ("_pytest.config", "_pytest.main", "unittest.main", "unittest.suite", "django.test.runner")


def in_test() -> bool:
    """Return whether a test runner is executing in this process. Importing one does not count."""
    frames = (frame for top in sys._current_frames().values() for frame, _ in traceback.walk_stack(top))
    return any(frame.f_globals.get("__name__") in _TEST_RUNNERS for frame in frames)


def in_development() -> bool:
    """Return whether `holdfast up` started this process or uses its working directory. HOLDFAST_DEV overrides that."""
    return os.environ.get("HOLDFAST_DEV", "1" if os.path.exists(FILE) else "0") == "1"


def fact(name: str) -> str | None:
    try:
        value = json.loads(FILE.read_text()).get(name)
    except OSError, ValueError, AttributeError:
        return None
    return value if isinstance(value, str) else None


def database_url() -> str:
    """Return $DATABASE_URL or, without it, the URL of the database that `holdfast up` offers the application.

    Raises LookupError if there is neither.
    """
    url = os.environ.get("DATABASE_URL") or os.environ.get("HOLDFAST_DATABASE_URL") or fact("database_url")
    if not url:
        raise LookupError(f'set DATABASE_URL, or run "holdfast up --dir .holdfast" in {Path.cwd()}')
    return url
