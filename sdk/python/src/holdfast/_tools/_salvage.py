"""Keeps what JSON can hold of a tool's result, such as the object that a provider's library returns."""

import contextlib
import importlib
import json
import re
from collections.abc import Mapping
from typing import Any

from .._values import _forms, _json

_MAX_BYTES = 200_000  # below the default of max_response_bytes
_MAX_VISITS = 50_000
# Such objects often refer to their client or request, and through it to a credential.
_PRIVATE = re.compile(
    r"^_|^(client|config|connection|session|request|headers|cookies|auth|authorization|gateway)$"
    r"|secret|password|credential|token$|(api|private|access)_?key",
    re.IGNORECASE,
)


def _content(value: Any) -> Any:
    if isinstance(value, list | tuple | set | frozenset):
        return list(value)
    if (parts := _forms.parts(value)) is not None:
        return parts
    if hasattr(type(value), "ListFields"):
        protobuf = importlib.import_module("google.protobuf.json_format")
        return protobuf.MessageToDict(value, preserving_proto_field_name=True)
    for method in ("to_dict", "as_dict", "_asdict"):
        with contextlib.suppress(Exception):
            return dict(getattr(value, method)())
    names = [*getattr(value, "__dict__", ()), *getattr(value, "__slots__", ())]
    fields = {name: getattr(value, name, None) for name in names if not _PRIVATE.search(name)}
    return {name: item for name, item in fields.items() if not callable(item)} or None


def salvage(root: object, form: _forms.Form) -> Any:
    """Return a JSON value in which None stands for each part that has no form. Never raises."""
    visits = 0

    def copy(value: Any, outer: tuple[int, ...], depth: int) -> Any:
        nonlocal visits
        visits += 1
        if id(value) in outer or len(outer) > depth or visits > _MAX_VISITS:
            return None
        with contextlib.suppress(Exception):
            _json.check_storable(encoded := form(value), outer, any_text=True)
            return encoded
        with contextlib.suppress(Exception):
            content, inner = _content(value), (*outer, id(value))
            if isinstance(content, Mapping):
                return {str(key): copy(item, inner, depth) for key, item in content.items()}
            return [copy(item, inner, depth) for item in content]
        return None

    for depth in (12, 3, 1):
        visits = 0
        result = copy(root, (), depth)
        if visits <= _MAX_VISITS and len(json.dumps(result)) <= _MAX_BYTES:
            return result
    if isinstance(result, dict):  # IDs and statuses are short
        return {key[:100]: item for key, item in list(result.items())[:100] if len(json.dumps(item)) <= 500}
    return None
