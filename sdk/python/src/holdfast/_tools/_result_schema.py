"""The JSON Schema of a tool's return annotation. holdfast checks an operator's result against it."""

from collections.abc import Callable
from typing import Any

from .._values import _annotations
from .._values._values import Object, dumps

_MAX_CHARACTERS = 65_536
# Every process must declare the same, and a default may be random.
_UNCHECKED = frozenset({"default", "title", "description", "examples"})
_BY_NAME = frozenset({"properties", "patternProperties", "$defs"})


def _reduce(schema: Any) -> Any:
    if isinstance(schema, list):
        return [_reduce(item) for item in schema]
    if not isinstance(schema, dict):
        return schema
    reduced: Object = {}
    for key, value in schema.items():
        if key in _BY_NAME:
            reduced[key] = {name: _reduce(inner) for name, inner in value.items()}
        elif key == "enum":
            reduced[key] = sorted(value, key=dumps)
        elif key not in _UNCHECKED:
            reduced[key] = value if key == "const" else _reduce(value)
    return reduced


def option(function: Callable[..., Any]) -> Object:
    """Return the tool option result_schema, or nothing if the annotation has no usable schema."""
    declared = _annotations.of(function, "return")
    try:
        text = dumps(_reduce(declared.adapter.json_schema())) if declared else ""
    except Exception:  # such as a class that only has a converter
        return {}
    return {"result_schema": text} if 0 < len(text) <= _MAX_CHARACTERS else {}
