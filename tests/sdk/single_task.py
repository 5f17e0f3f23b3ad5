"""Runs one function as a task in the SDK's test runner."""

import holdfast
from holdfast.testing import Runner

TOOLS = {"act": lambda op, **request: "ok"}


def app_of(function):
    app = holdfast.App()
    app.task("task")(function)
    return app


def start(function, input=None):
    return Runner(app_of(function), tools=TOOLS).start("task", input)
