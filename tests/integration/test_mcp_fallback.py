"""Older stdio servers, which exit or stop reading when they get server/discover."""

import sys

import pytest
from test_tls import ended, start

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


@pytest.mark.parametrize("reaction", ["sys.exit(1)", pytest.param("sys.stdin.read()", marks=pytest.mark.full)])
def test_a_new_child_is_initialized(build, tmp_path, reaction):
    (tmp_path / "server.py").write_text(SERVER % reaction)
    settings = {"tool.t.kind": "mcp", "tool.t.command": f"{sys.executable} {tmp_path}/server.py"}
    code, output = ended(start(build, "tool", "check", "t", **settings))
    assert code == 0 and "revision 2024-11-05" in output, output
