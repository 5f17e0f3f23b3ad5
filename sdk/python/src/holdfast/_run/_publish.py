"""Messages for the application's own Kafka topics."""

import base64
import hashlib
import re
from collections.abc import Mapping
from typing import NamedTuple

from .._values._values import Object, dumps, encode

NAME = "$publish:"
_MAX_BYTES = 450_000
_MAX_HEADERS = 50
_ID_HEADER = "holdfast-message-id"

Headers = Mapping[str, str | bytes]


class Message(NamedTuple):
    """A published message, as a consumer receives it."""

    topic: str
    key: bytes | None
    value: bytes | None
    headers: dict[str, bytes]


def _bytes(what: str, value: object) -> bytes:
    if isinstance(value, str):
        return value.encode()
    if isinstance(value, bytes | bytearray | memoryview):
        return bytes(value)
    raise TypeError(f"{what} must be str or bytes, not {type(value).__name__}")


def _base64(data: bytes | None) -> str | None:
    return None if data is None else base64.b64encode(data).decode()


def item(topic: str, key: str | bytes | None, value: object, headers: Headers | None) -> Object:
    """Return the message as an item of a decision's `publish`."""
    if not re.fullmatch(r"[A-Za-z0-9._-]{1,249}", topic):
        raise ValueError(f"{topic!r} is not a valid Kafka topic name")
    what = f'the message for "{topic}"'
    if not isinstance(value, bytes | bytearray | memoryview | None):
        value = encode(what, value)
    data = None if value is None else _bytes(what, value)
    key = None if key is None else _bytes(f"the key of {what}", key)
    fields = {name: _bytes(f'header "{name}"', text) for name, text in (headers or {}).items()}
    if len(fields) > _MAX_HEADERS:
        raise ValueError(f"{what} has more than {_MAX_HEADERS} headers")
    for name in fields:
        if not isinstance(name, str) or name in ("", _ID_HEADER) or "\0" in name:
            raise ValueError(f"{name!r} cannot be the name of a header")
    size = len(key or b"") + len(data or b"") + sum(len(name.encode()) + len(text) for name, text in fields.items())
    if size > _MAX_BYTES:
        raise ValueError(f"{what} has {size} bytes; the limit is {_MAX_BYTES}")
    return {
        "topic": topic,
        "key_base64": _base64(key),
        "value_base64": _base64(data),
        "headers_base64": {name: _base64(text) for name, text in fields.items()},
    }


def digest(sent: Object) -> str:
    return hashlib.sha256(dumps(sent).encode()).hexdigest()[:32]


def message(sent: Object) -> Message:
    key, value = (None if sent[f] is None else base64.b64decode(sent[f]) for f in ("key_base64", "value_base64"))
    headers = {name: base64.b64decode(text) for name, text in sent["headers_base64"].items()}
    return Message(sent["topic"], key, value, headers)
