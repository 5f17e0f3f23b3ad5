"""JSON text, and what the database does to it."""

import json
import re
from collections.abc import Callable
from decimal import Decimal
from typing import Any

MAX_PAYLOAD_BYTES = 16 * 1024 * 1024
MAX_EVENT_BYTES = 800_000  # Kafka carries an event
MAX_DEPTH = 60  # the pod accepts 64 levels, and its messages use some
MAX_INTEGER = 10**400
ESCAPED = "\ufdd0"  # starts a string that the pod has escaped; see "Tool calls" in sdk/worker-protocol.md
_FLOAT_DIGITS = 15  # always survive the conversion to a float
_SURROGATE = re.compile("[\ud800-\udfff]")
_UNSTORABLE = re.compile(f"[\0\ud800-\udfff]|^{ESCAPED}")

Path = tuple[str | int, ...]


class Unstorable(ValueError):
    """The value at `path` cannot be stored, or would arrive changed."""

    def __init__(self, path: Path, problem: str) -> None:
        place = "".join(f"[{part}]" if isinstance(part, int) else f".{ascii(part)[1:-1]}" for part in path)
        super().__init__(f"{place.removeprefix('.') or 'the value'} {problem}")


class LongFloat(float):
    """A JSON number with more digits than a float holds. Pydantic makes a Decimal from str(), which keeps them all."""

    text: str

    def __str__(self) -> str:
        return self.text


def _parse_float(text: str) -> float:
    number = float(text)
    if len(text) <= _FLOAT_DIGITS or Decimal(repr(number)) == Decimal(text):
        return number
    long = LongFloat(text)
    long.text = text
    return long


_decoder = json.JSONDecoder(parse_float=_parse_float)
parse = _decoder.decode
"""Decodes JSON text that another language may have written."""


def parse_message(body: bytes) -> Any:
    """Like parse(), for the pod's messages, whose surroundings need no check."""
    return _decoder.raw_decode(body.decode().lstrip())[0]


def has_long_float(value: Any) -> bool:
    if isinstance(value, dict | list):
        return any(map(has_long_float, value.values() if isinstance(value, dict) else value))
    return type(value) is LongFloat


def exact_text(value: Any, dumps: Callable[[Any], str]) -> str:
    """Return what `dumps` does, but with all digits of each LongFloat."""
    if not has_long_float(value):
        return dumps(value)
    if isinstance(value, dict):
        return "{" + ",".join(f"{dumps(key)}:{exact_text(item, dumps)}" for key, item in value.items()) + "}"
    return "[" + ",".join(exact_text(item, dumps) for item in value) + "]" if isinstance(value, list) else str(value)


def escape_surrogates(text: str) -> str:
    """Make JSON text encodable as UTF-8."""
    return text if text.isascii() else _SURROGATE.sub(lambda match: f"\\u{ord(match[0]):04x}", text)


def size(text: str) -> int:
    return len(text) if text.isascii() else len(text.encode())


def is_plain(value: Any, depth: int = 0) -> bool:
    """Return whether JSON and PostgreSQL keep the value exactly. Most values pass and need no other check."""
    kind = type(value)
    if kind is str:
        return "\0" not in value if value.isascii() else not _UNSTORABLE.search(value)
    if kind is int:
        return bool(abs(value) < MAX_INTEGER)
    if kind is dict and depth < MAX_DEPTH:
        return all(type(key) is str and is_plain(key) and is_plain(item, depth + 1) for key, item in value.items())
    if kind is list and depth < MAX_DEPTH:
        return all(is_plain(item, depth + 1) for item in value)
    return value is None or kind is bool or (kind in (float, LongFloat) and value - value == 0)


def has_lossy_float(value: Any) -> bool:
    """Return whether with_stored_floats() changes the value."""
    if isinstance(value, dict | list):
        return any(map(has_lossy_float, value.values() if isinstance(value, dict) else value))
    return type(value) is float and (1e16 <= abs(value) < float("inf") if value else repr(value) == "-0.0")


def with_stored_floats(value: Any) -> Any:
    """Python writes a float from 1e16 with an exponent, and jsonb turns that into an integer. It also has no -0.0."""
    if isinstance(value, dict):
        return {key: with_stored_floats(item) for key, item in value.items()}
    if isinstance(value, list):
        return [with_stored_floats(item) for item in value]
    return (int(Decimal(repr(value))) or 0.0) if has_lossy_float(value) else value


def check_storable(value: Any, path: Path = (), *, any_text: bool = False) -> None:
    """Raise Unstorable for a JSON value that PostgreSQL would refuse."""
    if isinstance(value, str):
        if not any_text and (found := _UNSTORABLE.search(value)):
            raise Unstorable(path, f"contains U+{ord(found[0]):04X}, which cannot be stored; remove or encode it")
    elif isinstance(value, int) and abs(value) >= MAX_INTEGER:
        raise Unstorable(path, "has more than 400 digits")
    elif isinstance(value, dict | list):
        if len(path) >= MAX_DEPTH:
            raise Unstorable(path[:8], f"is nested more than {MAX_DEPTH} deep")
        for key, item in value.items() if isinstance(value, dict) else enumerate(value):
            check_storable(key, (*path, key), any_text=any_text)
            check_storable(item, (*path, key), any_text=any_text)


def unescape(value: Any) -> Any:
    """Restore the strings that the pod escaped in a tool's reply."""
    if isinstance(value, str) and value.startswith(ESCAPED):
        try:
            return json.loads(f'"{value[1:]}"')
        except ValueError:
            return value
    if isinstance(value, dict):
        return {unescape(key): unescape(item) for key, item in value.items()}
    return [unescape(item) for item in value] if isinstance(value, list) else value


def stored(value: Any) -> Any:
    """Return a copy with the keys in the order of jsonb: shorter ones first, then by bytes."""
    if isinstance(value, dict):
        keys = {key.encode(errors="surrogatepass"): key for key in value}
        return {keys[raw]: stored(value[keys[raw]]) for raw in sorted(keys, key=lambda raw: (len(raw), raw))}
    return [stored(item) for item in value] if isinstance(value, list) else value


def added(base: Any, full: Any) -> dict[str, Any]:
    """Return the fields that only `full` has. A leaf of the result is a list that holds the field's value."""
    if isinstance(base, list) and isinstance(full, list) and len(base) == len(full):
        base, full = ({str(i): item for i, item in enumerate(items)} for items in (base, full))
    if not (isinstance(base, dict) and isinstance(full, dict)):
        return {}
    parts = ((key, added(base[key], item) if key in base else [item]) for key, item in full.items())
    return {key: part for key, part in parts if part}


def merged(base: Any, additions: dict[str, Any]) -> Any:
    """Apply a result of added()."""
    if additions and isinstance(base, list):
        return [merged(item, additions.get(str(i), {})) for i, item in enumerate(base)]
    if additions and isinstance(base, dict):
        leaves = {key: part[0] for key, part in additions.items() if isinstance(part, list)}
        inner = {key: merged(item, {} if key in leaves else additions.get(key, {})) for key, item in base.items()}
        return leaves | inner
    return base
