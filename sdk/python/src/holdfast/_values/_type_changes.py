"""Finds the parts of a value that arrive with another type, and warns about each once."""

import contextlib
import enum
import logging
import re
import sys
import warnings
from collections.abc import Iterator, Mapping
from typing import Any, NamedTuple

from . import _forms, _json, _standard_types

log = logging.getLogger("holdfast")
_MAX_SUBJECTS, _MAX_FIELDS = 1000, 20  # names and keys may come from data
_GENERIC = (str, int, float, bool, list, dict, tuple)
_warned: dict[str, set[str]] = {}


class TypeChangeWarning(UserWarning):
    """In tests: a value arrives with another type than it was sent with, such as a Decimal as a str."""


class Change(NamedTuple):
    field: str
    sent: type
    arrived: type


def find(sent: Any, arrived: Any, field: str = "") -> Iterator[Change]:
    """Yield the changes. All items of a list have the same field name."""
    kind = type(arrived)
    if type(sent) is not kind and kind in _GENERIC and type(sent) not in (str, int, float, bool, list, dict):
        named = isinstance(sent, enum.Enum | tuple)
        if named or not isinstance(sent, Mapping if kind is dict else kind):
            yield Change(field or "the value", type(sent), kind)
    elif kind is int and _json.has_lossy_float(sent) and sent:
        yield Change(field or "the value", float, int)
    elif kind is type(sent) is float and sent == 0 and (repr(sent), repr(arrived)) == ("-0.0", "0.0"):
        yield Change(field or "the value", float, float)
    before, after = _forms.parts(sent), _forms.parts(arrived)
    if before is None or after is None:
        return
    texts = list(after) if len(before) == len(after) and isinstance(sent, Mapping) else None
    for index, (key, item) in enumerate(before.items()):
        other = key
        if key not in after and texts and not isinstance(key, str):
            other = texts[index]
            yield Change(f"a key of {field or 'the value'}", type(key), type(other))
        if other in after and type(item) not in (str, int, bool):
            inner = f"{field}.{key:.40}".removeprefix(".") if type(key) is str else f"{field}[]"
            yield from find(item, after[other], inner)


def _avoidable(changes: list[Change]) -> list[Change]:
    """Return those that preserve_types prevents."""
    return [change for change in changes if change.sent in (*_standard_types.TYPES, int)]


def _listed(changes: list[Change]) -> str:
    return "; ".join(f"{c.field} is {c.sent.__name__} and arrives as {c.arrived.__name__}" for c in changes)


def refuse(what: str, changes: list[Change]) -> None:
    """Raise ValueError if a sender that has not chosen preserve_types would change a type."""
    if found := list({change.field: change for change in _avoidable(changes)}.values()):
        raise ValueError(
            f"{what} would change type: {_listed(found[:_MAX_FIELDS])}. This process has no App, so pass "
            "preserve_types to the Client or enqueue(): True keeps types for a receiver in Python or TypeScript, "
            "and False sends plain JSON"
        )


def warn(what: str, changes: list[Change], preserving: bool, *, by_name: bool = False) -> None:
    """`what` names the step, tool or task. Names that differ only in a key, such as "load:42", count as one."""
    if by_name:
        changes = _avoidable(changes)
    subject = re.sub(r'[:#][^"]*|[0-9a-f-]{32,}|(?<=[-_ ./])\d+', "", what)
    if not changes or (subject not in _warned and len(_warned) >= _MAX_SUBJECTS):
        return
    known = _warned.setdefault(subject, set())
    new = list({c.field: c for c in changes if c.field not in known}.values())[: max(0, _MAX_FIELDS - len(known))]
    if not new:
        return
    known.update(change.field for change in new)
    found = _listed(new)
    helps = not preserving and bool(_avoidable(new))
    message = f"{what} changes type: {found}. Annotate the type{', or remove preserve_types=False' * helps}"
    if by_name:
        message = (
            f"{what} is sent as plain JSON: {found}, unless the receiver converts it. "
            "preserve_types=True on the App or Client keeps types for tasks and for the App's own tools"
        )
    log.warning("TypeChangeWarning: %s", message)  # a terminal does not show the level
    if "holdfast.testing" in sys.modules:  # pytest hides the log of a test that passes
        with contextlib.suppress(TypeChangeWarning):  # a filter must not change what the task does
            warnings.warn(message, TypeChangeWarning, stacklevel=1)
