"""Undos of steps and calls, and the rollback that a task function requests."""

from __future__ import annotations

import contextlib
from typing import TYPE_CHECKING, Any, ParamSpec, overload

from . import _arguments, errors
from ._actions import Action
from ._requests import operation_name
from ._values import Object

if TYPE_CHECKING:
    from ._replay import Run
    from .app import Tool

P = ParamSpec("P")
ROLLBACK_TOOL = "holdfast.rollback"


class Undo:
    """A tool call that undoes a step or call in a rollback. Pass it as `undo=`; the arguments are as in ctx.call().

    It is registered before the work starts. The undo of a step must tolerate that the step had no effect.
    """

    @overload
    def __init__(self, tool: Tool[P, Any], /, *args: P.args, **kwargs: P.kwargs) -> None: ...
    @overload
    def __init__(self, tool: str, request: object = ..., /, **fields: object) -> None: ...
    def __init__(self, tool: Tool[..., Any] | str, /, *args: Any, **kwargs: Any) -> None:
        self._body = _arguments.for_call("undo", tool, args, kwargs, None).body


def take(kwargs: Object) -> Object | None:
    """Remove the option `undo`, and return its tool and request. Any other value is an argument of the function."""
    return kwargs.pop("undo")._body if isinstance(kwargs.get("undo"), Undo) else None


def register(run: Run, step: Action, undo: Object) -> None:
    action = run.create("undo", operation_name("the name of a step with an undo", step.name + ".undo"))
    run.start(action, step.name, undos={"id": action.name, **undo})
    run.undoable.append(step)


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
