"""Refuses the conversions by which Pydantic would misread a field of an Avro or Kafka Connect event."""

import dataclasses
import functools
import logging
import re
from collections import deque
from collections.abc import Iterator, Mapping
from datetime import date, datetime, time, timedelta
from typing import Any

import pydantic

from ._values import Object

_BASE64 = re.compile(r"[A-Za-z0-9+/]+={0,2}")
_NANOSECONDS = re.compile(r":\d\d\.\d{6}(?!000)\d{3}Z?$")
_MAX_SECONDS = 20_000_000_000  # Pydantic takes larger timestamps for milliseconds


def _children(sent: Any, decoded: Any) -> Iterator[tuple[object, Any, Any]]:
    if isinstance(sent, list) and isinstance(decoded, list | tuple | deque):
        yield from zip(range(len(sent)), sent, decoded, strict=False)
    elif isinstance(sent, dict) and isinstance(decoded, Mapping):
        yield from ((key, sent.get(str(key)), value) for key, value in decoded.items())
    elif isinstance(sent, dict) and isinstance(decoded, pydantic.BaseModel):
        for name, field in type(decoded).model_fields.items():
            alias = field.validation_alias if isinstance(field.validation_alias, str) else name
            yield alias, sent.get(alias, sent.get(name)), getattr(decoded, name)
    elif isinstance(sent, dict) and dataclasses.is_dataclass(decoded):
        yield from ((f.name, sent.get(f.name), getattr(decoded, f.name, None)) for f in dataclasses.fields(decoded))


def _is_guessed(number: int, decoded: object) -> bool:
    """Return whether Pydantic chose the unit. The application's own validator would give another value."""
    if isinstance(decoded, datetime):
        scale = 1 if abs(number) <= _MAX_SECONDS else 1000
        return decoded.tzinfo is not None and round(decoded.timestamp() * scale) == number
    if isinstance(decoded, date):
        return number == (decoded - date(1970, 1, 1)).total_seconds()
    if isinstance(decoded, time):
        return number == decoded.hour * 3600 + decoded.minute * 60 + decoded.second
    return isinstance(decoded, timedelta) and number == decoded.total_seconds()


def hints(record: Object | None) -> Object:
    """Return the fields of a record that check() reads."""
    return {
        name: record[name] for name in ("numeric_times", "base64_bytes", "nanoseconds") if record and record.get(name)
    }


@functools.lru_cache(1000)
def _warn_once(problem: str) -> None:
    logging.getLogger("holdfast").warning(problem)


def _report(action: object, path: tuple[object, ...], problem: str) -> None:
    if action != "warn":
        raise ValueError(f"{'.'.join(map(str, path))}: {problem}")
    # The source has connect_types = warn, or had no choice when it stored the event. Deeper names may be data.
    _warn_once(f"{path[0] if path else 'payload'}: {problem}")


def check(record: Object | None, sent: Any, decoded: Any) -> None:
    """Compare an event with its typed form. Raises ValueError."""
    if found := hints(record):
        _check(found, sent, decoded, ())


def _check(found: Object, sent: Any, decoded: Any, path: tuple[object, ...]) -> None:
    times, base64 = found.get("numeric_times"), found.get("base64_bytes")
    if times and type(sent) is int and sent and _is_guessed(sent, decoded):
        names = [name for name in path if isinstance(name, str)]
        if not isinstance(times, list) or not names or any(name in times for name in names):
            place = ".".join(map(str, path))
            raise ValueError(
                f"{place}: this number has no unit; set connect_types = all on the source, or declare an int"
            )
    is_text = isinstance(sent, str) and isinstance(decoded, bytes) and decoded == sent.encode()
    if base64 and is_text and len(sent) % 4 == 0 and _BASE64.fullmatch(sent):
        _report(base64, path, "the event's bytes are in base64; declare pydantic.Base64Bytes instead of bytes")
    if "nanoseconds" in found and type(decoded) in (datetime, time) and _NANOSECONDS.search(str(sent)):
        _report(found["nanoseconds"], path, "this time has nanoseconds, which Python's types drop; declare a str")
    for name, part, value in _children(sent, decoded.root if isinstance(decoded, pydantic.RootModel) else decoded):
        _check(found, part, value, (*path, name))
