"""Calls a function of the application once, and gives a replay a copy of its result."""

import contextlib
from collections.abc import Awaitable, Callable
from typing import Any

from .._memo import Memo
from .._values import Object
from . import snapshot, transcript
from .task import log, task_run


class Result:
    """The result of one call. See Memo for `name` and `step`. A result that is `usual` takes no space."""

    value: Any

    def __init__(self, name: str, step: str, usual: str | None = None) -> None:
        self.memo, self._name, self._usual = Memo(task_run(), name, step), name, usual

    def load(self) -> bool:
        """Return whether it is recorded, and if so set `value`."""
        if (record := self.memo.find()) is not None and "raised" not in record:
            with contextlib.suppress(ValueError):
                self.value = snapshot.load(record["value"]) if record else self._usual
                return True
        return False

    def dump(self, value: object) -> Object | None:
        try:
            return {} if value is self._usual else {"value": snapshot.dump(value)}
        except (TypeError, RecursionError) as error:
            log.warning("a replay will call %s again: %s", self._name, error)
            return None

    def save(self, value: object) -> None:
        if (record := self.dump(value)) is not None:
            self.memo.save(record)


async def recorded(
    name: str, step: str, work: Callable[[], Awaitable[Any]], shared: object, usual: str | None = None
) -> Any:
    """See Result for `name`, `step` and `usual`, and Memo for `shared`."""
    result = Result(name, step, usual)
    if result.load():
        return result.value
    if raised := (result.memo.find() or {}).get("raised"):
        await result.memo.record(work, lambda _: None, None)  # only the function can make the same exception
        raise RuntimeError(f"{name} raised {raised} before this replay")
    try:
        return await result.memo.record(work, result.dump, shared)
    except Exception as error:
        # A chat goes on after the failure, so a replay must fail too. Another task is retried instead.
        if transcript.current.get():
            result.memo.save({"raised": type(error).__name__})
        raise
