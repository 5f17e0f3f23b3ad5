"""Decides whether a replayed call or child still has the request that was recorded."""

import contextlib
import copy
import dataclasses
import hashlib
import itertools
import json
import re
import zlib
from collections.abc import Collection, Iterator
from typing import Any, NamedTuple

import pydantic
import pydantic_core

from .._values._values import Object

Path = tuple[str | int, ...]

_MAX_FIELDS = 64
_MAX_DEFAULTS_BYTES = 4096
_MAX_GUESSES = 512
_MAX_NAME = 1000
_OPERATION_NAME = re.compile(r"[A-Za-z0-9_.:-]{1,64}")
_SCALARS = (str, int, float, bool)
_canonical = json.JSONEncoder(sort_keys=True).encode


class Default(NamedTuple):
    """A field that the caller did not choose, so that adding it to a model does not change the call."""

    path: Path
    value: Any
    constant: bool  # otherwise a factory may make another value on each replay


def operation_name(what: str, name: str) -> str:
    """Return the ledger's name for a call or child. A name that it cannot store is shortened and hashed."""
    if not isinstance(name, str) or not 0 < len(name) <= _MAX_NAME:
        raise ValueError(f"{what} must be a string of 1 to {_MAX_NAME} characters, not {name!r:.80}")
    return stored_name(name)


def stored_name(name: str) -> str:
    if _OPERATION_NAME.fullmatch(name):
        return name
    suffix = hashlib.sha256(name.encode(errors="surrogatepass")).hexdigest()[:24]
    return f"{re.sub(r'[^A-Za-z0-9_.:-]', '_', name)[:39]}-{suffix}"


def digest_of(text: str) -> str:
    return hashlib.sha256(text.encode()).hexdigest()[:32]


def _members(source: Any, value: Object) -> Iterator[tuple[str, Any, bool | None]]:
    """Yield each key, the object it was made from, and for a default whether it is constant."""
    if isinstance(source, pydantic.BaseModel):
        for name, info in type(source).model_fields.items():
            key = next(
                (
                    k
                    for k in (name, info.serialization_alias, info.validation_alias)
                    if isinstance(k, str) and k in value
                ),
                None,
            )
            if key is not None:
                member = getattr(source, name)
                default = name not in source.model_fields_set or _same(member, info.default)
                yield key, member, info.default_factory is None if default else None
    elif dataclasses.is_dataclass(source):
        for field in dataclasses.fields(source):
            if field.name in value:
                member = getattr(source, field.name)
                empty = field.default_factory is not dataclasses.MISSING and value[field.name] in ([], {})
                yield field.name, member, True if empty or _same(member, field.default) else None
    else:
        for key, member in value.items():
            yield key, source.get(key) if isinstance(source, dict) else None, True if member is None else None


def _same(member: object, default: object) -> bool:
    return type(member) is type(default) and (member == default) is True


def _defaults(source: Any, value: Any, path: Path, found: list[Default]) -> list[Default]:
    if isinstance(value, dict):
        for key, member, constant in _members(source, value):
            if constant is not None:
                found.append(Default((*path, key), value[key], constant))
            elif not isinstance(value[key], _SCALARS):
                _defaults(member, value[key], (*path, key), found)
    elif isinstance(value, list) and isinstance(source, list | tuple):
        for index, (member, item) in enumerate(zip(source, value, strict=False)):
            if not isinstance(item, _SCALARS):
                _defaults(member, item, (*path, index), found)
    return found


def _fields(request: Object) -> dict[str, str]:
    """Return a short checksum for each field, as deep as the limit allows. They serve only to name a changed field."""
    level = request
    while True:
        deeper: Object = {}
        for path, value in level.items():
            if value and isinstance(value, dict | list) and len(value) <= _MAX_FIELDS:
                for key, member in value.items() if isinstance(value, dict) else enumerate(value):
                    deeper[f"{path}.{key}"] = member
            else:
                deeper[path] = value
        if len(deeper) > _MAX_FIELDS or deeper.keys() == level.keys():
            return {path[:100]: _checksum(value) for path, value in level.items()}
        level = deeper


def _checksum(value: Any) -> str:
    text = repr(value) if isinstance(value, _SCALARS) else _canonical(value)
    return f"{zlib.crc32(text.encode(errors='replace')) & 0xFFFF:04x}"


