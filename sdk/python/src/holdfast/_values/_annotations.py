"""The types that annotations declare, and decoding JSON values to them."""

import annotationlib
import collections.abc
import contextlib
import datetime
import decimal
import functools
import inspect
import logging
import sys
import types
import typing
import uuid
from collections.abc import Callable, Iterator
from typing import Any

import pydantic

from . import _forms

log = logging.getLogger("holdfast")
_AWAITABLES = (collections.abc.Awaitable, collections.abc.Coroutine)
_SCHEMA_TYPES = {
    cls.__name__.lower(): cls
    for cls in (bytes, tuple, set, frozenset, uuid.UUID, decimal.Decimal)
    + (datetime.datetime, datetime.date, datetime.time, datetime.timedelta)
}
_MAX_CACHED = 4096


def _nodes(schema: Any) -> Iterator[dict[str, Any]]:
    if isinstance(schema, dict):
        yield schema
    if isinstance(schema, dict | list | tuple):
        for part in schema.values() if isinstance(schema, dict) else schema:
            yield from _nodes(part)


class Declared:
    """A usable annotation. Raises if Pydantic cannot validate it."""

    def __init__(self, annotation: Any) -> None:
        self.name = annotation.__name__ if isinstance(annotation, type) else str(annotation)
        try:
            self.adapter: pydantic.TypeAdapter[Any] = pydantic.TypeAdapter(annotation)
        except pydantic.PydanticSchemaGenerationError:
            if not _forms.converters:
                raise
            # Pydantic accepts no configuration for a bare dataclass.
            config = pydantic.ConfigDict(arbitrary_types_allowed=True)
            self.adapter = pydantic.TypeAdapter(typing.Optional[annotation], config=config)  # noqa: UP045
        self.adapter.core_schema.get("type")  # raises if a forward reference is undefined
        nodes = [node for node in _nodes(self.adapter.core_schema) if isinstance(node.get("type"), str)]
        for node in nodes:
            if node["type"] == "is-instance" and annotation is node["cls"] and annotation not in _forms.converters:
                raise TypeError(f"{self.name} has no converter")
        self.generates = any(n.get("default_factory", list) not in _forms.PURE_FACTORIES for n in nodes)
        """Whether a default may differ each time, like a random ID."""
        named = (node.get("cls") or _SCHEMA_TYPES.get(node["type"]) for node in nodes)
        in_union = any(node["type"] == "union" for node in nodes)
        self.exact = frozenset(cls for cls in named if in_union and isinstance(cls, type))
        """Types that must not arrive as another member of a union, such as dict or str."""


@functools.lru_cache(maxsize=_MAX_CACHED)
def _declared(annotation: Any, _spelling: str) -> Declared:  # equal unions may list their members in another order
    return Declared(annotation)


def of_type(annotation: Any) -> Declared | None:
    """Return None for an annotation that accepts everything."""
    if annotation is Any or annotation is object:
        return None
    try:
        hash(annotation)
    except TypeError:
        return Declared(annotation)
    return _declared(annotation, repr(annotation))


def _resolve(function: Any, annotation: Any) -> Any:
    """Evaluate one annotation, so that another, such as an import under TYPE_CHECKING, cannot prevent it."""
    names = {parameter.__name__: parameter for parameter in getattr(function, "__type_params__", ())}
    with contextlib.suppress(AttributeError, TypeError, ValueError):
        names |= inspect.getclosurevars(function).nonlocals
    module = getattr(sys.modules.get(function.__module__), "__dict__", {})
    holder = types.SimpleNamespace(__annotations__={"it": annotation})
    hint = typing.get_type_hints(holder, getattr(function, "__globals__", module), names, include_extras=True)["it"]
    return typing.get_args(hint)[-1] if typing.get_origin(hint) in _AWAITABLES else hint


def signature(function: Callable[..., Any]) -> inspect.Signature:
    """Like inspect.signature(), but an annotation may name something that is not defined, or not yet."""
    return inspect.signature(function, annotation_format=annotationlib.Format.FORWARDREF)


_resolved: dict[tuple[object, str], tuple[Any, Declared | None]] = {}
_batch_functions: list[Callable[..., Any]] = []
_entities: dict[int, tuple[Callable[..., Any], str, Any]] = {}  # by id(), since a callable may be unhashable


def mark_entity(function: Callable[..., Any], state: str, default: Any) -> None:
    """Make of() fall back from the return annotation to that of the parameter `state`, and then to `default`."""
    _entities[id(function)] = function, state, default


def mark_batch(function: Callable[..., Any]) -> None:
    """Make of() return the types of one input and one output of this function."""
    while isinstance(function, functools.partial):
        function = function.func
    _batch_functions.append(function)


def _alternatives(hint: Any) -> tuple[Any, ...]:
    hint = getattr(hint, "__value__", hint)  # an alias made by the type statement
    return typing.get_args(hint) if typing.get_origin(hint) is typing.Union else (hint,)


def _element(hint: Any) -> Any:
    """Return T for list[T], and for list[T | Exception]."""
    found: list[Any] = []
    for outer in _alternatives(hint):
        found += [outer] if outer is type(None) else _alternatives(next(iter(typing.get_args(outer)), Any))
    kept = tuple(one for one in found if not (isinstance(one, type) and issubclass(one, BaseException)))
    return typing.Union[kept] if kept else Any  # noqa: UP007


def of(function: Callable[..., Any] | None, parameter: str) -> Declared | None:
    """Return the type of a parameter or of "return". An annotation that cannot be used is logged once."""
    declared = _annotated(function, parameter)
    if declared is None and parameter == "return" and id(function) in _entities:
        _, state, default = _entities[id(function)]
        return _annotated(function, state) or of_type(default)
    return declared


def _annotated(function: Callable[..., Any] | None, parameter: str) -> Declared | None:
    while isinstance(function, functools.partial):
        function = function.func
    if function is None or isinstance(function, type):
        return None
    target: Any = function if inspect.isroutine(function) or hasattr(function, "__wrapped__") else function.__call__  # type: ignore[operator]
    annotations = annotationlib.get_annotations(target, format=annotationlib.Format.FORWARDREF)
    if parameter not in annotations:
        return None
    target, annotation = inspect.unwrap(target), annotations[parameter]
    key = getattr(target, "__code__", type(target)), parameter
    cached = _resolved.get(key)
    if cached and (cached[0] is annotation or cached[0] == annotation):
        return cached[1]
    try:
        hint = _resolve(target, annotation)
        declared = of_type(_element(hint) if function in _batch_functions else hint)
    except Exception as error:
        declared, name = None, getattr(target, "__qualname__", target)
        reason = str(error).partition("\n")[0]
        log.warning('the annotation of "%s" in %s cannot be used, so it gets plain JSON: %s', parameter, name, reason)
    if len(_resolved) >= _MAX_CACHED:
        _resolved.clear()
    _resolved[key] = annotation, declared
    return declared


def of_argument(function: Callable[..., Any], signature: inspect.Signature, name: str) -> Declared | None:
    """Return the type of a keyword argument, which may belong to `**kwargs`."""
    if name not in signature.parameters:
        name = next((p.name for p in signature.parameters.values() if p.kind is p.VAR_KEYWORD), name)
    return of(function, name)
