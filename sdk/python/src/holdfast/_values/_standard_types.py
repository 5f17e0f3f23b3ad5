"""The tagged forms in which an App stores values of the standard library."""

import base64
from collections.abc import Callable, Mapping
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from typing import Any
from uuid import UUID
from zoneinfo import ZoneInfo

from ._json import has_lossy_float


def _write_datetime(value: datetime) -> str:
    """The zone's name follows as in RFC 9557, because arithmetic across a change of the offset depends on it."""
    zone = value.tzinfo.key if isinstance(value.tzinfo, ZoneInfo) else None
    return datetime.isoformat(value) + (f"[{zone}]" if zone else "")


def _read_datetime(text: str) -> datetime:
    stamp, _, zone = text.removesuffix("]").partition("[")
    value = datetime.fromisoformat(stamp)
    if not zone:
        return value
    local = (value.replace(tzinfo=ZoneInfo(zone), fold=fold) for fold in (0, 1))
    return next((it for it in local if it.utcoffset() == value.utcoffset()), None) or value.astimezone(ZoneInfo(zone))


def _base64(value: bytes) -> str:
    return base64.b64encode(value).decode()


_FORMS: list[tuple[type, Callable[[Any], Any], Callable[[Any], Any]]] = [
    (Decimal, str, Decimal),
    (datetime, _write_datetime, _read_datetime),  # before its base class
    (date, date.isoformat, date.fromisoformat),
    (time, time.isoformat, time.fromisoformat),
    (timedelta, lambda value: [value.days, value.seconds, value.microseconds], lambda parts: timedelta(*parts)),
    (UUID, str, UUID),
    (bytes, _base64, base64.b64decode),
    (bytearray, _base64, lambda text: bytearray(base64.b64decode(text))),
    (tuple, list, tuple),
    (set, lambda value: sorted(value, key=_order), set),
    (frozenset, lambda value: sorted(value, key=_order), frozenset),
]
TYPES = tuple(cls for cls, _, _ in _FORMS)
DECODERS: dict[str, Callable[[Any], Any]] = {f"${cls.__name__.lower()}": read for cls, _, read in _FORMS}
DECODERS |= {"$dict": dict, "$float": float, "$bigint": int}  # TypeScript writes the last


def _order(item: object) -> str:
    """A sort key that is the same in every process."""
    return repr(sorted(map(_order, item)) if isinstance(item, frozenset) else item)


def tagged(value: object) -> tuple[str, Any] | None:
    """Return the tag and the content, whose parts are not encoded yet. None if the value needs no tag or has none."""
    if isinstance(value, float) and has_lossy_float(value):
        return "$float", repr(value)
    if isinstance(value, Mapping):
        return None if all(isinstance(key, str) for key in value) else ("$dict", list(map(list, value.items())))
    return next(((f"${c.__name__.lower()}", write(value)) for c, write, _ in _FORMS if isinstance(value, c)), None)
