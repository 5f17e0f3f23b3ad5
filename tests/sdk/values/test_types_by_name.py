"""With preserve_types, signals, replies and targets given by name keep their types."""

import functools
import uuid
from datetime import UTC, datetime
from decimal import Decimal

import pytest

import holdfast
from holdfast._database.enqueue import _statement
from holdfast._values._values import plain_input, signal_payload
from holdfast.testing import Runner
from tests.sdk.cluster import PATIENCE, node_tests, with_worker
from tests.sdk.languages import worker

VALUE = {"amount": Decimal("12"), "at": datetime(2026, 1, 2, tzinfo=UTC), "by_year": {2026: uuid.UUID(int=1)}}


def test_a_value_passes_through_a_signal_a_child_a_tool_an_undo_and_a_reply():
    app, seen = holdfast.App(), []
    app.task("child")(lambda ctx, input: input)
    app.tool("echo")(lambda op, value: seen.append(value) or value)

    @app.task
    def relay(ctx):
        request = ctx.request("ask")
        value = ctx.child("child", "child", request.payload)
        ctx.step("work", lambda: 1, undo=holdfast.Undo("echo", value=value))
        ctx.rollback()
        request.reply(ctx.call("echo", "echo", value=value))

    assert Runner(app).start(relay).request("ask", VALUE) == VALUE
    assert seen == [VALUE, VALUE]


def test_a_configured_tool_gets_plain_json_and_a_warning():
    app = holdfast.App()
    task = app.task("pay")(lambda ctx: ctx.call("pay", "bank", amount=Decimal("12")))
    with pytest.warns(UserWarning, match="the request of bank is sent as plain JSON: amount is Decimal"):
        assert Runner(app, tools={"bank": lambda op, amount: amount}).start(task).result() == "12"


@pytest.mark.parametrize("value", [{name: value} for name, value in VALUE.items()], ids=VALUE)
@pytest.mark.filterwarnings("ignore::holdfast.testing.TypeChangeWarning")
def test_a_sender_without_an_app_must_choose(value):
    for encode in (functools.partial(plain_input, "total"), functools.partial(signal_payload, "line")):
        with pytest.raises(ValueError, match=r"would change type.*preserve_types.*True.*False"):
            encode(value, None)
        assert "$holdfast" in str(encode(value, True))
        assert "$holdfast" not in str(encode(value, False))


def test_enqueue_takes_that_choice():
    with pytest.raises(ValueError, match="preserve_types"):
        _statement("total", VALUE, {})
    assert "$decimal" in _statement("total", VALUE, {"preserve_types": True})[1]["input"]


def test_a_sender_in_typescript(node_project):
    node_tests(node_project, "", file="sender.test.mjs")


@pytest.mark.full
@pytest.mark.timeout(600)
def test_a_client_follows_the_app_of_its_process(new_site, request, tmp_path):
    cluster = new_site(tmp_path, with_worker, worker(request, "python", "preserved"))
    request.addfinalizer(cluster.finish)
    cluster.start()
    with pytest.raises(ValueError, match="preserve_types"):
        cluster.client.submit("signalled", {"amount": Decimal("12")})
    submission = cluster.client.submit("signalled", {"amount": "12"})
    holdfast.App().task("any")(lambda ctx: None)
    cluster.client.signal(submission.task_id, "value", VALUE)
    assert submission.result(PATIENCE) == [{"amount": "12"}, VALUE]
    submission = cluster.client.submit("signalled", VALUE)
    cluster.client.signal(submission.task_id, "value")
    assert submission.result(PATIENCE) == [VALUE, None]
