"""The pytest fixtures that the suites share. HOLDFAST_BUILD selects the programs under test (default build/debug)."""

import functools
import os
import tempfile
import uuid
from pathlib import Path

import pytest

from tests.lib import stack
from tests.lib.api_stack import running_stack
from tests.lib.installation import Installation
from tests.lib.stack import ROOT


@pytest.fixture(scope="session")
def build(_servers):
    folder = os.environ.get("HOLDFAST_BUILD", os.path.join(ROOT, "build", "debug"))
    if not os.path.isdir(folder):
        pytest.fail(f"{folder} is not there: build first, or set HOLDFAST_BUILD")
    return folder


@pytest.fixture(scope="session")
def kafka(_servers):
    """Other processes may use the same broker. Only the full-only integration tests may disturb it."""
    if stack.SHARED_KAFKA in os.environ:
        yield stack.SharedKafka()
    else:
        with stack.scratch_kafka() as server:
            yield server


@pytest.fixture(scope="session")
def postgres(_servers):
    # Autovacuum would visit the database of every finished test once a minute.
    with stack.Postgres(settings={"autovacuum_naptime": "1d"}) as server:
        yield server


@pytest.fixture(scope="session")
def redis(_servers):
    with stack.Redis() as server:
        yield server


@pytest.fixture
def prefix():
    """Topic names of one test."""
    return f"t{uuid.uuid4().hex[:12]}."


@pytest.fixture(scope="module")
def console(build, request):
    """An ApiStack on the embedded broker, with the module's SETTINGS."""
    with tempfile.TemporaryDirectory(prefix="holdfast-api-") as folder:
        os.chmod(folder, 0o755)  # under root, PostgreSQL runs as another user
        with running_stack(build, None, Path(folder), *getattr(request.module, "SETTINGS", ())) as running:
            yield running


@pytest.fixture(scope="session")
def new_site(build, postgres, kafka):
    """`with new_site(folder) as site:` provides a database, topics and consumer groups, and stops its pods at the end.

    For pods with an SDK worker, use `new_site(folder, with_worker, command)`. See Installation for the options.
    """

    return functools.partial(Installation, build, postgres, kafka)


@pytest.fixture
def house(build, postgres, kafka, tmp_path):
    """For outbox probes, which read no tasks."""
    with Installation(build, postgres, kafka, tmp_path, topic_names=("intents", "wakeups", "dead-letters")) as made:
        yield made
