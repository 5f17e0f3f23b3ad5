"""Decoding of task inputs and signal payloads, whose senders may have left out generated defaults."""

import json
from typing import Any

from .. import errors
from . import _json, _source_types
from ._values import Object, decode, dumps, generated_defaults, input_type, problems
lazy from .._run._actions import Action
lazy from .._run._replay import Run
lazy from ..app import Task
lazy from ._annotations import Declared

_DEFAULTS = "$defaults"


def with_defaults(run: Run, name: str, declared: Declared | None, value: Any) -> Any:
    """Add the generated defaults, which the journal keeps under `name`. Raises ValueError."""
    if name in run.journal.starts:
        return _json.merged(value, json.loads(run.start(run.create("value", name))))
    if not run.journal.replaying and (defaults := generated_defaults(declared, value)):
        run.start(run.create("value", name), dumps(defaults))
        return _json.merged(value, defaults)
    return value


def arguments(task: Task[Any, Any], run: Run) -> list[Any]:
    """Return the arguments of the task function after ctx. Raises Fail."""
    if not task.signature.parameters:
        return []
    declared, value = input_type(task), run.journal.ordered(run.context["input"])
    try:
        value = with_defaults(run, _DEFAULTS, declared, value)
        decoded = decode(declared, value)
        _source_types.check(run.context.get("record"), value, decoded)
        return [decoded]
    except ValueError as error:
        run.input_rejected = True
        raise errors.Fail(problems(error), reason="invalid_input") from None


def completed_payload(action: Action, payload: Any) -> Any:
    """Add the generated defaults of a signal's type, so that the journal records them."""
    try:
        defaults = generated_defaults(action.payload, payload)
    except Exception:  # receive() reports it
        return payload
    return _json.merged(payload, defaults) if defaults else payload


def signal_fields(action: Action, signal: Object) -> Object:
    """Return what the journal must keep of a signal besides its payload."""
    record = signal.get("kafka_record")
    fields = {"source_types": _source_types.hints(record)} if action.payload else {}
    if action.as_request:
        fields |= {"signal_id": signal["signal_id"], "record": record or {}}
    return {name: value for name, value in fields.items() if value}


def receive(action: Action, payload: Any, source_types: Object | None) -> None:
    """Set the value or error of a signal wait that has a type."""
    try:
        action.value = decode(action.payload, payload)
        _source_types.check(source_types, payload, action.value)
    except Exception as error:  # a validator may raise anything
        action.error = errors.InvalidSignal(action.name, {"detail": problems(error)})