def _edited(request: Object, remove: list[Path], add: list[Any]) -> Object:
    result = copy.deepcopy(request)
    for path, *value in [*((path,) for path in remove), *add]:
        with contextlib.suppress(LookupError, TypeError, AttributeError):  # the shape changed, so no digest will match
            parent: Any = result
            for key in path[:-1]:
                parent = parent[key]
            if value:
                parent.setdefault(path[-1], value[0])
            else:
                del parent[path[-1]]
    return result


def with_integers(request: Object) -> Iterator[Object]:
    """Yield the request as it may have been before the type of some of its numbers was widened from int to float."""
    fields: dict[Path, None] = {}

    def narrowed(value: Any, field: Path, chosen: Collection[Path]) -> Any:
        if isinstance(value, dict):
            return {key: narrowed(item, (*field, key), chosen) for key, item in value.items()}
        if isinstance(value, list):
            return [narrowed(item, field, chosen) for item in value]
        if isinstance(value, float) and value.is_integer():
            fields[field] = None
            return int(value) if field in chosen else value
        return value

    narrowed(request, (), ())
    some = (chosen for count in range(1, len(fields)) for chosen in itertools.combinations(fields, count))
    for chosen in itertools.islice(itertools.chain([tuple(fields)], some), _MAX_GUESSES if fields else 0):
        yield narrowed(request, (), set(chosen))


class Request:
    """`value` is {"tool", "request"} or {"handler", "input"} as JSON; `source` has the objects that it was made from."""

    def __init__(self, value: Object, source: Object, *, exact: bool = False, text: str | None = None) -> None:
        """With `exact`, a generated default must also keep its value. `text` is the canonical JSON of plain arguments."""
        self.value, self._source, self._exact = value, source, exact
        self._may_have_defaults = text is None or "null" in text
        text = text or _canonical(value)
        self.digest, self.size = digest_of(text), len(text)

    def record(self, with_defaults: bool) -> Object:
        """Return the members of the call's `start` entry."""
        entry: Object = {"digest": self.digest, "fields": json.dumps(_fields(self.value))}
        if with_defaults and self._may_have_defaults and (found := _defaults(self._source, self.value, (), [])):
            text = json.dumps([(default.path, default.value) for default in found])
            if len(text) <= _MAX_DEFAULTS_BYTES:
                entry["defaults"] = text
        return entry

    def as_recorded(self, entry: Object) -> Object | None:
        """Return the recorded request, or None if this one differs from it in more than defaults."""
        if entry["digest"] == self.digest:
            return self.value
        guesses = itertools.islice(self._candidates(entry), _MAX_GUESSES)
        for candidate in itertools.chain(guesses, with_integers(self.value)):
            if digest_of(_canonical(candidate)) == entry["digest"]:
                return candidate
        return None

    def _candidates(self, entry: Object) -> Iterator[Object]:
        recorded = json.loads(entry.get("defaults", "[]"))
        known = {tuple(path) for path, _ in recorded}
        found = _defaults(self._source, self.value, (), [])
        replaced = [d.path for d in found if not ((d.constant or self._exact) and d.path in known)]
        yield _edited(self.value, replaced, recorded)
        if recorded:
            return
        # The defaults of that time are not recorded, so guess which fields are new: the last ones first.
        searches = [self._without_some(self.value, found)]
        with contextlib.suppress(Exception):  # the conversion of release 0.2.0
            old = json.loads(json.dumps(self._source, default=pydantic_core.to_jsonable_python))
            if old != self.value:
                searches.append(self._without_some(old, _defaults(self._source, old, (), [])))
        yield from filter(None, itertools.chain.from_iterable(itertools.zip_longest(*searches)))

    @staticmethod
    def _without_some(request: Object, found: list[Default]) -> Iterator[Object]:
        by_field: dict[Path, list[Path]] = {}
        for default in found:  # the items of a list gain a field together
            by_field.setdefault(tuple(key for key in default.path if isinstance(key, str)), []).append(default.path)
        groups = list(reversed(by_field.values()))
        last = (groups[:count] for count in range(len(groups) + 1))
        others = (chosen for count in range(1, len(groups)) for chosen in itertools.combinations(groups, count))
        for chosen in itertools.chain(last, others):
            yield _edited(request, [path for group in chosen for path in group], [])

    def difference(self, entry: Object) -> str:
        """Say what changed, without values."""
        if "fields" in entry:
            before, after = json.loads(entry["fields"]), _fields(self.value)
            changed = [path for path in before if after.get(path, before[path]) != before[path]]
            changed = changed or sorted(before.keys() ^ after.keys())
            if changed:
                return "now has a different " + ", ".join(changed[:5])
        return "now has a different target or request"
