"""Calls a function of the application once, and gives a replay a copy of its result."""

import contextlib
from collections.abc import Awaitable, Callable
from typing import Any

from .._memo import Memo
from .._values import Object
from . import snapshot
from .task import log, task_run


async def recorded(
    name: str, step: str, work: Callable[[], Awaitable[Any]], shared: object, usual: str | None = None
) -> Any:
    """See Memo for `name`, `step` and `shared`. A result that is `usual` takes no space."""

    def dump(result: object) -> Object | None:
        try:
            return {} if result is usual else {"value": snapshot.dump(result)}
        except (TypeError, RecursionError) as error:
            log.warning("a replay will call %s again: %s", name, error)
            return None

    memo = Memo(task_run(), name, step)
    if (record := memo.find()) is not None:
        with contextlib.suppress(ValueError):
            return snapshot.load(record["value"]) if record else usual
    return await memo.record(work, dump, shared)
