"""Runs the test files of apps/, and compiles and loads a program with the packed SDK."""

import json
import sys
from pathlib import Path

import pytest

from tests.agents.local_stack import add_ai_sdk
from tests.lib.stack import free_port
from tests.sdk.cluster import node_tests, run

pytestmark = pytest.mark.timeout(600)
SLOW = "a crash|a chat that is full|bad messages|a tool reads a full chat|an effect whose result is too large"


def test_the_adapter_under_the_test_runner(ai_project, model, tmp_path):
    server = [sys.executable, str(Path(__file__).with_name("mcp_server.py")), str(tmp_path / "tickets")]
    history = Path(__file__).with_name("first_format.json")
    environment = {"MODEL_URL": model.url, "MCP_COMMAND": json.dumps(server), "FIRST_FORMAT": str(history)}
    environment["MCP_PORT"] = str(free_port())
    node_tests(ai_project, "", environment, file="vercel.test.mjs")


@pytest.mark.full
@pytest.mark.parametrize("names", [f"(?!{SLOW})", f"({SLOW})"], ids=["quick", "slow"])
def test_chats_and_replays_under_the_test_runner(ai_project, model, names):
    node_tests(ai_project, names, {"MODEL_URL": model.url}, file="chat.test.mjs")


@pytest.mark.full
def test_the_package(node_project):
    add_ai_sdk(node_project)
    options = ["--noEmit", "--strict", "--skipLibCheck", "--module", "nodenext", "--target", "es2025"]
    run("node", "node_modules/typescript/bin/tsc", *options, "ai-types.ts", cwd=node_project)
    run("node", "conversation.mjs", cwd=node_project)
