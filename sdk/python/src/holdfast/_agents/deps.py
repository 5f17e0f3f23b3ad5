"""Carries an agent's dependencies to the process that executes a ledger call, and the tool's changes back."""

import dataclasses
from typing import Any

import pydantic

from .._values import _annotations
from .._values._forms import Form, parts
from .._values._values import choose, decode
from ..errors import Fail
from .task import task_run

_FORMS = (Form("validation"), Form())
_ABSENT = object()


class _Conflict(Exception):
    """Two tools changed the same value."""


def _merged(base: Any, ours: Any, theirs: Any) -> Any:
    """Combine two changes of a JSON value. Both may add to a list. Equal changes conflict: they may be increments."""
    if ours == base or theirs == base:
        return theirs if ours == base else ours
    if all(isinstance(value, dict) for value in (base, ours, theirs)):
        merged = {key: _merged(*(v.get(key, _ABSENT) for v in (base, ours, theirs))) for key in ours | theirs}
        return {key: value for key, value in merged.items() if value is not _ABSENT}
    if all(isinstance(value, list) and value[: len(base)] == base for value in (base, ours, theirs)):
        return ours + theirs[len(base) :]
    raise _Conflict


def _assigned(live: Any, new: Any) -> Any:
    """Make `live` equal to `new` and return it, or return `new` if that cannot be done in place."""
    if Form()(live) == Form()(new):
        return live
    if type(live) is not type(new):
        return new
    if isinstance(live, list):
        live[:] = new
    elif isinstance(live, dict | set):
        if isinstance(live, dict):
            new = {key: _assigned(live[key], value) if key in live else value for key, value in new.items()}
        live.clear()
        live.update(new)
    elif isinstance(live, pydantic.BaseModel) or dataclasses.is_dataclass(live):
        for name in parts(new) or ():
            object.__setattr__(live, name, _assigned(getattr(live, name, None), getattr(new, name)))
    else:
        return new
    return live


class Deps:
    """Converts the values of one agent's `deps_type`."""

    def __init__(self, agent: str, deps_type: Any, option: str = "deps_type") -> None:
        self._option = option
        self._agent, self._type = agent, Any if deps_type is type(None) else deps_type

    def dump(self, deps: Any) -> Any:
        """Return JSON from which load() makes an equal value. Raises Fail if there is none."""
        if deps is None:
            return None
        try:
            declared = _annotations.of_type(self._type)
            _, value = choose(deps, declared, _FORMS)
            if declared is None and type(self.load(value)) is not type(deps):
                raise TypeError(f"the agent needs {self._option}={type(deps).__name__}")
        except (TypeError, ValueError, pydantic.PydanticUserError) as error:
            problem = str(error).partition("\n")[0].partition(". ")[0]
            raise Fail(
                f"the deps of agent {self._agent} cannot be stored for a tool call in another process: {problem}."
                " Use holdfast.register_converter() for connections and clients",
                reason="invalid_use",
            ) from None
        return value

    def load(self, value: Any) -> Any:
        return None if value is None else decode(_annotations.of_type(self._type), value)

    def apply(self, deps: Any, before: Any, after: Any, tool: str) -> None:
        """Repeat on `deps` what a tool did to its copy. Raises Fail if that would undo another tool's change."""
        try:
            with task_run().memos.unwatched():
                changed = _assigned(deps, self.load(_merged(before, self.dump(deps), after)))
            if changed is not deps:
                raise Fail(f"the change that tool {tool} made to its deps cannot be applied", reason="invalid_use")
        except _Conflict:
            raise Fail(
                f"tool {tool} and a parallel call changed the same part of the deps; declare it with sequential=True",
                reason="invalid_use",
            ) from None
