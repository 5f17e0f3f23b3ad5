"""Undos of steps and calls, and the rollback that a task function requests."""

import contextlib
import functools
import json
from typing import Any, overload

from .. import errors
from .._run._actions import Action
from .._values._values import Object, dumps
from . import _arguments
from ._requests import Request, operation_name
lazy from .._run._replay import Run
lazy from ..app import Task, Tool

EVENT_PREFIX = "holdfast.task/"
ROLLBACK_TOOL = "holdfast.rollback"


class Undo:
    """A tool call that undoes a step or call in a rollback. Pass it as `undo=`; the arguments are as in ctx.call().

    `Undo(entity, event)` sends an event instead, and ctx.child() takes it for an event to an entity.
    The tool's function finds an undone call's request and result in `op.undone`.
    It is registered before the work starts. The undo of a step must tolerate that the step had no effect.
    Raises TypeError if the tool would not accept the arguments.
    """

    @overload
    def __init__[**P](self, tool: Tool[P, Any], /, *args: P.args, **kwargs: P.kwargs) -> None: ...
    @overload
    def __init__(self, tool: str, request: object = ..., /, **fields: object) -> None: ...
    @overload
    def __init__[Event](self, tool: Task[Event, Any], event: Event, /) -> None: ...
    def __init__(self, tool: Any, /, *args: Any, **kwargs: Any) -> None:
        self._encode = functools.partial(_encode, tool, args, kwargs)
        self._request = self._encode(invert=False)

    def _is_recorded(self, entry: Object) -> bool:
        """Return whether the entry has this request, with either value of preserve_types."""
        if self._request.as_recorded(entry):
            return True
        try:
            return self._encode(invert=True).as_recorded(entry) is not None
        except TypeError, ValueError:  # some values can be stored only with their types
            return False


def _encode(tool: Any, args: tuple[Any, ...], kwargs: Object, *, invert: bool) -> Request:
    from ._tools import check_undo  # noqa: PLC0415 (it imports app, which imports this module)

    if hasattr(tool, "is_entity"):
        if not tool.is_entity or len(args) != 1 or kwargs:
            raise TypeError("an undo takes a tool and its arguments, or an entity and one event")
        event = _arguments.for_child("undo", tool, args[0], None, invert=invert).body["input"]
        body = {"tool": EVENT_PREFIX + tool.name, "request": event}
        return Request(body, body | {"request": args[0]}, exact=True)
    body = _arguments.for_call("undo", tool, args, kwargs, None, invert=invert).body
    if isinstance(tool, str):
        source = args[0] if args else kwargs
    else:
        source = tool.request(*args, **kwargs)
        check_undo(tool, body["request"])
    return Request(body, body | {"request": source}, exact=True)


def take(kwargs: Object) -> Undo | None:
    """Remove the option `undo` and return it. Any other value is an argument of the function."""
    return kwargs.pop("undo") if isinstance(kwargs.get("undo"), Undo) else None


def _begin(run: Run, work: Action) -> tuple[Action, Object | None]:
    """Return the action for the undo of `work`, and its recorded start."""
    action = run.create("undo", operation_name("the name of an undo", work.name + ".undo"))
    if action.name in run.journal.starts:
        return action, run.recorded_start(action)
    return action, run.journal.inherited_undos.get(action.name)


def register(run: Run, step: Action, given: Undo) -> None:
    undo = given._request
    action, entry = _begin(run, step)
    position = {"after": run.last_effect, "nth": run.steps_since_effect}
    run.last_effect, run.steps_since_effect = action.name, 0
    run.undoable.append(step)
    finished = any(result["name"] == step.name for result in run.journal.results)
    if entry and (finished or not entry["digest"] or run.context.get("masked") or given._is_recorded(entry)):
        return
    if entry and "inherited" not in entry:  # the step would do something that the stored undo does not cover
        run.diverge_here(entry, undo.difference(entry))
    item = {"id": action.name, **undo.value} | (position if finished else {})
    run.journal.add(journal=run.start_entry(action, step.name) | undo.record(with_defaults=True), undos=item)


def attach(run: Run, call: Action, sent: _arguments.Request, undo: Object) -> Object:
    """Record that the call has an undo, and return the one for its intent."""
    action, entry = _begin(run, call)
    if sent.regenerated and not run.context.get("masked"):  # this undo may have been made from the new values
        if entry is None:
            run.diverge_here(run.start_entry(call), "has generated defaults that its new undo cannot reproduce")
        undo = json.loads(entry["defaults"]) if "defaults" in entry else undo
    if not action.recorded:
        start = run.start_entry(action, call.name)
        if sent.value and json.loads(sent.value)["defaults"]:
            start["defaults"] = dumps(undo)
        is_late = run.has_operation(call.name) and not run.has_operation(call.name + ".undo")
        along = {"undos": {"call": call.name, **undo}} if is_late else {}
        run.journal.add(journal=start, **along)
    return undo


async def roll_back(run: Run) -> None:
    while step := next((step for step in run.undoable if not step.done), None):
        with contextlib.suppress(errors.StepFailed):
            await run.wait(step)
    run.undoable.clear()
    if not run.rollbacks or run.rollbacks[-1].done:
        request = _arguments.for_call("rollback", ROLLBACK_TOOL, (), {}, None)
        action = run.create("call", f"{ROLLBACK_TOOL}:{len(run.rollbacks) + 1}")
        run.add_call(action, request, {})
        run.rollbacks.append(action)
    await run.wait(run.rollbacks[-1])
