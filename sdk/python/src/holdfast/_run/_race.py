"""ctx.race(): choosing the winner and stopping the other branches."""

import asyncio
from collections.abc import Awaitable
from typing import Any

from . import _loop
from ._replay import Handle, Run


def _contenders(run: Run, name: str, work: dict[str, Awaitable[Any]]) -> dict[str, Awaitable[Any]]:
    """Leave out handles that have finished, unless theirs is the earliest result."""
    actions = {key: item._action for key, item in work.items() if isinstance(item, Handle)}
    for action in actions.values():
        action.used = True
    done = [key for key, action in actions.items() if action.done]
    if not done:
        return work
    late: list[str] = []
    if name not in run.journal.starts:
        if run.journal.replaying:
            return work
        first = min(done, key=lambda key: actions[key].order)
        if any(run.finishes_before(action, actions[first]) for action in actions.values()):
            late = done
        elif first != done[0]:
            late = [key for key in done if key != first]
        else:
            return work
    late = run.start(run.create("value", name), late)
    return {key: item for key, item in work.items() if key not in late} or work


def _branches(run: Run, item: object) -> list[_loop.Branch]:
    """Return the branches of an asyncio task, or of the tasks in a gather(), that was started before the race."""
    if isinstance(item, asyncio.Future) and item in run.activity.tasks:
        return [run.activity.tasks[item]]
    return [found for child in getattr(item, "_children", ()) for found in _branches(run, child)]


async def race(run: Run, work: dict[str, Awaitable[Any]]) -> tuple[str, Any]:
    if not work:
        raise ValueError("ctx.race() needs at least one keyword argument")
    durable = _loop.current.get() is run.activity
    name = ""
    if durable:
        run.races += 1
        name = f"$race:{run.races}"
        work = _contenders(run, name, work)
    scopes = {key: _branches(run, item) for key, item in work.items() if not isinstance(item, Handle)}
    outcomes: dict[str, tuple[Any, BaseException | None]] = {}
    started, decided = 0, not (durable and scopes)

    def decide() -> None:
        nonlocal decided
        if not decided:
            decided = True
            winner = next(iter(outcomes), None)
            run.lose(name, [scope for key in scopes if key != winner for scope in scopes[key]])

    async def watch(key: str, item: Awaitable[Any]) -> None:
        nonlocal started
        started += 1
        if key in scopes and durable:
            scopes[key] += _branches(run, asyncio.current_task())
        try:
            outcomes[key] = await item, None
        except BaseException as error:  # SystemExit in an asyncio task would end the process
            outcomes[key] = None, error
        if started == len(work):
            decide()

    tasks = [asyncio.create_task(watch(key, item)) for key, item in work.items()]
    try:
        await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
        # Results arrive one at a time, so several outcomes mean a tie.
        key = next(key for key in (outcomes if name in run.journal.lost else work) if key in outcomes)
        value, error = outcomes[key]
        if error is not None:
            raise error
        return key, value
    finally:
        decide()
        for task in tasks:
            task.cancel()
