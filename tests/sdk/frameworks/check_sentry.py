"""Failures reach Sentry once each. test_own_database.py runs this in its own process, because Sentry is global."""

import contextlib

import sentry_sdk

import holdfast
from holdfast.testing import Blocked, Runner


class Transport(sentry_sdk.Transport):
    def capture_envelope(self, envelope):
        raise AssertionError("before_send drops every event")


def test_failures_are_reported():
    events, app = [], holdfast.App()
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


def test_each_execution_has_its_own_scope():
    events, app = [], holdfast.App()
    sentry_sdk.init(
        transport=Transport(), before_send=lambda event, _: events.append(event), default_integrations=False
    )

    def fail_as(name):
        if name != "nobody":
            sentry_sdk.set_user({"id": name})
        sentry_sdk.add_breadcrumb(message=name)
        raise holdfast.Fail(name)

    tool = app.tool("tool")(lambda op: fail_as("call"))
    app.task("body")(lambda ctx: fail_as("body"))
    app.task("step")(lambda ctx: ctx.step("step", fail_as, "step"))
    app.task("call")(lambda ctx: ctx.call("call", tool))
    app.task("nobody")(lambda ctx: fail_as("nobody"))
    for name in app.tasks:
        Runner(app).start(name)
    assert [event.get("user", {}).get("id") for event in events] == ["body", "step", "call", None]
    assert [crumb["message"] for event in events for crumb in event["breadcrumbs"]["values"]] == list(app.tasks)
