"""An API stack on a real Kafka."""

import tempfile
from pathlib import Path

import pytest

from tests.lib.api_stack import running_stack


@pytest.fixture(scope="module")
def stack(build, kafka):
    with tempfile.TemporaryDirectory(prefix="holdfast-api-") as folder:
        Path(folder).chmod(0o755)  # under root, PostgreSQL runs as another user
        with running_stack(build, kafka, Path(folder)) as running:
            yield running
