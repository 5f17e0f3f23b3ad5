"""The state of an entity, which the pod stores as the output of its last successful run."""

import hashlib
from typing import Any

from .._values import _annotations, _inputs, _json
from .._values._values import Object, Receiver, decode, dumps, plain, plain_output, problems
from ..errors import Fail
lazy from ..app import Task
lazy from ._replay import Run


def key_text(key: object) -> str:
    """Return a key as the pod compares it."""
    if not isinstance(key, str | int):
        key = plain("the key", key)  # as in an event: a UUID, date or enum member
    if not isinstance(key, str | int):
        raise TypeError(f"an entity's key must be a string, integer or boolean, not {type(key).__name__}")
    return str.__str__(key) if isinstance(key, str) else dumps(key)  # str() would give the name of an enum member


def key_query(key: object) -> Object:
    """Return the API's parameter for a key, which may be too long for a URL."""
    text = key_text(key)
    return {"key": text} if len(text) <= 1000 else {"key_sha256": hashlib.sha256(text.encode()).hexdigest()}


def encode(task: Task[Any, Any], state: object) -> Any:
    """Return the JSON of a state. Raises ValueError if the next event could not read it."""
    if state is None:
        raise ValueError(f"the state of {task.name} cannot be None; return the next state")
    receiver = Receiver(f"the state of {task.name}", task.hooks.preserve_types)
    value = plain_output(task.function, state, exclude_unset=task.exclude_unset, receiver=receiver)
    read(task, {"state": value})
    return value


def read(task: Task[Any, Any], stored: Object, run: Run | None = None) -> Any:
    """Return a new copy of stored["state"], or else of the initial state. Raises ValueError."""
    declared, value = _annotations.of(task.function, "return"), _json.stored(stored.get("state", task._initial))
    try:
        return decode(declared, _inputs.with_defaults(run, "$defaults.state", declared, value) if run else value)
    except ValueError as error:
        raise ValueError(f"the state of {task.name} does not match its type: {problems(error)}") from None


def _lost_field(stored: object, kept: object) -> str | None:
    """Return the path of a stored value that `kept` lacks."""
    if isinstance(stored, list) and isinstance(kept, list):
        stored, kept = dict(enumerate(stored[: len(kept)])), dict(enumerate(kept))
    if isinstance(stored, dict) and isinstance(kept, dict):
        for name, value in stored.items():
            if value is not None and name not in kept:
                return str(name)
            if (below := _lost_field(value, kept.get(name))) is not None:
                return f"{name}.{below}"
    return None


def read_whole(task: Task[Any, Any], stored: Object, run: Run | None = None) -> Any:
    """Like read(), but also refuses to drop a field."""
    state, value = read(task, stored, run), stored.get("state")
    kept = encode(task, state) if isinstance(value, dict | list) else None
    if (lost := _lost_field(value, kept)) is not None:
        raise ValueError(f'the state of {task.name} would lose its field "{lost}"; keep it in the type')
    return state


def current(task: Task[Any, Any], run: Run) -> Any:
    """Return the state to which the run's event applies. Raises Fail."""
    try:
        if "entity" not in run.context:  # the initial state could overwrite a stored one
            raise ValueError(f"the run has no state, because the pod did not start {task.name} as an entity")
        return read_whole(task, run.context["entity"], run)
    except ValueError as error:
        run.input_rejected = True
        raise Fail(str(error), reason="invalid_state") from None
