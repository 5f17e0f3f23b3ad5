"""Stdio servers that start slowly, or that exit or stop reading when they get server/discover."""

import sys

import pytest

from tests.lib.command import ended, start

SERVER = """
import json, sys
for line in sys.stdin:
    request = json.loads(line)
    if request["method"] == "server/discover":
        %s
    elif "id" in request:
        result = {"protocolVersion": "2024-11-05", "tools": [{"name": "t"}]}
        print(json.dumps({"jsonrpc": "2.0", "id": request["id"], "result": result}), flush=True)
"""


@pytest.mark.full
@pytest.mark.parametrize("reaction", ["sys.exit(1)", pytest.param("sys.stdin.read()", marks=pytest.mark.full)])
def test_a_new_child_is_initialized(build, tmp_path, reaction):
    (tmp_path / "server.py").write_text(SERVER % reaction)
    settings = {"tool.t.kind": "mcp", "tool.t.command": f"{sys.executable} {tmp_path}/server.py"}
    code, output = ended(start(build, "tool", "check", "t", **settings))
    assert code == 0 and "revision 2024-11-05" in output, output


@pytest.mark.full
def test_a_start_timeout_names_its_option(build):
    settings = {"tool.t.kind": "mcp", "tool.t.command": "sleep 600", "tool.t.start_timeout_ms": 1000}
    code, output = ended(start(build, "tool", "check", "t", **settings))
    assert code == 1 and "within 1000 ms; check the command or raise start_timeout_ms" in output, output


NEWEST_ONLY = """
import json, sys
for line in sys.stdin:
    request = json.loads(line)
    reply = {"result": {"supportedVersions": ["2026-07-28"], "tools": [{"name": "t"}]}}
    if request["method"] == "initialize":
        reply = {"error": {"code": -32601, "message": "no such method"}}
    print(json.dumps({"jsonrpc": "2.0", "id": request["id"]} | reply), flush=True)
"""


@pytest.mark.full
@pytest.mark.parametrize("before", ["mkdir once && exit; sleep 0.2", pytest.param("sleep 32", marks=pytest.mark.full)])
def test_a_new_server_that_misses_the_first_discover_is_opened(build, tmp_path, before):
    (tmp_path / "server.py").write_text(NEWEST_ONLY)
    command = f"cd {tmp_path}; {before}; exec {sys.executable} server.py"
    settings = {"tool.t.kind": "mcp", "tool.t.command": command, "tool.t.timeout_ms": 100}
    code, output = ended(start(build, "tool", "check", "t", **settings))
    assert code == 0 and "revision 2026-07-28" in output, output
