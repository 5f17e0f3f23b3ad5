"""The Kafka record from which a source started a run or sent a signal."""

import base64
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from typing import Any

from ._values._values import Object

_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
_MILLISECOND = timedelta(milliseconds=1)
_YEAR_10000_MS = 253_402_300_800_000


@dataclass(frozen=True, kw_only=True)
class KafkaRecord:
    """Everything about a source's record except its value, which is the input or the signal's payload."""

    topic: str = ""
    partition: int = 0
    offset: int = 0
    timestamp: datetime | None = None
    key: Any = None
    """Text, or the value of a JSON or Avro key. None if it is absent or binary."""
    key_bytes: bytes | None = None
    headers: Sequence[tuple[str, bytes | None]] = ()
    """In the producer's order. A name may repeat."""
    type: str | None = None
    """The full name of the value's Avro type, or else its CloudEvent type."""
    cloud_event: Mapping[str, str] = field(default_factory=dict)
    """The attributes of a CloudEvent, such as id and source."""
    tombstone: bool = False

    def header(self, name: str) -> str | None:
        """Return the last header with this name, in any case, as UTF-8 text."""
        value = next((value for key, value in reversed(self.headers) if key.lower() == name.lower()), None)
        return None if value is None else value.decode(errors="replace")


def _header_value(header: Object) -> bytes | None:
    if "base64" in header:
        return base64.b64decode(header["base64"])
    return None if header.get("value") is None else str(header["value"]).encode()


def from_json(record: Object | None) -> KafkaRecord | None:
    if record is None:
        return None
    ms = record["timestamp_ms"]
    return KafkaRecord(
        topic=record["topic"],
        partition=record["partition"],
        offset=record["offset"],
        timestamp=_EPOCH + ms * _MILLISECOND if 0 <= ms < _YEAR_10000_MS else None,
        key=_sorted(record.get("key")),
        key_bytes=base64.b64decode(record["key_base64"]) if "key_base64" in record else None,
        headers=tuple((header["name"], _header_value(header)) for header in record.get("headers", ())),
        type=record.get("type"),
        cloud_event=_sorted(record.get("cloud_event", {})),
        tombstone=record.get("tombstone", False),
    )


def _sorted(value: Any) -> Any:
    """Return a copy with sorted fields, because storage changes their order and a replay must see the same."""
    if isinstance(value, dict):
        return {name: _sorted(value[name]) for name in sorted(value)}
    return [_sorted(item) for item in value] if isinstance(value, list) else value


def to_json(record: KafkaRecord) -> Object:
    def encoded(name: str, data: bytes | None) -> Object:
        return {} if data is None else {name: base64.b64encode(data).decode()}

    return {
        "topic": record.topic,
        "partition": record.partition,
        "offset": record.offset,
        "timestamp_ms": (record.timestamp - _EPOCH) // _MILLISECOND if record.timestamp else -1,
        "key": record.key,
        "headers": [{"name": name} | encoded("base64", value) for name, value in record.headers],
        "type": record.type,
        "cloud_event": dict(record.cloud_event),
        "tombstone": record.tombstone,
    } | encoded("key_base64", record.key_bytes)
