"""Requests of the built-in tool that signals and cancels other tasks."""

import contextlib

from .._values import _forms
from .._values._values import Object, signal_payload
from ._requests import Request, operation_name
lazy from .._run._replay import Run

TOOL = "holdfast.control"


def signal_request(run: Run, name: str, task_id: str, signal: str, payload: object) -> Object:
    """Return the request of the call `name`. A recorded one keeps its form, even if preserve_types has changed."""
    payload = _forms.without_iterators(payload)

    def encoded(preserve: bool) -> Object:
        fields = {"type": "signal", "task_id": task_id, "name": signal}
        return fields | {"payload": signal_payload(signal, payload, preserve)}

    if entry := run.journal.starts.get(operation_name("a call name", name)):
        for preserve in (run.preserve_types, not run.preserve_types):
            with contextlib.suppress(ValueError):  # some values can be stored only with their types
                body = {"tool": TOOL, "request": (request := encoded(preserve))}
                if Request(body, body).as_recorded(entry):
                    return request
    return encoded(run.preserve_types)
