"""Finds work that the task function never used, and that failed or did not finish. Such a run must not succeed."""

from collections.abc import Iterable, Iterator
from typing import NamedTuple

from .. import errors
from ._actions import Action
from ._coroutines import Helper
from ._loop import Branch
lazy from ._replay import Run

CODE = "unused_work"  # of the run's failure


class Problem(NamedTuple):
    step: str
    detail: str


def dropped_coroutine(run: Run) -> Problem | None:
    if not (code := run.activity.helpers.dropped):
        return None
    return Problem(
        code.co_name,
        f"the task called {code.co_qualname}() ({code.co_filename}:{code.co_firstlineno}), but that coroutine never "
        "ran; add `await`, or start the work through ctx and `detach` its handle",
    )


def _is_optional(run: Run, action: Action) -> bool:
    return action.detached or run.is_notice(action)


def _is_within(scope: Branch | None, outer: Branch) -> bool:
    while scope and scope is not outer:
        scope = scope.parent
    return scope is not None


def open_helpers(run: Run) -> list[tuple[Helper, list[Action]]]:
    """Call it when the function returns. Return its unused asyncio tasks, each with the actions that it awaits."""
    found = []
    for helper in run.activity.helpers.unused:
        if not helper.branch.lost:
            helper.is_durable |= any(getattr(value, "__dict__", {}).get("_run") is run for value in helper.arguments())
            awaited = [a for a in run.awaited if any(_is_within(s, helper.branch) for s in a.waiters.values())]
            found.append((helper, awaited))
    return found


def _failed_handles(run: Run) -> Iterator[Problem]:
    for action in run.actions.values():
        if action.used or action.cancelled or action.given_up or (action.branch and action.branch.lost):
            continue
        if (failure := run.failure_of(action)) and not _is_optional(run, action):
            yield Problem(
                action.name,
                f'{action.kind} "{action.name}" failed, and the task never used its handle; add `await`, or `detach` '
                f"the handle to ignore its outcome. The failure: {failure:.500}",
            )


def _lost_helpers(run: Run, helpers: Iterable[tuple[Helper, list[Action]]]) -> Iterator[Problem]:
    for helper, awaited in helpers:
        name = getattr(helper.get_coro(), "__name__", "a coroutine")
        if not helper.is_durable or (awaited and all(_is_optional(run, action) for action in awaited)):
            continue
        if not helper.done() or helper.cancelled():
            yield Problem(
                name,
                f"the asyncio task of {name}() had not finished when the task returned; `await` it, cancel it, or "
                "`detach` the handle that it waits for",
            )
        elif (error := helper.failure()) and not ((cause := run.cause_of(error)) and _is_optional(run, cause)):
            yield Problem(
                name,
                f"the asyncio task of {name}() failed, and nothing used its result; `await` it, or `detach` the "
                f"handle that failed. The failure: {errors.describe(error)['detail']:.500}",
            )


def first_problem(run: Run, helpers: Iterable[tuple[Helper, list[Action]]]) -> Problem | None:
    """Call it once the calls and steps that the function left behind have finished."""
    return next(_failed_handles(run), None) or next(_lost_helpers(run, helpers), None)
