"""The requests of calls and children, and how a replay recognizes them.

A start entry's `digest` is always that of release 0.2.0, which wrote every model as Pydantic does. For a request that is
not plain JSON, the entry's `value` adds a digest that leaves out unset fields, and the values that were sent for them.
A replay compares that digest and plans the recorded values, so a generated or newly added default changes nothing.
"""

import dataclasses
import json
from collections.abc import Callable
from typing import Any, NamedTuple

import pydantic_core

from .._values import _annotations, _forms, _json, _sender
from .._values._annotations import Declared
from .._values._forms import Form
from .._values._values import (
    FOREIGN,
    PRIVATE,
    Object,
    Receiver,
    choose_for,
    copied,
    dumps,
    input_receiver,
    input_type,
    is_plain_for,
    limited,
    named_receiver,
)
from . import _requests

_EXPLICIT = Form("validation", "omit")
_sorted_json = json.JSONEncoder(sort_keys=True).encode

Encode = Callable[[Any, Receiver | None], tuple[Any, Any]]
"""Returns a value's JSON, and the same without unset fields."""


class Request(NamedTuple):
    body: Object
    """The target and payload of the intent."""
    digest: str
    """Equals the recorded digest if this is the recorded request."""
    value: str | None = None
    """The value of the start entry."""
    regenerated: bool = False
    """The body has a recorded default for which the function's object has another value."""
    text: str | None = None
    """The canonical JSON of the body, if the arguments were plain."""


def _has_changed(before: Object, after: Object) -> bool:
    """Compare the fields that two results of _json.added() share."""
    pairs = ((before[key], after[key]) for key in before.keys() & after.keys())
    return any(_has_changed(a, b) if isinstance(a, dict) and isinstance(b, dict) else a != b for a, b in pairs)


def _digest(body: Object) -> str:
    return _requests.digest_of(_sorted_json(body))


def _pydantic_form(value: object) -> Any:
    if isinstance(value, set | frozenset):
        return sorted(value, key=_pydantic_json)
    return pydantic_core.to_jsonable_python(value)


_pydantic_json = json.JSONEncoder(separators=(",", ":"), allow_nan=False, default=_pydantic_form).encode


def _has_set(value: object, inside_record: bool = False) -> bool:
    if isinstance(value, set | frozenset):
        return inside_record and len(value) > 1
    inside_record = inside_record or not isinstance(value, dict | list | tuple)
    return any(_has_set(part, inside_record) for part in (_forms.parts(value) or {}).values())


def _varied_in_0_2(value: object) -> bool:
    """Return whether the first digest depends on the process, so that it cannot be compared."""
    try:
        return _has_set(value) or _EXPLICIT(value) != Form("validation", "omit_defaults")(value)
    except _json.Unstorable:
        return False


def _explicit(value: object) -> Any:
    """Without tags if possible, so that a digest does not depend on preserve_types."""
    try:
        return _EXPLICIT(value)
    except _json.Unstorable:
        return dataclasses.replace(_EXPLICIT, typed=True)(value)


