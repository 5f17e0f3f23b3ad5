"""Lookups, hooks, long integers and unstorable text, against a real pod."""

import pytest

from tests.sdk.cluster import APPS, PATIENCE, Cluster, python_worker


@pytest.mark.timeout(300)
@pytest.mark.parametrize("language", ["python", "typescript"])
def test_an_accepted_call_is_looked_up(language, request, build, postgres, kafka, tmp_path):
    if language == "python":
        command = python_worker(request.getfixturevalue("python_site"), APPS / "ledger.py")
    else:
        command = f"exec node {request.getfixturevalue('node_project')}/ledger.mjs"
    cluster, account = Cluster(build, postgres, kafka, tmp_path, command), 1234567890123456789
    try:
        cluster.start().await_events("pod.running", PATIENCE)
        assert cluster.client.submit("ledger", {"account": account}).result(PATIENCE) == {
            "found": {"remote": f"r{account}", "account": account, "epoch": True},
            "same": True,
            "boom": True,
            "seen": ["lookup", "start", "step", "task", "tool"],
        }
    finally:
        cluster.finish()
    assert (tmp_path / "stopped").exists()
