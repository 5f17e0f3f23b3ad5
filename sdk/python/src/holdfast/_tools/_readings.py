"""Finds the other spellings of a budget's amount and key that Pydantic accepts, so that the pod can hold them."""

from collections.abc import Iterator
from typing import Any

from .._values import _annotations
from .._values._values import Object
from ._pointers import BUDGETS, path_of

_WRAPPED = ("schema", "choices", "steps", "lax_schema", "json_schema", "python_schema")
_KEY_TYPES = {"int": "number", "float": "number", "uuid": "uuid"}
_MAX_DEPTH = 50


def _cores(schema: Any, definitions: Object, depth: int = 0) -> Iterator[Object]:
    """Yield the core schemas that may validate one value, without their wrappers."""
    if isinstance(schema, list | tuple) and depth < _MAX_DEPTH:
        for choice in schema:
            yield from _cores(choice, definitions, depth + 1)
    elif isinstance(schema, dict) and depth < _MAX_DEPTH:
        definitions.update({one["ref"]: one for one in [schema, *schema.get("definitions", ())] if "ref" in one})
        inner = [schema[name] for name in _WRAPPED if name in schema]
        if schema.get("type") == "tagged-union":
            inner = list(schema["choices"].values())
        elif "schema_ref" in schema:
            inner = [definitions.get(schema["schema_ref"])]
        yield from _cores(inner, definitions, depth + 1) if inner else [schema]


def _fields(core: Object) -> Iterator[tuple[list[list[str]], Any]]:
    """Yield the paths by which each field can be given, and its schema."""
    fields = core.get("fields", {})
    for name, field in fields.items() if isinstance(fields, dict) else ((one["name"], one) for one in fields):
        alias = field.get("validation_alias", name)
        paths = [[alias]] if isinstance(alias, str) else alias if isinstance(alias[0], list) else [alias]
        yield [[name], *([str(part) for part in path] for path in paths)], field["schema"]


def _read(schema: Any, done: list[str], rest: list[str], definitions: Object, aliases: set[str]) -> set[str]:
    """Add to `aliases`, and return the types at the path `done + rest`."""
    types = set()
    for core in _cores(schema, definitions):
        if not rest:
            types.add(core["type"])
        elif inner := core.get("values_schema") or core.get("items_schema"):
            types |= _read(inner, [*done, rest[0]], rest[1:], definitions, aliases)
        for paths, inner in _fields(core) if rest else ():
            if own := next((path for path in paths if rest[: len(path)] == path), None):
                aliases.update(_pointer(done + path) for path in paths if path != own)
                types |= _read(inner, done + own, rest[len(own) :], definitions, aliases)
    return types


def _pointer(path: list[str]) -> str:
    return "".join("/" + name.replace("~", "~0").replace("/", "~1") for name in path)


def readings(tool: Any) -> Object:
    """Return the options budget_aliases and budget_key_type, if they apply."""
    aliases, options = set[str](), {}
    for option, budgets in ("budget_of", BUDGETS), ("key_by", ("budget", "key_budget")):
        path = path_of(tool.options.get(option))
        if not path or path[0] not in tool.signature.parameters or not any(map(tool.options.get, budgets)):
            continue
        declared = _annotations.of(tool.function, path[0])
        types = _read(declared.adapter.core_schema, path[:1], path[1:], {}, aliases) if declared else set()
        if option == "key_by" and len(kinds := {_KEY_TYPES.get(one) for one in types}) == 1 and None not in kinds:
            options["budget_key_type"] = kinds.pop()
    return options | ({"budget_aliases": ",".join(sorted(aliases))} if aliases else {})
