"""Installs examples/node in a temporary folder."""

import os
import shutil

import pytest

from tests.sdk.cluster import APPS, NODE_MODULES, ROOT, run

MODULES = NODE_MODULES.parents[1] / "frameworks/node_modules"
# Generating a client needs no schema engine, which Prisma would otherwise download.
OFFLINE = {"CHECKPOINT_DISABLE": "1", "NEXT_TELEMETRY_DISABLED": "1", "PRISMA_SCHEMA_ENGINE_BINARY": "/bin/false"}


@pytest.fixture(scope="session")
def express_example(node_project, tmp_path_factory):
    """Without Prisma's client, which needs scripts/deps --full."""
    ignore = shutil.ignore_patterns("node_modules", ".*", "generated")
    root = shutil.copytree(ROOT / "examples/node", tmp_path_factory.mktemp("example") / "node", ignore=ignore)
    shutil.copytree(node_project / "node_modules/holdfast-sdk", root / "node_modules/holdfast-sdk")
    for module in MODULES.iterdir():
        (root / "node_modules" / module.name).symlink_to(module)
    shutil.copy(APPS / "orms.test.mjs", root)
    return root


@pytest.fixture(scope="session")
def node_example(express_example):
    run(MODULES / ".bin/prisma", "generate", "--no-hints", cwd=express_example / "next", env=os.environ | OFFLINE)
    return express_example
