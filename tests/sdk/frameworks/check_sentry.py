"""Failures reach Sentry once each. test_own_database.py runs this in its own process, because Sentry is global."""

import contextlib

import sentry_sdk

import holdfast
from holdfast.testing import Blocked, Runner


def test_failures_are_reported():
    events, app = [], holdfast.App()

    class Transport(sentry_sdk.Transport):
        def capture_envelope(self, envelope):
            raise AssertionError("before_send drops every event")

    sentry_sdk.init(
        transport=Transport(), before_send=lambda event, _: events.append(event), default_integrations=False
    )
    tool = app.tool("tool")(lambda op: [].pop())
    app.task("body")(lambda ctx: {}["key"])
    app.task("step")(lambda ctx: ctx.step("divide", lambda: 1 / 0))
    app.task("call")(lambda ctx: ctx.call("call", tool))
    app.task("recovers")(lambda ctx: 1 / (ctx.attempt - 1))
    for name in app.tasks:
        with contextlib.suppress(holdfast.TaskFailed, Blocked):
            Runner(app).start(name, task_id=name).result()
    found = [(event["tags"]["holdfast.task_id"], event["exception"]["values"][-1]["type"]) for event in events]
    assert found == [("body", "KeyError"), ("step", "ZeroDivisionError"), ("call", "IndexError")]
