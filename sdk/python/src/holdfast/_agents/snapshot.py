"""Stores an agent's output so that a later build gets the same object, even if its validators would refuse it."""

import base64
import contextlib
import dataclasses
import datetime
import decimal
import enum
import functools
import pathlib
import sys
import uuid
from collections.abc import Iterator
from typing import Any

import pydantic

_SCALARS: dict[str, type] = {
    cls.__name__: cls
    for cls in (datetime.datetime, datetime.date, datetime.time, datetime.timedelta, decimal.Decimal, uuid.UUID)
} | {cls.__name__: cls for cls in (pydantic.AnyUrl, pydantic.HttpUrl, pathlib.PosixPath)}
_COLLECTIONS: dict[str, type] = {cls.__name__: cls for cls in (list, tuple, set, frozenset, dict)}


def _name(cls: type) -> str:
    return f"{cls.__module__}:{cls.__qualname__}"


def dump(value: Any) -> Any:
    """Raises TypeError for a value that load() could not rebuild."""
    cls = type(value)
    if value is None or cls in (str, int, float, bool):
        return value
    if cls in _COLLECTIONS.values():
        return [cls.__name__, [dump(item) for item in (value.items() if cls is dict else value)]]
    if cls is bytes:
        return ["bytes", base64.b64encode(value).decode()]
    if cls in _SCALARS.values():
        return [cls.__name__, pydantic.TypeAdapter(cls).dump_python(value, mode="json")]
    if isinstance(value, enum.Enum):
        return [_name(cls), dump(value.value)]
    if isinstance(value, pydantic.BaseModel) and not value.__pydantic_private__:
        return [_name(cls), {key: dump(item) for key, item in value}, sorted(value.model_fields_set)]
    if dataclasses.is_dataclass(value):
        names = [field.name for field in dataclasses.fields(value)] + list(getattr(value, "__dict__", ()))
        return [_name(cls), {name: dump(getattr(value, name)) for name in names}]
    raise TypeError(f"{cls.__name__} cannot be recorded")


def dump_error(error: Exception) -> list[Any]:
    """Raises TypeError for an exception that load_error() could not rebuild."""
    args = error.__reduce__()[1] if isinstance(error, OSError) else error.args  # with the file's name
    stored = [_name(type(error)), dump(args), dump(vars(error))]
    with contextlib.suppress(Exception):
        if type(copy := load_error(stored)) is type(error) and str(copy) == str(error):
            return stored
    raise TypeError(f"{type(error).__name__} cannot be recorded")


def load_error(stored: list[Any]) -> Exception:
    """The exception has no cause or traceback. It is a RuntimeError if its class is gone."""
    cls, args = _find(stored[0]), load(stored[1])
    if not (isinstance(cls, type) and issubclass(cls, Exception)):
        cls = RuntimeError
    error: Exception = cls.__new__(cls, *args)
    vars(error).update(load(stored[2]))
    return error


def _models(base: type[pydantic.BaseModel]) -> Iterator[type]:
    for cls in reversed(base.__subclasses__()):
        yield cls
        yield from _models(cls)


def _find(name: str) -> Any:
    module, _, path = name.partition(":")
    found = functools.reduce(lambda owner, part: getattr(owner, part, None), path.split("."), sys.modules.get(module))
    return found or next((cls for cls in _models(pydantic.BaseModel) if _name(cls) == name), None)


def load(stored: Any) -> Any:
    """A field that was added since gets its default, or else None. Raises ValueError if a class is gone."""
    if not isinstance(stored, list):
        return stored
    name, content, *rest = stored
    if name in _COLLECTIONS:
        return _COLLECTIONS[name](map(load, content))
    if name == "bytes":
        return base64.b64decode(content)
    if name in _SCALARS:
        return pydantic.TypeAdapter(_SCALARS[name]).validate_python(content)
    cls: Any = _find(name)
    if isinstance(cls, enum.EnumType):
        return cls(load(content))
    if not isinstance(cls, type) or not isinstance(content, dict):
        raise ValueError(f"the class {name} no longer exists")
    fields = {key: load(item) for key, item in content.items()}
    if issubclass(cls, pydantic.BaseModel):
        return _model(cls, fields, set(*rest))
    if not dataclasses.is_dataclass(cls):
        raise ValueError(f"{name} is no longer a model or dataclass")
    value = object.__new__(cls)
    for key, item in ({field.name: _default(field) for field in dataclasses.fields(cls)} | fields).items():
        if hasattr(value, "__dict__") or hasattr(cls, key):
            object.__setattr__(value, key, item)
    return value


def _model(cls: type[pydantic.BaseModel], fields: dict[str, Any], given: set[str]) -> pydantic.BaseModel:
    if cls.model_fields.keys() != fields.keys() or cls.__private_attributes__ or issubclass(cls, pydantic.RootModel):
        required = {key: None for key, info in cls.model_fields.items() if info.is_required()}
        return cls.model_construct(_fields_set=given, **required | fields)
    value = cls.__new__(cls)  # model_construct() would call model_post_init()
    extra: dict[str, Any] | None = {} if cls.model_config.get("extra") == "allow" else None
    state = {"__pydantic_fields_set__": given, "__pydantic_extra__": extra, "__pydantic_private__": None}
    value.__setstate__({"__dict__": fields, **state})
    return value


def _default(field: dataclasses.Field[Any]) -> Any:
    if field.default_factory is not dataclasses.MISSING:
        return field.default_factory()
    return None if field.default is dataclasses.MISSING else field.default
