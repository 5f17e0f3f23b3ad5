"""Compares the pointers of a tool's limits with its parameters when a worker starts."""

import contextlib
import inspect
import logging
import re
from collections.abc import Iterator
from decimal import Decimal
from typing import Any

import pydantic_core

from .._values import _annotations
from .._values._values import Object

log = logging.getLogger("holdfast")
BUDGETS = ("budget", "total_budget", "key_budget")
_AMOUNT = re.compile(r"[0-9]{1,16}(\.[0-9]{1,40})?([eE][+-]?[0-9]{1,2})?")
_MAX_DEPTH = 50


def _at(value: Any, path: list[str]) -> Any:
    for name in path:
        value = value.get(name) if isinstance(value, dict) else None
    return value


def _matches(schema: Any, path: list[str], definitions: Object, depth: int = 0) -> Iterator[Any]:
    """Yield the default, or None, for each way in which a value of this JSON Schema can have something at the path."""
    if not isinstance(schema, dict) or depth > _MAX_DEPTH:
        yield None
        return
    definitions = schema.get("$defs", definitions)
    if (default := _at(schema.get("default"), path)) is not None:
        yield default
    if "$ref" in schema:
        inner = [(definitions.get(schema["$ref"].rpartition("/")[2]), path)]
    elif choices := schema.get("anyOf") or schema.get("oneOf") or schema.get("allOf"):
        inner = [(choice, path) for choice in choices]
    elif not path or schema.get("type", "array") == "array" or isinstance(schema["type"], list):
        inner = [(None, path)]
    elif path[0] in schema.get("properties", {}):
        inner = [(schema["properties"][path[0]], path[1:])]
    else:
        more = schema.get("additionalProperties", "properties" not in schema)
        inner = [(more, path[1:])] if schema["type"] == "object" and more else []
    for part, rest in inner:
        yield from _matches(part, rest, definitions, depth + 1)


def _parameter_schema(tool: Any, parameter: inspect.Parameter) -> Object:
    schema: Object = {}
    with contextlib.suppress(Exception):  # such as a class that only has a converter
        declared = _annotations.of(tool.function, parameter.name)
        schema = declared.adapter.json_schema() if declared else {}
        if parameter.default is not parameter.empty:
            schema["default"] = pydantic_core.to_jsonable_python(parameter.default)
    return schema


def _request_schema(tool: Any) -> Object:
    """An agent adapter states the fields of its requests in the function's attribute `request_fields`."""
    if fields := getattr(tool.function, "request_fields", None):
        return {"type": "object", "properties": fields}
    parameters = tool.signature.parameters.values()
    return {
        "type": "object",
        "properties": {p.name: _parameter_schema(tool, p) for p in parameters if p.kind != p.VAR_KEYWORD},
        "additionalProperties": any(p.kind == p.VAR_KEYWORD for p in parameters),
    }


def path_of(pointer: object) -> list[str]:
    """Return no names for anything but a JSON pointer."""
    if not isinstance(pointer, str) or not pointer.startswith("/"):
        return []
    return [name.replace("~1", "/").replace("~0", "~") for name in pointer.split("/")[1:]]


def derived_options(tool: Any) -> Object:
    """Warn of a pointer that no request can match. Return budget_default if the amount has a default.

    A request leaves out what the caller did not set, so the pod cannot know that amount otherwise.
    """
    options: Object = {}
    for option in ("budget_of", "key_by"):
        pointer = tool.options.get(option)
        if not (path := path_of(pointer)):
            continue
        schema = _request_schema(tool)
        found = list(_matches(schema, path, {}))
        if not found:
            fields = ", ".join(f"/{name}" for name in schema["properties"]) or "none"
            message = "tool %s: %s = %s matches nothing in its requests, whose fields are: %s"
            log.warning(message, tool.name, option, pointer, fields)
        amounts = [str(default) for default in found if _AMOUNT.fullmatch(str(default))]
        if option == "budget_of" and amounts and any(tool.options.get(name) for name in BUDGETS):
            options["budget_default"] = max(amounts, key=Decimal)
    return options