def _request(
    what: str,
    target: Object,
    field: str,
    value: Any,
    encode: Encode,
    recorded: Object | None,
    receiver: Receiver | None = None,
) -> Request:
    if receiver and recorded and recorded.get("value"):  # the setting may have changed since the request was sent
        receiver = receiver._replace(preserve=json.loads(recorded["value"]).get("typed", False))
    if is_plain_for(receiver, value):
        body = target | {field: copied(what, value)}
        text = _sorted_json(body)
        return Request(body, _requests.digest_of(text), text=text)
    value = _forms.without_iterators(value)
    try:
        former = target | {field: json.loads(_pydantic_json(value))}
    except TypeError, ValueError, RecursionError:
        former = None
    if former and recorded and recorded["digest"] and not recorded.get("value"):
        if recorded["digest"] == _digest(former) or _varied_in_0_2(value):
            return Request(former, recorded["digest"])  # even if it would now be refused: it has been sent
    try:
        payload, explicit = encode(value, receiver)
        _json.check_storable(payload)
        note: Object = {
            "digest": _digest(target | {field: _explicit(value)}),
            "defaults": _json.added(explicit, payload),
        }
    except _json.Unstorable as error:
        raise ValueError(f"{what} cannot be stored as JSON: {error}") from None
    limited(what, payload)
    if receiver and receiver.preserve:
        note["typed"] = True
    first = json.loads(recorded["value"]) if recorded and recorded.get("value") else None
    if first and first["digest"] != note["digest"]:
        narrower = map(_digest, _requests.with_integers(target | {field: _explicit(value)}))
        note["digest"] = first["digest"] if first["digest"] in narrower else note["digest"]
    if recorded and first and first["digest"] == note["digest"]:
        body = target | {field: _json.merged(explicit, first["defaults"])}
        regenerated = _has_changed(first["defaults"], note["defaults"])
        return Request(body, recorded["digest"] or _digest(former or body), recorded["value"], regenerated)
    body = target | {field: payload}
    # The first digest does not cover secrets, so it must not overrule the second.
    differs = recorded and recorded["digest"] and recorded.get("value")
    return Request(body, _digest(note if differs else former or body), dumps(note))


def _encode(
    receiver: Receiver | None, value: Any, declared: Declared | None, forms: tuple[Form, ...], path: _json.Path = ()
) -> tuple[Any, Any]:
    form, payload = choose_for(receiver, value, declared, forms, path)
    return payload, dataclasses.replace(form, unset="omit")(value, path)


def for_call(
    name: str, tool: Any, args: tuple[Any, ...], kwargs: Object, recorded: Object | None, *, invert: bool = False
) -> Request:
    """`tool` is a Tool or a name, and `recorded` the call's start entry, if any. Raises ValueError or TypeError.

    With `invert`, the request is the one that the opposite value of preserve_types gives.
    """
    what = f'the request of "{name}"'
    if isinstance(tool, str):
        if len(args) + bool(kwargs) > 1:
            raise TypeError("pass the request either as one argument or as keyword arguments")
        value = args[0] if args else kwargs
        own, preserve = _sender.has_tool(tool), bool(_sender.preserves()) != invert
        named = named_receiver(f"the request of {tool}", own and preserve) if own or preserve else None
        return _request(
            what, {"tool": tool}, "request", value, lambda v, r: _encode(r, v, None, FOREIGN), recorded, named
        )
    if not hasattr(tool, "request"):
        raise TypeError(f'call "{name}" needs a function decorated with @app.tool, or the name of a configured tool')

    def encode(arguments: Object, receiver: Receiver | None) -> tuple[Object, Object]:
        pairs = {
            key: _encode(receiver, value, _annotations.of_argument(tool.function, tool.signature, key), PRIVATE, (key,))
            for key, value in arguments.items()
        }
        return {key: pair[0] for key, pair in pairs.items()}, {key: pair[1] for key, pair in pairs.items()}

    receiver = Receiver(f"the request of {tool.name}", tool.hooks.preserve_types != invert)
    return _request(what, {"tool": tool.name}, "request", tool.request(*args, **kwargs), encode, recorded, receiver)


def for_child(name: str, task: Any, input: object, recorded: Object | None, *, invert: bool = False) -> Request:
    """`task` is a Task or a name. Otherwise like for_call()."""
    what, target = f'the input of "{name}"', {"handler": task if isinstance(task, str) else task.name}
    value, receiver = {} if input is None else input, input_receiver(task)
    request = _request(
        what,
        target,
        "input",
        value,
        lambda v, r: _encode(r, v, input_type(task), PRIVATE),
        recorded,
        receiver._replace(preserve=receiver.preserve != invert),
    )
    if not isinstance(request.body["input"], dict):
        raise TypeError(f"{what} must be a dict, dataclass or model, not {type(input).__name__}")
    return request
