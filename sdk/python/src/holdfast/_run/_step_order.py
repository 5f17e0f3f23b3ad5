"""Matches the steps of one name with their recorded results by their arguments.

Each process iterates a set of strings in another order, so the position of a step in a loop does not identify it.
"""

import dataclasses
import datetime
import decimal
import enum
import functools
import hashlib
import pathlib
import re
import uuid
import weakref
from collections import Counter
from collections.abc import Callable, Iterator
from typing import Any

from .._values._values import Object
from ._actions import Action
lazy from ._replay import Run

# A larger argument is ignored, so that the cost of a step does not grow with its input.
_MAX_VALUES = 256
_MAX_LENGTH = 65_536
_SCALARS = (float, decimal.Decimal, uuid.UUID, datetime.date, datetime.time, datetime.timedelta, pathlib.PurePath)


def _text(value: Any, budget: Iterator[int]) -> str:
    """Return a form that is the same in every process. Raises ValueError if the value is not plain data."""
    kind = type(value)
    if next(budget, None) is None or (kind in (str, bytes) and len(value) > _MAX_LENGTH):
        raise ValueError
    if value is None or kind in (str, int, bool, bytes):
        return repr(value)
    if isinstance(value, enum.Enum):
        return repr(value.name)
    if isinstance(value, _SCALARS):
        return str(value)
    if isinstance(value, list | tuple):
        return "[" + ",".join([_text(item, budget) for item in value]) + "]"
    if isinstance(value, dict | set | frozenset):
        items = value.items() if isinstance(value, dict) else value
        return "{" + ",".join(sorted([_text(item, budget) for item in items])) + "}"
    if dataclasses.is_dataclass(kind):
        return _text([getattr(value, field.name, None) for field in dataclasses.fields(kind)], budget)
    if hasattr(kind, "__pydantic_fields__"):
        return _text(vars(value), budget)
    raise ValueError


def _digest(name: str, function: Callable[..., Any], args: tuple[Any, ...], kwargs: Object) -> str | None:
    if isinstance(function, functools.partial):
        args, kwargs = (*function.args, *args), function.keywords | kwargs
    parts = []
    for key, value in (*enumerate(args), *sorted(kwargs.items())):
        try:
            parts.append(f"{key}={_text(value, iter(range(_MAX_VALUES)))}")
        except ValueError, RecursionError, RuntimeError:  # a step's thread may be changing it
            continue
    return hashlib.blake2b(repr((name, parts)).encode(), digest_size=8).hexdigest() if parts else None


def _base(name: str) -> str:
    return re.sub(r"#\d+$", "", name)


class StepOrder:
    def __init__(self, run: Run) -> None:
        self._run: Run = weakref.proxy(run)  # the run owns this object
        self._uses: Counter[str] = Counter()
        self._matched: dict[str, Action] = {}  # unfinished steps with a recorded result, by its `args`
        self._reordered = False  # a step has taken a name out of turn
        self._misplaced: set[str] = set()  # the `args` of results that a step with other arguments has received

    def create(self, name: str, function: Callable[..., Any], args: tuple[Any, ...], kwargs: Object) -> Action:
        """Start a step. It takes the name of the result with its arguments, or else the next one in order."""
        run = self._run
        if (key := _digest(name, function, args, kwargs)) is None:
            return run.create("step", name)
        self._uses[key] += 1
        if self._uses[key] > 1:  # so that steps with equal arguments keep their order
            key = f"{key}#{self._uses[key]}"
        entry = run.journal.steps.get(key)
        in_turn = entry is None or entry["name"] in run.actions or entry["name"] == run.next_name(name)
        action = run.create("step", entry["name"] if entry and not in_turn else name)
        self._reordered |= not in_turn
        action.arguments = key
        if entry and key in self._misplaced:
            run.diverge_here(
                entry, "was given to a step with other arguments, as when a loop over a set needs sorted()"
            )
        if entry:
            self._matched[key] = action
        return action

    def prepare(self, entry: Object) -> None:
        """Call it for the next recorded result, which it may exchange in place with a later one of the same step."""
        if "args" not in entry:
            return
        run = self._run
        if self._reordered and entry["args"] not in self._matched and entry["name"] not in run.actions:
            self._bring_forward(entry)
        owner, holder = self._matched.get(entry["args"]), run.actions.get(entry["name"])
        if owner and holder and owner is not holder and not (owner.done or holder.done):
            if owner in run.undoable or holder in run.undoable:  # their undos have these names
                run.diverge(entry, "now has other arguments, as when a loop over a set needs sorted()")
            else:
                run.swap_steps(owner, holder)

    def _bring_forward(self, entry: Object) -> None:
        """The function has started another step of this name at the position of `entry`."""
        steps = self._run.journal.steps
        key = next((key for key, a in self._matched.items() if _base(a.name) == _base(entry["name"])), None)
        if key is not None:
            later, first = steps[key], dict(entry)
            for target, source in ((entry, dict(later)), (later, first)):
                position = {"index": target["index"], "at": target["at"]}
                target.clear()
                target.update(source | position)
                steps[target["args"]] = target

    def note_result(self, action: Action, entry: Object) -> None:
        self._matched.pop(action.arguments or "", None)
        if entry.get("args", action.arguments) != action.arguments:
            self._misplaced.add(entry["args"])
