import os
import shutil

import pytest

from tests.agents.local_stack import add_ai_sdk
from tests.agents.model_server import ModelServer, serving
from tests.lib.fixtures import build  # noqa: F401
from tests.sdk.cluster import NODE_MODULES, ROOT, run
from tests.sdk.conftest import node_project, python_site  # noqa: F401

# Workers inherit these.
os.environ |= {"OPENAI_AGENTS_DISABLE_TRACING": "1", "LANGSMITH_TRACING": "false", "LANGCHAIN_TRACING_V2": "false"}


@pytest.fixture(scope="session")
def model():
    with serving(ModelServer()) as server:
        yield server


@pytest.fixture(scope="session")
def ai_project(tmp_path_factory):
    """A project with the AI SDK and holdfast's. The latter is only transpiled, because packing it is slow."""
    project, source = tmp_path_factory.mktemp("ai"), ROOT / "sdk/typescript"
    package = project / "node_modules/holdfast-sdk"
    files = [file for file in (source / "src").rglob("*.ts") if not file.name.endswith(".d.ts")]
    run(NODE_MODULES / ".bin/esbuild", *files, "--format=cjs", "--platform=node", f"--outdir={package}/dist")
    shutil.copy(source / "package.json", package)
    return add_ai_sdk(project)
