"""Lookups, hooks, long integers and unstorable text, against a real pod."""

import pytest

from tests.sdk.cluster import PATIENCE, with_worker
from tests.sdk.languages import LANGUAGES, worker

pytestmark = pytest.mark.timeout(300)


@pytest.fixture(params=LANGUAGES)
def command(request):
    return worker(request, request.param, "ledger")


@pytest.mark.full_except("python")
def test_an_accepted_call_is_looked_up(new_site, command, tmp_path):
    cluster, account = new_site(tmp_path, with_worker, command), 1234567890123456789
    try:
        cluster.start().await_events("pod.running", PATIENCE)
        empties = cluster.client.submit("empties")
        assert cluster.client.submit("ledger", {"account": account}).result(PATIENCE) == {
            "found": {"remote": f"r{account}", "account": account, "epoch": True},
            "same": True,
            "boom": True,
            "seen": ["lookup", "start", "step", "task", "tool"],
        }
        assert empties.result(PATIENCE) == [[], False, {}, "", 0]
    finally:
        cluster.finish()
    assert (tmp_path / "stopped").exists()


@pytest.mark.full
def test_an_absent_call_is_sent_again_only_after_its_function_has_ended(new_site, command, tmp_path):
    with new_site(tmp_path, with_worker, command) as cluster:
        pod = cluster.start()
        pod.await_events("pod.running", PATIENCE)
        assert cluster.client.submit("absent").result(PATIENCE) == {"first_is_alive": False}
        assert "absent_is_final_after_ms" in pod.events("worker.ended")[0]["detail"]
