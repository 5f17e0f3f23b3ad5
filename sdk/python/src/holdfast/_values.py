"""Conversion and validation of names, durations and payloads."""

import contextlib
import functools
import json
import re
import typing
from collections.abc import Callable
from datetime import datetime, timedelta
from typing import Any, TypeAlias

import pydantic
import pydantic_core

Duration: TypeAlias = str | float | timedelta
"""Seconds, a timedelta, or text such as "250ms", "1h30m" or "14d"."""
Object: TypeAlias = dict[str, Any]

MAX_PAYLOAD_BYTES = 800_000
_UNIT_MS = {"ms": 1, "s": 1000, "m": 60_000, "h": 3_600_000, "d": 86_400_000}
_DURATION_PART = re.compile(r"(\d+(?:\.\d+)?)(ms|s|m|h|d)")
_IDENTIFIER = re.compile(r"[A-Za-z0-9_.:-]{1,64}")


def milliseconds(duration: Duration) -> int:
    if isinstance(duration, str):
        if not duration or _DURATION_PART.sub("", duration):
            raise ValueError(f'invalid duration {duration!r}; use a form such as "250ms", "1h30m" or "14d"')
        return round(sum(float(n) * _UNIT_MS[unit] for n, unit in _DURATION_PART.findall(duration)))
    seconds = duration.total_seconds() if isinstance(duration, timedelta) else duration
    return max(0, round(seconds * 1000))


def epoch_ms(time: str | datetime) -> int:
    parsed = datetime.fromisoformat(time) if isinstance(time, str) else time
    if parsed.tzinfo is None:
        raise ValueError(f"{time} has no time zone")
    return round(parsed.timestamp() * 1000)


def identifier(what: str, name: str) -> str:
    if not isinstance(name, str) or not _IDENTIFIER.fullmatch(name):
        raise ValueError(f"{what} {name!r} must be 1 to 64 characters of A-Z a-z 0-9 _ . : -")
    return name


def _jsonable(value: object) -> Any:
    if isinstance(value, set | frozenset):  # iteration order differs between processes
        return sorted(value, key=dumps)
    return pydantic_core.to_jsonable_python(value)


dumps = json.JSONEncoder(separators=(",", ":"), allow_nan=False, default=_jsonable).encode


def encode(what: str, value: object) -> str:
    """Return JSON text, or raise a ValueError that names `what`."""
    try:
        text = dumps(value)
    except (TypeError, ValueError, pydantic_core.PydanticSerializationError) as error:
        raise ValueError(f"{what} cannot be stored as JSON: {error}") from None
    if len(text) > MAX_PAYLOAD_BYTES:
        raise ValueError(f"{what} exceeds {MAX_PAYLOAD_BYTES} bytes; store it elsewhere and pass a reference")
    return text


def plain(what: str, value: object) -> Any:
    """Return a copy made of JSON types."""
    return json.loads(encode(what, value))


def plain_object(what: str, value: object) -> Object:
    copy = {} if value is None else plain(what, value)
    if not isinstance(copy, dict):
        raise TypeError(f"{what} must be a dict, dataclass or model, not {type(value).__name__}")
    return copy


def without_none(**fields: object) -> Object:
    return {name: value for name, value in fields.items() if value is not None}


@functools.lru_cache(maxsize=1024)
def _adapter(annotation: Any) -> pydantic.TypeAdapter[Any] | None:
    try:
        return pydantic.TypeAdapter(annotation)
    except pydantic.PydanticUserError:
        return None


def convert(function: Callable[..., Any] | None, parameter: str, value: Any) -> Any:
    """Convert a JSON value to the annotated type, if there is a usable one. Raises ValidationError."""
    while isinstance(function, functools.partial):
        function = function.func
    if parameter not in getattr(function, "__annotations__", ()):
        return value
    try:
        adapter = _adapter(typing.get_type_hints(function, include_extras=True)[parameter])
    except (NameError, TypeError):
        return value
    return value if adapter is None else adapter.validate_json(dumps(value))


def convert_result(function: Callable[..., Any] | None, value: Any) -> Any:
    # The work is done, so a wrong annotation must not make it look like a failure.
    with contextlib.suppress(Exception):
        return convert(function, "return", value)
    return value


def problems(error: pydantic.ValidationError) -> str:
    return "; ".join(f"{'.'.join(map(str, e['loc'])) or 'value'}: {e['msg']}" for e in error.errors())
