"""While other responses fill a pod's memory, a large one passes through a temporary file and arrives whole."""

import contextlib
import itertools
import json
import os

import pytest

from tests.lib.installation import STALL_TOLERANT
from tests.lib.large_remote import LargeRemote, value
from tests.lib.stack import wait_until


def call(pods, task, tool, request):
    pods.submit(task, "plan", steps=[{"id": "s", "tool": tool, "request": request}])


@pytest.fixture(scope="module")
def pods(new_site, tmp_path_factory):
    with new_site(tmp_path_factory.mktemp("spooling")) as made:
        made.spool = tmp_path_factory.mktemp("spool")
        with contextlib.closing(LargeRemote()) as remote:
            made.start_pod(
                "[admin]\nlisten =\n" + remote.config() + STALL_TOLERANT, TMPDIR=str(made.spool), SECRET="A" * 44
            )
            for n in range(4):
                call(made, f"stalled{n}", "stalled", {"mark": 0, "size": (16 << 20) - 100})
                assert remote.stalled.acquire(timeout=120), made.logs()
            call(made, "barrier", "http", {"mark": 0, "size": 1})
            made.await_run("barrier", "succeeded")
            yield made
        made.assert_clean_exit()


@pytest.mark.full
@pytest.mark.parametrize("transport", ["http", "exec", "stdio", "json", "events", "query", "handler"])
def test_a_spooled_response_is_stored_whole(pods, transport):
    os.utime(pods.spool, (0, 0))
    requests = {f"{transport}{n}": {"mark": n, "size": 400_000 + n} for n in range(3)}
    for task, request in requests.items():
        if transport == "handler":
            pods.submit(task, transport, **request)
        else:
            call(pods, task, transport, request)
    for task, request in requests.items():
        run = pods.await_run(task, "succeeded")
        stored = "output FROM @schema@.run_data" if transport == "handler" else "result FROM @schema@.tool_operations"
        assert json.dumps(pods.db.one(f"SELECT {stored} WHERE run_id = %s", run)).count(json.dumps(value(request))) == 1
    assert pods.spool.stat().st_mtime > 0
    wait_until(lambda: not os.listdir(pods.spool), 60, "no file is left")


@pytest.mark.full
def test_claims_are_renewed_while_large_responses_are_stored(new_site, tmp_path):
    with (
        new_site(tmp_path) as pods,
        contextlib.closing(LargeRemote()) as remote,
    ):
        tools = remote.config().replace("timeout_ms = 5m", "timeout_ms = 19s")
        pods.start_pod(
            "[admin]\nlisten =\n" + tools + STALL_TOLERANT, SECRET="A" * 44, HOLDFAST_DISPATCH_CLAIM_TTL_MS="20000"
        )
        call(pods, "waiting", "stalled", {"mark": 0, "size": 1})
        assert remote.stalled.acquire(timeout=120), pods.logs()
        query = "SELECT dispatch_until FROM @schema@.tool_operations WHERE tool_name = 'stalled'"
        first, numbers = pods.db.one(query), itertools.count()

        def renewed():
            call(pods, f"large{next(numbers)}", "http", {"mark": 0, "size": 400_000})
            return pods.db.one(query) > first

        wait_until(renewed, 30, "the renewal", every=1)
