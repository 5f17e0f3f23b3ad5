"""Notices when a framework gains an option or hook, which may be a new way to call the application on replay."""

import ast
import inspect
import json
import subprocess
import tomllib
from pathlib import Path

import agents
import pydantic_ai
import pytest
from pydantic_ai import capabilities, toolsets

from tests.sdk.cluster import NODE_MODULES, ROOT


def python_options():
    agent = pydantic_ai.Agent
    classes = [agent, capabilities.AbstractCapability, toolsets.AbstractToolset]
    classes += [type(agents.RunHooks()), type(agents.AgentHooks())]
    takers = [agent, agent.run, agent.run_stream, agent.override, pydantic_ai.Tool, toolsets.FunctionToolset]
    takers += [toolsets.DynamicToolset, agents.Agent, agents.FunctionTool, agents.Handoff, agents.RunConfig]

    def name(one):
        return f"{one.__module__.partition('.')[0]}.{one.__qualname__}"

    options = {name(one): dir(one) for one in classes}
    return options | {f"{name(one)}()": list(inspect.signature(one).parameters) for one in takers}


@pytest.mark.full
def test_every_option_of_the_frameworks_is_known(ai_project):
    printed = subprocess.check_output(["node", "options.mjs", NODE_MODULES / "typescript"], cwd=ai_project)
    options = python_options() | json.loads(printed)
    found = {(owner, name) for owner, names in options.items() for name in names if not name.startswith("_")}
    known = tomllib.loads(Path(__file__).with_name("framework_options.toml").read_text())
    assert found == {(owner, name) for owner, names in known.items() for name in names.split()}


def test_the_adapters_import_no_private_module():
    imported = set()
    for file in (ROOT / "sdk/python/src/holdfast").glob("*_a[gi]*/*.py"):
        for node in ast.walk(ast.parse(file.read_text())):
            if isinstance(node, ast.Import | ast.ImportFrom) and not getattr(node, "level", 0):
                imported |= {f"{getattr(node, 'module', '')}.{alias.name}" for alias in node.names}
    assert {"pydantic_ai.RunContext", "agents.Agent"} <= imported
    assert [name for name in imported if "._" in name] == []
