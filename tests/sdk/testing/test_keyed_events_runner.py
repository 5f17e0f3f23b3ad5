"""Keyed events in the SDKs' test runners."""

import pytest

import holdfast
from holdfast.testing import Blocked, Runner, each_crash
from tests.sdk.cluster import run

app = holdfast.App()


@app.task
def pay(ctx, input):
    return [ctx.event("paid", input["key"], type=int, timeout=input.get("timeout")) for _ in range(2)]


def test_each_event_arrives_once_before_or_after_the_wait_at_every_crash_point():
    for runner in each_crash(app):
        runner.send_event("paid", 7, 1)
        runner.send_event("paid", 8, "other")
        runs = [runner.start(pay, {"key": key}) for key in ("7", 7)]
        runner.send_event("paid", "7", 2)
        assert [run.result() for run in runs] == [[1, 2]] * 2


def test_a_kept_event_beats_a_timeout_of_zero_also_in_a_retry():
    runner = Runner(app)
    runner.send_event("paid", "a b", 1)
    run = runner.start(pay, {"key": "a b", "timeout": "0s"})
    assert run.status == "failed"
    runner.send_event("paid", "a b", 2)
    run.retry()
    assert run.result() == [1, 2]


def test_an_expired_event_is_not_delivered():
    runner = Runner(app)
    for n in (1, 2):
        runner.send_event("paid", "k", n, keep="1h")
    runner.advance("2h")
    with pytest.raises(Blocked, match="paid@k"):
        runner.start(pay, {"key": "k"}).result()


@pytest.mark.parametrize("key", ["", "a\nb", "k" * 201, 1.5, None, True], ids=lambda key: repr(key)[:9])
def test_bad_keys_are_refused(key):
    with pytest.raises(ValueError, match="event key"):
        Runner(app).send_event("paid", key)


def test_typescript(node_project):
    run("node", "--test", "keyed_events.test.mjs", cwd=node_project)
