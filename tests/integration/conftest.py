"""Services of a test session, and where the programs under test are (HOLDFAST_BUILD, default build/debug)."""
import os
import sys
import tempfile
import uuid
from pathlib import Path

import pytest

ROOT = os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
sys.path.insert(0, ROOT)

from tests.integration.api_stack import running_stack  # noqa: E402
from tests.lib import stack  # noqa: E402


@pytest.fixture(scope="session")
def build():
    folder = os.environ.get("HOLDFAST_BUILD", os.path.join(ROOT, "build", "debug"))
    if not os.path.isdir(folder):
        pytest.fail(f"{folder} is not there: build first, or set HOLDFAST_BUILD")
    return folder


@pytest.fixture(scope="session")
def kafka():
    with stack.Kafka() as server:
        yield server


@pytest.fixture(scope="session")
def postgres():
    # Autovacuum would visit the database of every finished test once a minute.
    with stack.Postgres(settings={"autovacuum_naptime": "1d"}) as server:
        yield server


@pytest.fixture(scope="session")
def redis():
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
