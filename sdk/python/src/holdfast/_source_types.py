"""Refuses the conversions by which Pydantic would misread a field of an Avro or Kafka Connect event."""

import dataclasses
import re
from collections import deque
from collections.abc import Iterator, Mapping
from datetime import date, datetime, time, timedelta
from typing import Any

import pydantic

from ._values import Object

_BASE64 = re.compile(r"[A-Za-z0-9+/]+={0,2}")
# Pydantic takes these for milliseconds. In any smaller unit, they would be in the first months of 1970.
_MILLISECONDS = range(20_000_000_001, 10**13)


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
        scale = 1 if abs(number) < _MILLISECONDS.start else 1000
        guessed = decoded.tzinfo is not None and round(decoded.timestamp() * scale) == number
        return guessed and abs(number) not in _MILLISECONDS
    if isinstance(decoded, date):
        return number == (decoded - date(1970, 1, 1)).total_seconds()
    if isinstance(decoded, time):
        return number == decoded.hour * 3600 + decoded.minute * 60 + decoded.second
    return isinstance(decoded, timedelta) and number == decoded.total_seconds()


def check(record: Object | None, sent: Any, decoded: Any, path: str = "") -> None:
    """Compare an event with its typed form. Raises ValueError."""
    if not record or not (record.get("numeric_times") or record.get("base64_bytes")):
        return
    if record.get("numeric_times") and type(sent) is int and sent and _is_guessed(sent, decoded):
        raise ValueError(f"{path}: this number has no unit; set connect_types = all on the source, or declare an int")
    is_text = isinstance(sent, str) and isinstance(decoded, bytes) and decoded == sent.encode()
    if record.get("base64_bytes") and is_text and len(sent) % 4 == 0 and _BASE64.fullmatch(sent):
        raise ValueError(f"{path}: the event's bytes are in base64; declare pydantic.Base64Bytes instead of bytes")
    for name, part, value in _children(sent, decoded.root if isinstance(decoded, pydantic.RootModel) else decoded):
        check(record, part, value, f"{path}.{name}" if path else str(name))
