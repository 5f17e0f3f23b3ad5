"""Finds request fields that a tool's models would drop, so that a build which knows them gets the call first."""

import dataclasses
from collections import OrderedDict
from typing import Any

import pydantic

from .._values._forms import TAG, UNSET

_MAX_DEFERRED = 10_000
_deferred: OrderedDict[str, None] = OrderedDict()


def _fields(decoded: Any) -> dict[str, Any] | None:
    """Return the decoded values by every key that they may have in a request, or None if the keys are not known."""
    if isinstance(decoded, dict):
        return decoded if all(type(key) is str for key in decoded) else None
    if dataclasses.is_dataclass(decoded):
        return {field.name: getattr(decoded, field.name, None) for field in dataclasses.fields(decoded)}
    if not isinstance(decoded, pydantic.BaseModel) or isinstance(decoded, pydantic.RootModel):
        return None
    model = type(decoded)
    known = dict.fromkeys(model.model_computed_fields) | (decoded.model_extra or {})
    for name, field in model.model_fields.items():
        for key in name, field.alias, field.validation_alias, field.serialization_alias:
            if isinstance(key, str):
                known[key] = getattr(decoded, name, None)
            elif key is not None:
                return None
    return known


def dropped_field(sent: Any, decoded: Any) -> str | None:
    """Return the path of the first field of `sent` that `decoded` lacks."""
    if isinstance(sent, list) and isinstance(decoded, list | tuple):
        sent, fields = dict(enumerate(sent)), dict[Any, Any](enumerate(decoded))
    elif isinstance(sent, dict) and TAG not in sent and (named := _fields(decoded)) is not None:
        fields = dict[Any, Any](named)
    else:
        return None
    for key, value in sent.items():
        if key == UNSET:
            continue
        if key not in fields:
            return str(key)
        if below := dropped_field(value, fields[key]):
            return f"{key}.{below}"
    return None


def defer_once(operation_id: str) -> bool:
    """Return True the first time. A call comes back only if no other live build takes it."""
    if operation_id in _deferred:
        return False
    _deferred[operation_id] = None
    if len(_deferred) > _MAX_DEFERRED:
        _deferred.popitem(last=False)
    return True
