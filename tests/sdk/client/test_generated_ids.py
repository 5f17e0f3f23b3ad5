"""Generated IDs are UUIDs that begin with the time. Go and Java test this in their unit tests."""

import subprocess
import time
import uuid

from holdfast._client._ids import new_id


def test_python_and_typescript(node_project):
    module = next((node_project / "node_modules/holdfast-sdk").rglob("client/ids.js"))
    program = "import(process.argv[1]).then(({ newId }) => console.log(newId(), newId()))"
    before = time.time_ns() // 1_000_000
    ids = {new_id(), new_id(), *subprocess.check_output(["node", "-e", program, module], text=True).split()}
    assert len(ids) == 4
    for text in ids:
        parsed = uuid.UUID(text)
        assert (str(parsed), parsed.version) == (text, 7)
        assert before <= parsed.int >> 80 <= time.time() * 1000
