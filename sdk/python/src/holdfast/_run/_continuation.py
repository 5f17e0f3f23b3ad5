"""ctx.continue_as_new(): unwinds the task function, and ends the run like a return."""

from collections.abc import Awaitable, Callable
from typing import Any

from .._values._values import plain_input
from ..errors import Fail, unwrap
from ._replay import Run
lazy from ..app import Task


class ContinueAsNew(BaseException):
    """Not an Exception, so that `except Exception` in an event loop lets it pass."""

    def __init__(self, input: object) -> None:
        super().__init__("ctx.continue_as_new() ends the task function; do not catch this")
        self.input = input


async def call(task: Task[Any, Any], run: Run, function: Callable[[], Awaitable[Any]]) -> Any:
    """Return the function's result. If it continues as new, set `run.next_input` and return None."""
    try:
        output = await function()
        if run.continuing:
            raise Fail("the task returned after continue_as_new(); do not catch BaseException", reason="invalid_use")
        return output
    except (ContinueAsNew, BaseExceptionGroup) as error:
        found = unwrap(error)
        if not isinstance(found, ContinueAsNew):
            raise
        if isinstance(error, BaseExceptionGroup) and (failures := error.split(ContinueAsNew)[1]):
            raise failures from None
    if task.is_entity:
        raise Fail("an entity cannot continue as new; return the next state", reason="invalid_use")
    try:
        run.next_input = plain_input(task, found.input)
    except (TypeError, ValueError) as error:  # another attempt would not change it
        raise Fail(f"cannot continue as new: {error}", reason="invalid_result") from None
    return None
